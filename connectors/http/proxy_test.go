package http

import (
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/runink/runink/sdk/connector"
)

// proxy starts a proxy that forwards requests and connections for any host to a single server.
func proxy(t *testing.T, target string) string {
	t.Helper()
	u, err := url.Parse("http://" + target)
	if err != nil {
		t.Fatal(err)
	}
	plain := httputil.NewSingleHostReverseProxy(u)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, password, _ := (&http.Request{Header: http.Header{"Authorization": r.Header["Proxy-Authorization"]}}).BasicAuth(); password != "planted" {
			w.WriteHeader(http.StatusProxyAuthRequired)
			return
		}
		if r.Method != http.MethodConnect {
			plain.ServeHTTP(w, r)
			return
		}
		if err := tunnel(w, target); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(server.Close)
	return "http://user:planted@" + server.Listener.Addr().String()
}

func tunnel(w http.ResponseWriter, to string) error {
	upstream, err := net.Dial("tcp", to)
	if err != nil {
		return err
	}
	client, _, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return errors.Join(err, upstream.Close())
	}
	if _, err := io.WriteString(client, "HTTP/1.1 200 OK\r\n\r\n"); err != nil {
		return err
	}
	var g errgroup.Group
	pipe := func(to, src net.Conn) func() error {
		return func() error {
			_, _ = io.Copy(to, src) // either side may close the connection
			_ = to.Close()
			return nil
		}
	}
	g.Go(pipe(upstream, client))
	g.Go(pipe(client, upstream))
	return g.Wait()
}

// A local run uses the user's proxy settings, for both HTTP and HTTPS. Only the proxy can resolve the test's host
// names.
func TestProxy(t *testing.T) {
	server := serve(t, func(w http.ResponseWriter, r *http.Request) { serveFile(w, r, "from "+r.Host) })
	u, err := url.Parse(server.URI)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("NO_PROXY", "")
	t.Setenv("HTTP_PROXY", proxy(t, u.Host))
	if got, err := read(t, connector.Endpoint{URI: "http://shop.invalid/a"}); err != nil || got != "from shop.invalid" {
		t.Errorf(`read() = %q, %v; want "from shop.invalid"`, got, err)
	}

	t.Setenv("HTTPS_PROXY", proxy(t, startUntrustedServer(t).Listener.Addr().String()))
	_, err = read(t, connector.Endpoint{URI: "https://shop.invalid/a"})
	wantPermanent(t, err, "certificate") // the certificate came from the server, so the tunnel works
}
