// Package restd serves the part of slurmrestd's API that portals use, as a client of JobService.
//
// It has no credentials and no state: it forwards each request's token, and the control plane authorizes and audits
// the call. It translates fields and query parameters into options of Slurm's commands, which own the rules. A field
// or parameter that has no translation is rejected by name.
package restd

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"golang.org/x/net/netutil"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
)

const (
	maxConnections   = 1024
	maxRequests      = 32 // served at a time; the others wait
	maxTokenRequests = 4  // of those, with the same token
	maxBody          = 1 << 20
	maxHeader        = 32 << 10
	headerTimeout    = 10 * time.Second
	requestTimeout   = time.Minute // long enough for a leader election
)

// Listen listens with TLS, or with plain TCP if certFile is empty and the address is a loopback address. Each
// handshake reads the files again, so a renewed certificate needs no restart.
func Listen(ctx context.Context, address, certFile, keyFile string, log *slog.Logger) (net.Listener, error) {
	var config *tls.Config
	addr, err := net.ResolveTCPAddr("tcp", address)
	switch {
	case err != nil:
		return nil, errs.WrapAs(errs.Invalid, "listen", err)
	case certFile != "":
		if config, err = pki.ReloadingServerConfig(certFile, keyFile, log); err != nil {
			return nil, err
		}
	case !addr.IP.IsLoopback():
		return nil, errs.E(errs.Invalid, "listen", "%s is not a loopback address, so tokens would cross the network unencrypted", address).WithHint("pass --cert and --key")
	}
	l, err := (&net.ListenConfig{}).Listen(ctx, "tcp", addr.String())
	if err != nil {
		return nil, errs.WrapAs(errs.Invalid, "", err)
	}
	l = netutil.LimitListener(l, maxConnections)
	if certFile == "" {
		return l, nil
	}
	return tls.NewListener(l, config), nil
}

// Serve serves the API until ctx is done, and then finishes the requests in progress. jobs must have no credentials
// of its own.
func Serve(ctx context.Context, l net.Listener, jobs v1.JobServiceClient, log *slog.Logger) error {
	s := &http.Server{
		Handler: newHandler(jobs, log), ErrorLog: slog.NewLogLogger(log.Handler(), slog.LevelWarn), MaxHeaderBytes: maxHeader,
		ReadHeaderTimeout: headerTimeout, ReadTimeout: requestTimeout, WriteTimeout: 2 * requestTimeout,
	}
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	select {
	case err := <-served:
		return err
	case <-ctx.Done():
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	err := errors.Join(s.Shutdown(ctx), s.Close())
	<-served
	return err
}
