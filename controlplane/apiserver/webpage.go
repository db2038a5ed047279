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
	"github.com/runink/runink/internal/firstrows"
)

// webPage serves /ui/ until ctx ends. It has a connection of its own to the gRPC server in memory, on
// which no certificate is passed on.
func (s *server) webPage(ctx context.Context, memory memoryListener) http.Handler {
	cc, err := memory.dial([]grpc.DialOption{grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(16 << 20))})
	if err == nil {
		context.AfterFunc(ctx, func() { cc.Close() })
		l := s.httpLimits()
		var pages *ui.Pages
		if pages, err = ui.New(ui.Options{API: pageConn{cc, s}, Call: l.Call, Write: l.Write, Log: s.log, Known: trust, Address: s.outsideAddress, FirstRows: s.firstRows()}); err == nil {
			return pages
		}
	}
	s.log.Error("the web page is not served", "err", err)
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { rest.WriteError(w, err) })
}

// firstRows returns what reads binary outputs for the page, with one process at a time.
func (s *server) firstRows() func(context.Context, string, firstrows.Request) (firstrows.Table, error) {
	turn := make(chan struct{}, 1)
	return func(ctx context.Context, digest string, req firstrows.Request) (_ firstrows.Table, err error) {
		var f *os.File
		if req.Content != nil {
			f, err = firstrows.InMemory(req.Content)
		} else {
			f, _, err = s.host.Blobs.File(ctx, digest)
		}
		if err != nil {
			return firstrows.Table{}, err
		}
		defer f.Close()
		select {
		case turn <- struct{}{}:
			defer func() { <-turn }()
		case <-ctx.Done():
			return firstrows.Table{}, ctx.Err()
		}
		return firstrows.Read(ctx, s.o.Engine, f, req)
	}
}

// pageConn is the gRPC server as the web page sees it. A replica forwards a unary RPC to the leader
// itself. A stream it would refuse, with a hint that a browser cannot follow: the leader's address need not be
// one that the browser reaches, and the session is a cookie of this host. So a stream begins at the leader.
type pageConn struct {
	*grpc.ClientConn
	s *server
}

// NewStream implements grpc.ClientConnInterface.
func (c pageConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if c.s.host.Barn.IsLeader() {
		return c.ClientConn.NewStream(ctx, desc, method, opts...)
	}
	ps := c.s.host.Peers
	leader, conn, err := ps.LeaderConn()
	if err != nil {
		return nil, err
	}
	md, _ := metadata.FromOutgoingContext(ctx)
	// Of the person's token the leader makes who that is.
	ctx, stop := ps.WhileLeads(metadata.NewOutgoingContext(ctx, onBehalfOf(service.Caller{}, md)), leader)
	context.AfterFunc(ctx, stop)
	return conn.NewStream(ctx, desc, method, opts...)
}

// outsideAddress returns the outside address as this replica knows it, or "" if none is set.
func (s *server) outsideAddress(ctx context.Context) (string, error) {
	v, err := s.host.Barn.View(ctx, barn.Stale)
	if err != nil {
		return "", err
	}
	return identity.OutsideAddress(v)
}
