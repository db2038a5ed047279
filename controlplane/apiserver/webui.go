package apiserver

import (
	"context"
	"net/http"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/runink/runink/controlplane/apiserver/rest"
	"github.com/runink/runink/controlplane/apiserver/ui"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/data/firstrows"
)

// webUI returns the handler that serves /ui/ until ctx ends. The web UI has its own in-memory connection to the gRPC
// server, over which client certificates are never passed on.
func (s *server) webUI(ctx context.Context, memory memoryListener) http.Handler {
	cc, err := memory.dial([]grpc.DialOption{grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(16 << 20))})
	if err == nil {
		context.AfterFunc(ctx, func() { cc.Close() })
		l := s.httpLimits()
		var pages *ui.Pages
		if pages, err = ui.New(ui.Options{
			API: uiConn{cc, s}, Call: l.Call, Write: l.Write, Log: s.log, OnAuthenticated: markAuthenticated,
			Address: s.outsideAddress, FirstRows: s.firstRows(), Plan: s.viewers.Plan, RecentHealth: s.host.Health.Recent,
		}); err == nil {
			return pages
		}
	}
	s.log.Error("cannot serve the web UI", "err", err)
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { rest.WriteError(w, err) })
}

// firstRows returns the function with which the web UI reads binary outputs. It runs one engine process at a time.
func (s *server) firstRows() func(context.Context, string, firstrows.Request) (firstrows.Table, error) {
	slot := make(chan struct{}, 1)
	return func(ctx context.Context, digest string, req firstrows.Request) (_ firstrows.Table, err error) {
		select {
		case slot <- struct{}{}:
			defer func() { <-slot }()
		case <-ctx.Done():
			return firstrows.Table{}, ctx.Err()
		}
		var f *os.File
		if req.Content != nil {
			f, err = firstrows.InMemory(req.Content)
		} else {
			f, _, err = s.host.Blobs.PreviewFile(ctx, digest)
		}
		if err != nil {
			return firstrows.Table{}, err
		}
		defer f.Close()
		return firstrows.Read(ctx, s.o.Engine, f, req)
	}
}

// uiConn is the web UI's connection to the gRPC server. A follower forwards unary RPCs to the leader, but it rejects
// streams with a leader hint. A browser cannot follow that hint: it may be unable to reach the leader's address, and
// its session cookie is valid only for this host. uiConn therefore opens streams directly on the leader.
type uiConn struct {
	*grpc.ClientConn
	s *server
}

// NewStream implements grpc.ClientConnInterface.
func (c uiConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if c.s.host.Barn.IsLeader() {
		return c.ClientConn.NewStream(ctx, desc, method, opts...)
	}
	ps := c.s.host.Peers
	leader, conn, err := ps.LeaderConn()
	if err != nil {
		return nil, err
	}
	md, _ := metadata.FromOutgoingContext(ctx)
	// The leader identifies the user from the forwarded token.
	ctx, stop := ps.CancelOnLeaderChange(metadata.NewOutgoingContext(ctx, forwardingMetadata(service.Caller{}, md)), leader)
	context.AfterFunc(ctx, stop)
	return conn.NewStream(ctx, desc, method, opts...)
}

// outsideAddress returns the cluster's external address according to this replica's state, or "" if none is set.
func (s *server) outsideAddress(ctx context.Context) (string, error) {
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return "", err
	}
	return identity.ExternalURL(v)
}
