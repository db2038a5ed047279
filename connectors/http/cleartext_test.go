package http

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/tools/connectortest"
)

func TestTokenNeedsTLS(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Authorization") != "Bearer planted" {
			w.WriteHeader(http.StatusUnauthorized)
		}
	}))
	defer server.Close()
	e := connector.Endpoint{URI: "http://" + connectortest.RemoteHost + "/a.csv", Auth: "Bearer planted"}
	connectortest.RefusesUnprotected(t, &httpConnector{}, e, server.Listener.Addr().String(), "allow_http=true", "")
}
