package iceberg

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func TestPlan(t *testing.T) {
	f := &fixture{T: t, sink: connector.Endpoint{URI: "iceberg://shop.orders"}}
	for options, want := range map[string]string{
		"colour=red": "no option colour", "mode=merge": "invalid mode", "mode=upsert": "requires a key", "key=id": "requires mode=upsert",
		"mode=replace": "unbounded", "partition_by=week(at)": "transform week", "partition_by=bucket(0,id)": "transform bucket[0]",
		"partition_by=day(at": "invalid partition field", "retain=soon": "invalid retention", "warehouse=w": "only to a table in a catalog",
		"catalog=thrift://localhost": "not a valid server URL", "catalog=http://a:b@localhost": "contains credentials", "catalog=http://localhost region=x": "bucket",
	} {
		e := f.endpoint(strings.Fields(options)...)
		e.Sink, e.Follow = true, true
		_, err := new(tables).Plan(e)
		f.refused(err, want)
	}
	facts := must(new(tables).Plan(f.endpoint("catalog=https://localhost/api", "warehouse=s3://lake/", "endpoint=http://localhost:9000", "region=x")))
	if !slices.Equal(facts.Hosts, []string{"localhost:443", "localhost:9000"}) || facts.Name != "lake.shop.orders" {
		t.Errorf("facts = %+v", facts)
	}
}

func TestCatalogLogin(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.URL.Path == "/v1/oauth/tokens" && r.FormValue("client_secret") == "right":
			fmt.Fprint(w, `{"access_token":"t","token_type":"bearer"}`)
		case r.Header.Get("Authorization") != "Bearer t":
			w.WriteHeader(http.StatusUnauthorized)
		case r.RequestURI == "/v1/config":
			fmt.Fprint(w, `{"overrides":{"prefix":"p"}}`)
		case r.RequestURI == "/v1/p/namespaces/a%1Fb/tables/c?snapshots=all":
			w.WriteHeader(http.StatusNotFound)
		}
	}))
	defer server.Close()
	f := &fixture{T: t, sink: connector.Endpoint{URI: "iceberg://a.b.c", Options: map[string]string{optionCatalog: server.URL}}}
	connectortest.Egress(t, &tables{}, f.endpoint())
	for secret, want := range map[string]string{
		"": "denied access", `{"credential":"id:wrong"}`: "request a token", `{"token":1}`: "not a JSON object",
		`{"token":"t"}`: "no Iceberg table a.b.c", `{"credential":"id:right"}`: "no Iceberg table a.b.c",
	} {
		f.sink.Auth = secret
		_, err := f.splits()
		f.refused(err, want)
	}
}

func TestCatalogReceivesTheExactTableName(t *testing.T) {
	for _, name := range []string{"100%", "a%20b", "a%2Fb", "a b", "a?b#c"} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			switch r.URL.Path {
			case "/v1/config":
				fmt.Fprint(w, "{}")
			case "/v1/namespaces/shop/tables/" + name:
				w.WriteHeader(http.StatusNotFound)
			default:
				t.Errorf("table %q: the catalog received a request for %s", name, r.RequestURI)
				w.WriteHeader(http.StatusBadRequest)
			}
		}))
		defer server.Close()
		f := &fixture{T: t, sink: connector.Endpoint{URI: "iceberg://shop." + name, Options: map[string]string{optionCatalog: server.URL}}}
		connectortest.Egress(t, &tables{}, f.endpoint())
		_, err := f.splits()
		f.refused(err, "no Iceberg table shop."+name)
	}
}

// The catalog accepts each token for one request.
func TestRejectedTokenIsRenewed(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, 419} {
		var valid atomic.Int64
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			switch {
			case r.URL.Path == "/v1/oauth/tokens":
				fmt.Fprintf(w, `{"access_token":"%d","token_type":"bearer","expires_in":3600}`, valid.Load())
			case r.Header.Get("Authorization") != fmt.Sprint("Bearer ", valid.Add(1)-1):
				w.WriteHeader(status)
			case r.URL.Path == "/v1/config":
				fmt.Fprint(w, "{}")
			default:
				w.WriteHeader(http.StatusNotFound)
			}
		}))
		defer server.Close()
		f := &fixture{T: t, sink: connector.Endpoint{URI: "iceberg://a.b", Auth: `{"credential":"id:key"}`, Options: map[string]string{optionCatalog: server.URL}}}
		connectortest.Egress(t, &tables{}, f.endpoint())
		_, err := f.splits()
		f.refused(err, "no Iceberg table")
	}
}
