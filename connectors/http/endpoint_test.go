package http

import (
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func TestMain(m *testing.M) { connectortest.Main(m, &httpConnector{initialBackoff: initialBackoff}) }

func TestPlan(t *testing.T) {
	for uri, tt := range map[string]struct {
		options map[string]string
		want    connector.Facts
	}{
		"https://shop.example.org/day/${day}.csv?key=planted": {
			map[string]string{"redirects": "cdn.example.org,files.example.org:8443"},
			connector.Facts{
				Hosts:     []string{"cdn.example.org:443", "files.example.org:8443", "shop.example.org:443"},
				Namespace: "https://shop.example.org", Name: "day/${day}.csv",
			},
		},
		"http://[::1]/a":            {nil, connector.Facts{Hosts: []string{"[::1]:80"}, Namespace: "http://[::1]", Name: "a"}},
		"http://shop.example:8080/": {nil, connector.Facts{Hosts: []string{"shop.example:8080"}, Namespace: "http://shop.example:8080"}},
	} {
		got, err := (&httpConnector{}).Plan(connector.Endpoint{URI: uri, Options: tt.options})
		tt.want.Options = tt.options
		if err != nil || !reflect.DeepEqual(got, tt.want) {
			t.Errorf("Plan(%s) = %+v, %v; want %+v", uri, got, err, tt.want)
		}
	}
}

func TestPlanErrors(t *testing.T) {
	for name, tt := range map[string]struct {
		uri, option, value string
		sink               bool
		field              string
	}{
		"no server":                {uri: "https:///a", field: "uri"},
		"credentials in the URI":   {uri: "https://a:planted@shop/a", field: "uri"},
		"a parameter as the host":  {uri: "https://${host}/a", field: "uri"},
		"an unknown option":        {option: "heaedrs", value: "planted", field: "heaedrs"},
		"a source with a method":   {option: "method", value: "PUT", field: "method"},
		"a method that reads":      {option: "method", value: "GET", sink: true, field: "method"},
		"a POST for each value":    {uri: "https://shop/{a}", sink: true, field: "uri"},
		"a column in the query":    {uri: "https://shop/?a={a}", option: "method", value: "PUT", sink: true, field: "uri"},
		"a header without a name":  {option: "headers", value: "text/csv", field: "headers"},
		"a credential":             {option: "headers", value: "Accept: text/csv,authorization: planted", field: "headers"},
		"a parameter":              {option: "headers", value: "X-Day: ${day}", field: "headers"},
		"a range":                  {option: "headers", value: "Range: bytes=0-1", field: "headers"},
		"a line break in a header": {option: "headers", value: "X-Shop: a\nX-Other: b", field: "headers"},
		"a URL to redirect to":     {option: "redirects", value: "https://shop", field: "redirects"},
	} {
		t.Run(name, func(t *testing.T) {
			e := connector.Endpoint{URI: "https://shop/a", Sink: tt.sink, Options: map[string]string{}}
			if tt.uri != "" {
				e.URI = tt.uri
			}
			if tt.option != "" {
				e.Options[tt.option] = tt.value
			}
			_, err := (&httpConnector{}).Plan(e)
			wantPermanent(t, err, "")
			if err != nil && err.(*connector.Error).Field != tt.field {
				t.Errorf("got %+v, want an error in field %s", err, tt.field)
			}
		})
	}
}

// wantPermanent fails the test unless err is a permanent error that contains want and has a hint. The error must not
// leak a secret; the secrets in these tests contain the word "planted".
func wantPermanent(t *testing.T, err error, want string) {
	t.Helper()
	e, ok := errors.AsType[*connector.Error](err)
	if !ok || !e.Permanent || e.Hint == "" || !strings.Contains(err.Error(), want) || strings.Contains(err.Error()+e.Hint, "planted") {
		t.Errorf("error = %v (%#v), want a permanent error that contains %q and no secret", err, err, want)
	}
}

func TestHeaders(t *testing.T) {
	got, err := parseHeaders("Accept: text/csv, text/plain;q=0.5,X-Shop: a,x-shop: b")
	want := map[string][]string{"Accept": {"text/csv, text/plain;q=0.5"}, "X-Shop": {"a", "b"}}
	if err != nil || !reflect.DeepEqual(map[string][]string(got), want) {
		t.Errorf("parseHeaders() = %v, %v; want %v", got, err, want)
	}
}

func TestCredentials(t *testing.T) {
	for auth, want := range map[string][2]string{
		"":                          {},
		"Bearer abc:d\n":            {"Authorization", "Bearer abc:d"},
		"reader:pass: word":         {"Authorization", "Basic cmVhZGVyOnBhc3M6IHdvcmQ="},
		"X-Api-Key: 123":            {"X-Api-Key", "123"},
		"Authorization: Digest abc": {"Authorization", "Digest abc"},
	} {
		if name, value, err := credentials(auth); err != nil || [2]string{name, value} != want {
			t.Errorf("credentials(%q) = %q, %q, %v; want %v", auth, name, value, err, want)
		}
	}
	for _, auth := range []string{"planted", "X-Key: planted\nplanted"} {
		_, _, err := credentials(auth)
		wantPermanent(t, err, "invalid format")
	}
}

func TestEgress(t *testing.T) {
	for _, uri := range []string{"https://shop.example.org/a", "http://shop.example.org:8080/a"} {
		connectortest.Egress(t, &httpConnector{}, connector.Endpoint{URI: uri, Auth: "Bearer planted", Options: map[string]string{"allow_http": "true"}})
	}
}
