package iceberg

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func TestTokenNeedsTLS(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusUnauthorized) }))
	defer server.Close()
	for _, variable := range []string{"HTTP_PROXY", "http_proxy"} {
		t.Setenv(variable, "")
	}
	const remote = "http://" + connectortest.RemoteHost
	e := connector.Endpoint{URI: "iceberg://a.b", Options: map[string]string{optionCatalog: remote}, Auth: `{"token":"t"}`}
	connectortest.RefusesUnprotected(t, &tables{}, e, server.Listener.Addr().String(), "allow_http=true", "denied access")
	e.Options, e.Auth = map[string]string{optionCatalog: server.URL, optionTokenURL: remote}, `{"credential":"id:key"}`
	connectortest.RefusesUnprotected(t, &tables{}, e, server.Listener.Addr().String(), "allow_http=true", "request a token")
}
