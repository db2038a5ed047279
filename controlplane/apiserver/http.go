package apiserver

import (
	"context"
	"log/slog"
	"net/http"
	"strings"

	"github.com/runink/runink/controlplane/apiserver/rest"
	"github.com/runink/runink/internal/errs"
)

// httpFrontend serves HTTP/1.1 on the API port: health checks for load balancers, REST and the web UI.
type httpFrontend struct {
	server  *http.Server
	memory  memoryListener
	gateway *rest.Gateway
}

// newHTTPFrontend creates the HTTP frontend. The caller must have the gRPC server serve the frontend's in-memory
// listener.
func (s *server) newHTTPFrontend(ctx context.Context) (*httpFrontend, error) {
	l := s.httpLimits()
	memory := newMemoryListener()
	cc, err := memory.dial(rest.DialOptions(l))
	if err != nil {
		return nil, err
	}
	var routes []rest.Routes
	for _, d := range s.host.Services {
		if d.REST != nil {
			routes = append(routes, d.REST)
		}
	}
	g, err := rest.New(ctx, cc, l, s.log, routes...)
	if err != nil {
		cc.Close()
		return nil, err
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /healthz", s.healthz)
	mux.Handle("/ui/", s.webUI(ctx, memory))
	mux.Handle("GET /{$}", http.RedirectHandler("/ui/", http.StatusFound))
	mux.Handle("/", g)
	return &httpFrontend{server: rest.NewServer(mux, l, s.log), memory: memory, gateway: g}, nil
}

// httpLimits returns the limits for HTTP clients.
func (s *server) httpLimits() rest.Limits {
	l := rest.DefaultLimits().Scaled(s.o.Config.TimeScale)
	if s.o.TuneHTTP != nil {
		s.o.TuneHTTP(&l)
	}
	return l
}

// newBootstrapHTTP returns the HTTP server for a node that does not belong to a cluster yet.
func (s *server) newBootstrapHTTP() *http.Server {
	return rest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		rest.WriteError(w, notBootstrapped("http"))
	}), s.httpLimits(), s.log)
}

// close closes the REST gateway. The HTTP and gRPC servers must already be stopped.
func (h *httpFrontend) close(log *slog.Logger) {
	if err := h.gateway.Close(); err != nil {
		log.Error("cannot close the REST gateway", "err", err)
	}
}

// healthz responds with 200 if this replica knows a leader. Otherwise it responds with 503, because the replica
// could not serve requests. The endpoint is unauthenticated, so the response contains no names.
func (s *server) healthz(w http.ResponseWriter, _ *http.Request) {
	if id := s.host.Barn.Leader(); id == "" {
		rest.WriteError(w, errs.E(errs.Unavailable, "health", "the cluster has no leader"))
		return
	}
	rest.WriteJSON(w, http.StatusOK, map[string]string{"status": "ok"})
}

// isCertificateError reports whether a handshake failed because of a certificate, as opposed to a port scan or a
// client that disconnected.
func isCertificateError(err error) bool {
	return errs.KindOf(err) == errs.Unauthenticated || strings.Contains(err.Error(), "remote error: tls: bad certificate") ||
		strings.Contains(err.Error(), "verify")
}
