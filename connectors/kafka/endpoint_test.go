package kafka

import (
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func TestMain(m *testing.M) { connectortest.Main(m, new(kafkaConnector)) }

func TestPlan(t *testing.T) {
	for uri, want := range map[string]connector.Facts{
		"kafka://b:9093,a/orders-${day}": {Hosts: []string{"a:9092", "b:9093"}, Namespace: "kafka://b:9093", Name: "orders-${day}"},
		"kafka://[::1]/orders":           {Hosts: []string{"[::1]:9092"}, Namespace: "kafka://[::1]:9092", Name: "orders"},
		"kafka://[::1]:1/orders":         {Hosts: []string{"[::1]:1"}, Namespace: "kafka://[::1]:1", Name: "orders"},
	} {
		for _, sink := range []bool{false, true} {
			want.Format, want.Once, want.Refuses, want.Seldom = "jsonl", sink, sink, sink
			got, err := new(kafkaConnector).Plan(connector.Endpoint{URI: uri, Sink: sink})
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Errorf("Plan(%s) = %+v, %v; want %+v", uri, got, err, want)
			}
		}
	}
}

// The plan's hosts include the schema registry.
func TestPlanWithRegistry(t *testing.T) {
	e := connector.Endpoint{URI: "kafka://b/orders", Options: map[string]string{"registry": "https://r.example.org, http://s.example.org:8081/apis"}}
	facts, err := new(kafkaConnector).Plan(e)
	if want := []string{"b:9092", "r.example.org:443", "s.example.org:8081"}; err != nil || !slices.Equal(facts.Hosts, want) {
		t.Errorf("Plan() = %+v, %v; want hosts %q", facts, err, want)
	}
}

// If the URI has no brokers, they come from the submitting user's environment. The cluster then uses those brokers
// too.
func TestServersFromEnvironment(t *testing.T) {
	t.Setenv(serversEnv, "a,b:9093")
	e := connector.Endpoint{URI: "kafka:///orders", Options: map[string]string{"key": "id"}, Sink: true}
	want, err := new(kafkaConnector).Plan(e)
	if err != nil || !slices.Equal(want.Hosts, []string{"a:9092", "b:9093"}) || want.Options["key"] != "id" {
		t.Fatalf("Plan() = %+v, %v; want the brokers from the environment, and key=id", want, err)
	}
	t.Setenv(serversEnv, "")
	e.Options = want.Options
	if got, err := new(kafkaConnector).Plan(e); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("on a node: got %+v, %v; want %+v", got, err, want)
	}
	named, err := new(kafkaConnector).Plan(connector.Endpoint{URI: "kafka://c/orders", Options: map[string]string{}})
	if err != nil || !slices.Equal(named.Hosts, []string{"c:9092"}) {
		t.Errorf("Plan() with brokers in the URI = %+v, %v; want host c:9092", named, err)
	}
}

func TestPlanErrors(t *testing.T) {
	t.Setenv(serversEnv, "")
	for name, tt := range map[string]struct {
		uri, option, value string
		sink               bool
		field              string
	}{
		"no server":                    {uri: "kafka:///orders", field: "uri"},
		"no topic":                     {uri: "kafka://a:9092", field: "uri"},
		"two topics":                   {uri: "kafka://a:9092/orders/sales", field: "uri"},
		"parameters":                   {uri: "kafka://a:9092/orders?from=latest", field: "uri"},
		"no port":                      {uri: "kafka://a:port/orders", field: "uri"},
		"credentials in the URI":       {uri: "kafka://me:planted@a/orders", field: "uri"},
		"a parameter as the host":      {uri: "kafka://${host}/orders", field: "uri"},
		"an unknown option":            {option: "form", value: "planted", field: "form"},
		"a sink with a position":       {option: "to", value: "5", sink: true, field: "to"},
		"an invalid position":          {option: "from", value: "yesterday", field: "from"},
		"a negative offset":            {option: "to", value: "-5", field: "to"},
		"an unknown SASL mechanism":    {option: "sasl", value: "kerberos", field: "sasl"},
		"a registry without a scheme":  {option: "registry", value: "r:8081", field: "registry"},
		"credentials for the registry": {option: "registry", value: "https://me:planted@r", field: "registry"},
		"an unknown message format":    {option: "messages", value: "thrift", sink: true, field: "messages"},
		"a format without a registry":  {option: "messages", value: "avro", sink: true, field: "messages"},
		"a format on a source":         {option: "messages", value: "avro", field: "messages"},
		"an unknown release":           {option: "protocol", value: "new", field: "protocol"},
		"a table in a batch run":       {option: "changes", value: "upsert", field: "changes"},
		"encodings without Debezium":   {option: "encodings", value: "a=Date", field: "encodings"},
		"an upsert without a key":      {option: "mode", value: "upsert", sink: true, field: "key"},
		"an operation without upsert":  {option: "operation", value: "id", sink: true, field: "operation"},
		"not a boolean":                {option: "tls", value: "perhaps", field: "tls"},
		"a key that is not a column":   {option: "key", value: "ID", sink: true, field: "key"},
	} {
		t.Run(name, func(t *testing.T) {
			e := connector.Endpoint{URI: "kafka://a/orders", Sink: tt.sink, Options: map[string]string{}, Columns: []connector.Column{{Name: "id"}}}
			if tt.uri != "" {
				e.URI = tt.uri
			}
			if tt.option != "" {
				e.Options[tt.option] = tt.value
			}
			_, err := new(kafkaConnector).Plan(e)
			if e := wantPermanent(t, err, ""); e.Field != tt.field {
				t.Errorf("got %+v, want an error in field %s", e, tt.field)
			}
		})
	}
}

// wantPermanent fails the test unless err is a permanent error that contains want and has a hint. The error must not
// leak a secret; the secrets in these tests contain the word "planted".
func wantPermanent(t *testing.T, err error, want string) *connector.Error {
	t.Helper()
	e, ok := errors.AsType[*connector.Error](err)
	if !ok || !e.Permanent || e.Hint == "" || !strings.Contains(err.Error(), want) || strings.Contains(err.Error()+e.Hint, "planted") {
		t.Errorf("error = %v (%#v), want a permanent error that contains %q and no secret", err, err, want)
		return &connector.Error{}
	}
	return e
}

func TestEgress(t *testing.T) {
	connectortest.Egress(t, new(kafkaConnector), connector.Endpoint{URI: "kafka://shop.example.org:9093/orders", Auth: "reader:planted"})
}

func TestOtherBrokers(t *testing.T) {
	e := connector.Endpoint{URI: "kafka://first.example.org/orders", Options: map[string]string{"brokers": "*.example.org,b.example.com:9093"}}
	facts, err := new(kafkaConnector).Plan(e)
	if want := []string{"*.example.org:9092", "b.example.com:9093", "first.example.org:9092"}; err != nil || !slices.Equal(facts.Hosts, want) {
		t.Errorf("hosts = %v, want %v; error: %v", facts.Hosts, want, err)
	}
	for _, invalid := range []string{"*", "*.", "b*.example.org", "*.example.org:*", "${host}"} {
		e.Options["brokers"] = invalid
		_, err := new(kafkaConnector).Plan(e)
		wantPermanent(t, err, "invalid broker list")
	}
}
