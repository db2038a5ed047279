package postgres

import (
	"reflect"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

// options builds a map from KEY=VALUE strings.
func options(texts ...string) map[string]string {
	out := map[string]string{}
	for _, text := range texts {
		name, value, _ := strings.Cut(text, "=")
		out[name] = value
	}
	return out
}

func TestPlan(t *testing.T) {
	for name, tt := range map[string]struct {
		endpoint connector.Endpoint
		env      map[string]string
		want     connector.Facts
	}{
		"a table": {
			connector.Endpoint{URI: "postgres://db.example.org/shop", Options: options("table=sales.orders")},
			nil,
			connector.Facts{
				Hosts: []string{"db.example.org:5432"}, Format: "csv", Alone: true, TimeRanges: true, Namespace: "postgres://db.example.org:5432", Name: "shop.sales.orders",
				Options: options("table=sales.orders", "host=db.example.org", "port=5432", "database=shop", "sslmode=verify-full"),
			},
		},
		"a query with settings from the environment": {
			connector.Endpoint{URI: "postgres:///", Options: options("query=SELECT 1")},
			options("PGHOST=db", "PGPORT=5433", "PGDATABASE=shop", "PGSSLMODE=verify-full"),
			connector.Facts{
				Hosts: []string{"db:5433"}, Format: "csv", Alone: true, TimeRanges: true, Namespace: "postgres://db:5433", Name: "shop",
				Options: options("query=SELECT 1", "host=db", "port=5433", "database=shop", "sslmode=verify-full"),
			},
		},
		"a sink": {
			connector.Endpoint{URI: "postgres://writer@[::1]:1/shop", Sink: true, Options: options("table=orders", "mode=upsert", "key=a,b")},
			nil,
			connector.Facts{
				Hosts: []string{"[::1]:1"}, Format: "csv", Once: true, Refuses: true, ParsesText: true, TimeRanges: true, Namespace: "postgres://[::1]:1", Name: "shop.public.orders",
				Options: options("table=orders", "mode=upsert", "key=a,b", "host=::1", "port=1", "database=shop", "sslmode=prefer"),
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			isolateEnv(t)
			for name, value := range tt.env {
				t.Setenv(name, value)
			}
			got, err := (&database{}).Plan(tt.endpoint)
			if err != nil || !reflect.DeepEqual(got, tt.want) {
				t.Fatalf("Plan() = %+v, %v; want %+v", got, err, tt.want)
			}
			isolateEnv(t) // as in a cluster
			tt.endpoint.Options = got.Options
			again, err := (&database{}).Plan(tt.endpoint)
			if err != nil || !reflect.DeepEqual(again, got) {
				t.Errorf("Plan() without the environment = %+v, %v; want unchanged facts", again, err)
			}
		})
	}
}

func TestPlanErrors(t *testing.T) {
	isolateEnv(t)
	const uri = "postgres://db/shop"
	for name, tt := range map[string]struct {
		uri     string
		sink    bool
		options map[string]string
		field   string
	}{
		"a password":                 {"postgres://a:planted@db/shop", false, options("table=t"), "uri"},
		"an unreadable URI":          {"postgres://a:planted@db:x/shop", false, options("table=t"), "uri"},
		"parameters":                 {uri + "?password=planted", false, options("table=t"), "uri"},
		"no server":                  {"postgres:///shop", false, options("table=t"), "uri"},
		"no database":                {"postgres://db", false, options("table=t"), "uri"},
		"nothing to read":            {uri, false, nil, "table"},
		"both a table and a query":   {uri, false, options("table=t", "query=SELECT 1"), "query"},
		"a sink option on a source":  {uri, false, options("table=t", "mode=append"), "mode"},
		"a source option on a sink":  {uri, true, options("table=t", "query=SELECT 1"), "query"},
		"no table to write":          {uri, true, nil, "table"},
		"an unknown mode":            {uri, true, options("table=t", "mode=merge"), "mode"},
		"upsert without a key":       {uri, true, options("table=t", "mode=upsert"), "mode"},
		"append with a key":          {uri, true, options("table=t", "key=a"), "key"},
		"a key that is not a column": {uri, true, options("table=t", "mode=upsert", "key=b"), "key"},
		"a parameter":                {uri, false, options("query=SELECT '${day}'"), "query"},
		"an unknown sslmode":         {uri, false, options("table=t", "sslmode=maybe"), "sslmode"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := (&database{}).Plan(connector.Endpoint{URI: tt.uri, Sink: tt.sink, Options: tt.options, Columns: []connector.Column{{Name: "a"}}})
			if e := wantPermanent(t, err, ""); e.Field != tt.field || e.Hint == "" {
				t.Errorf("got %+v, want an error in field %s", e, tt.field)
			}
		})
	}
}

func TestEgress(t *testing.T) {
	isolateEnv(t)
	connectortest.Egress(t, &database{}, connector.Endpoint{URI: "postgres://db.example.org/shop", Options: options("table=t"), Auth: "a:b"})
}
