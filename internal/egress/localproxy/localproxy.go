// Package localproxy gives programs that know nothing of Runink their outbound connections: by an HTTP proxy, or by
// a port that leads to one address. It decides nothing. Its dial function allows or refuses each connection.
package localproxy

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"sync"
	"time"

	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/sdk/connector"
)

// Proxy makes connections on behalf of its clients.
type Proxy struct {
	Dial sdk.DialFunc
	// Report receives the reasons for which connections were refused, because most programs do not show them.
	Report func(error)
}

// Handler returns an HTTP proxy, which serves plain requests and CONNECT (RFC 9110, section 9.3.6).
func (p Proxy) Handler() http.HandlerFunc {
	plain := &httputil.ReverseProxy{
		Rewrite: func(*httputil.ProxyRequest) {}, ErrorHandler: p.refuse,
		Transport: &http.Transport{DialContext: p.Dial, DisableCompression: true, IdleConnTimeout: time.Minute},
	}
	return func(out http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodConnect {
			plain.ServeHTTP(out, r)
			return
		}
		server, err := p.Dial(r.Context(), "tcp", r.Host)
		if err != nil {
			p.refuse(out, r, err)
			return
		}
		defer server.Close()
		client, buffered, err := http.NewResponseController(out).Hijack()
		if err != nil {
			p.refuse(out, r, err)
			return
		}
		defer client.Close()
		if _, err := io.WriteString(client, "HTTP/1.1 200 Connection established\r\n\r\n"); err == nil {
			egress.Join(client, buffered, server)
		}
	}
}

func (p Proxy) refuse(out http.ResponseWriter, _ *http.Request, err error) {
	status := http.StatusBadGateway
	if e, ok := errors.AsType[*connector.Error](err); ok && e.Permanent || errors.Is(err, sdk.ErrNoEgress) {
		status = http.StatusForbidden
		p.Report(err)
	}
	http.Error(out, err.Error(), status)
}

// Forward connects each client of l to address, until l fails or is closed. It then ends those connections.
func (p Proxy) Forward(l net.Listener, address string) error {
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	for {
		client, err := l.Accept()
		if err != nil {
			return err
		}
		clients.Go(func() {
			defer client.Close()
			server, err := p.Dial(ctx, "tcp", address)
			if err != nil {
				p.Report(err)
				return
			}
			defer server.Close()
			defer context.AfterFunc(ctx, func() {
				client.Close()
				server.Close()
			})()
			egress.Join(client, client, server)
		})
	}
}
