package agent

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"time"

	"github.com/runink/runink/agent/direct"
)

// ServeMetrics serves /metrics, the node's systems, its jobs' ports and its slices' shuffles over mutual TLS on l, until ctx is done.
func (a *Agent) ServeMetrics(ctx context.Context, l net.Listener, cfg *tls.Config) error {
	metrics, err := a.metrics.Handler()
	if err != nil {
		return err
	}
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	mux.Handle(direct.Route, a.direct)
	a.jobs.AddRoutes(mux)
	srv := &http.Server{
		Handler: mux, ReadHeaderTimeout: a.cfg.TimeScale.Apply(5 * time.Second), IdleTimeout: a.cfg.TimeScale.Apply(time.Minute),
		BaseContext: func(net.Listener) context.Context { return ctx },
	}
	stop := context.AfterFunc(ctx, func() { srv.Close() })
	defer stop()
	if err := srv.Serve(tls.NewListener(l, cfg)); err != nil && !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}
