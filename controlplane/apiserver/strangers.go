package apiserver

import (
	"context"
	"net"
	"sync"
	"sync/atomic"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/accept"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
)

// Strangers are callers that have shown no certificate, key or token that is right. Anybody who
// reaches the port is one, so nothing that they send costs an entry in Barn, and what one address
// takes leaves the others theirs.

// mdRemote is metadata between control nodes: the address of the caller that a follower forwards.
const mdRemote = "runink-remote"

// withRemote takes the address over that a control node forwarded.
func withRemote(ctx context.Context, md metadata.MD, p service.Caller) context.Context {
	if r := md.Get(mdRemote); p.Forwarded && len(r) == 1 {
		return service.WithRemote(ctx, r[0])
	}
	return ctx
}

// Bounds of what strangers do at once. A request may have 4 MiB, and is in memory before anybody
// looks at it.
const (
	strangerCalls     = 256
	strangerCallsEach = 16
	strangerConns     = 1024 // connections without a certificate, which API keys use as well
	strangerConnsEach = 256
)

// tap bounds how many calls of strangers, and of each herd, are received at once.
func (r *router) tap(ctx context.Context, info *tap.Info) (context.Context, error) {
	pr, ok := peer.FromContext(ctx)
	if !ok {
		return ctx, nil
	}
	t, ok := pr.AuthInfo.(handshaken)
	if !ok || len(t.State.PeerCertificates) > 0 { // the gateway of REST, which has limits of its own, or a verified caller
		return ctx, nil
	}
	if p, known, err := r.auth.caller(ctx, info.Header); err == nil && known && bearer(info.Header) != "" {
		return r.admit(ctx, p, info.FullMethodName)
	}
	if !r.strangers.Take(pr.Addr) {
		return nil, apiclient.Status(errs.E(errs.Unavailable, info.FullMethodName, "there are too many calls at once from %s without a certificate or a known key", accept.ShareOf(pr.Addr)).
			WithHint("try again in a moment"), nil)
	}
	context.AfterFunc(ctx, func() { r.strangers.Give(pr.Addr) })
	return ctx, nil
}

// strangerConn gives its place back when it is closed.
type strangerConn struct {
	net.Conn
	close sync.Once
	give  func()
	web   atomic.Int32 // of an HTTP connection
}

func (c *strangerConn) Close() error {
	err := c.Conn.Close()
	c.close.Do(func() {
		if c.give != nil {
			c.give()
		}
	})
	return err
}
