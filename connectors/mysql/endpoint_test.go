package mysql

import (
	"os"
	"path/filepath"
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

// writeOptionFile writes text to ~/.my.cnf.
func writeOptionFile(t *testing.T, text string) {
	t.Helper()
	if err := os.WriteFile(filepath.Join(os.Getenv("HOME"), ".my.cnf"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestPlan(t *testing.T) {
	for name, tt := range map[string]struct {
		endpoint connector.Endpoint
		env      map[string]string
		file     string
		want     connector.Facts
	}{
		"a table": {
			endpoint: connector.Endpoint{URI: "mysql://db.example.org/shop", Options: options("table=orders")},
			want: connector.Facts{
				Hosts: []string{"db.example.org:3306"}, Format: "csv", Alone: true, Namespace: "mysql://db.example.org:3306", Name: "shop.orders",
				Options: options("table=orders", "host=db.example.org", "port=3306", "database=shop", "sslmode=verify_identity"),
			},
		},
		"a table of another database": {
			endpoint: connector.Endpoint{URI: "mysql://db:1/shop", Options: options("table=`sales.2024`.orders", "sslmode=VERIFY_IDENTITY")},
			want: connector.Facts{
				Hosts: []string{"db:1"}, Format: "csv", Alone: true, Namespace: "mysql://db:1", Name: "sales.2024.orders",
				Options: options("table=`sales.2024`.orders", "host=db", "port=1", "database=shop", "sslmode=verify_identity"),
			},
		},
		"a query with settings from the environment": {
			endpoint: connector.Endpoint{URI: "mysql:///shop", Options: options("query=SELECT 1")},
			env:      options("MYSQL_HOST=db", "MYSQL_TCP_PORT=3307"),
			want: connector.Facts{
				Hosts: []string{"db:3307"}, Format: "csv", Alone: true, Namespace: "mysql://db:3307", Name: "shop",
				Options: options("query=SELECT 1", "host=db", "port=3307", "database=shop", "sslmode=verify_identity"),
			},
		},
		"settings from the option file": {
			endpoint: connector.Endpoint{URI: "mysql:///", Options: options("table=orders")},
			env:      options("MYSQL_HOST=other"),
			file:     "[client]\nhost=db\nport=3308\nssl_mode=REQUIRED\n[mysql]\ndatabase=shop\n",
			want: connector.Facts{
				Hosts: []string{"db:3308"}, Format: "csv", Alone: true, Namespace: "mysql://db:3308", Name: "shop.orders",
				Options: options("table=orders", "host=db", "port=3308", "database=shop", "sslmode=required"),
			},
		},
	} {
		t.Run(name, func(t *testing.T) {
			isolateEnv(t)
			for name, value := range tt.env {
				t.Setenv(name, value)
			}
			writeOptionFile(t, tt.file)
			got, err := database{}.Plan(tt.endpoint)
			if err != nil || !reflect.DeepEqual(got, tt.want) {
				t.Fatalf("Plan() = %+v, %v; want %+v", got, err, tt.want)
			}
			isolateEnv(t) // as in a cluster
			tt.endpoint.Options = got.Options
			again, err := database{}.Plan(tt.endpoint)
			if err != nil || !reflect.DeepEqual(again, got) {
				t.Errorf("Plan() without the environment = %+v, %v; want unchanged facts", again, err)
			}
		})
	}
}

func TestPlanErrors(t *testing.T) {
	isolateEnv(t)
	const uri = "mysql://db/shop"
	for name, tt := range map[string]struct {
		uri     string
		options map[string]string
		field   string
	}{
		"a password":                   {"mysql://a:planted@db/shop", options("table=t"), "uri"},
		"an unreadable URI":            {"mysql://a:planted@db:x/shop", options("table=t"), "uri"},
		"parameters":                   {uri + "?password=planted", options("table=t"), "uri"},
		"no server":                    {"mysql:///shop", options("table=t"), "uri"},
		"no database":                  {"mysql://db", options("table=t"), "uri"},
		"nothing to read":              {uri, nil, "table"},
		"both a table and a query":     {uri, options("table=t", "query=SELECT 1"), "query"},
		"an unknown option":            {uri, options("table=t", "mode=append"), "mode"},
		"a parameter":                  {uri, options("query=SELECT '${day}'"), "query"},
		"an unknown sslmode":           {uri, options("table=t", "sslmode=maybe"), "sslmode"},
		"three names":                  {uri, options("table=a.b.c"), "table"},
		"an open quote":                {uri, options("table=`a"), "table"},
		"an empty name":                {uri, options("table=a."), "table"},
		"text after the closing quote": {uri, options("table=`a`b"), "table"},
	} {
		t.Run(name, func(t *testing.T) {
			_, err := database{}.Plan(connector.Endpoint{URI: tt.uri, Options: tt.options})
			if e := wantPermanent(t, err, ""); e.Field != tt.field || e.Hint == "" {
				t.Errorf("got %+v, want an error in field %s", e, tt.field)
			}
		})
	}
}

// The expected values are what MariaDB 10.11's mysql --print-defaults prints for the same file.
func TestSettings(t *testing.T) {
	got, err := parseSettings(strings.NewReader(`
# a comment
[mysqld]
port=1
[client]
  user = reader  # the one for reports
password="pl#an\\ted\s"
; another comment
ssl_ca=/etc/ca.pem
host='db'
!includedir /etc/mysql/conf.d
skip-column-names
[mysql]
database=shop
`))
	want := settings{"user": "reader", "password": `pl#an\ted `, "ssl-ca": "/etc/ca.pem", "host": "db", "skip-column-names": "", "database": "shop"}
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("parseSettings() = %q, %v; want %q", got, err, want)
	}
}

func TestEgress(t *testing.T) {
	isolateEnv(t)
	connectortest.Egress(t, database{}, connector.Endpoint{URI: "mysql://db.example.org/shop", Options: options("table=t"), Auth: "a:b"})
}
