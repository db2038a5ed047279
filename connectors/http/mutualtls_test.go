package http

import (
	"net/http"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
	"github.com/runink/runink/tools/servers"
)

func TestMutualTLS(t *testing.T) {
	server := servers.StartMutualTLS(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if got := r.Header.Get("Authorization"); got != "Bearer planted" {
			t.Errorf(`Authorization = %q, want "Bearer planted"`, got)
		}
		serveFile(w, r, "a\n1\n")
	}))
	connectortest.MutualTLS(t, connector.Endpoint{URI: server.URL + "/a.csv", Auth: "Bearer planted"}, server.Certificate, server.Key)
}
