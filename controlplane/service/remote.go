package service

import (
	"context"

	"google.golang.org/grpc/peer"

	"github.com/runink/runink/internal/accept"
)

// RemoteOf is where an RPC comes from, as limits by address count it. Of a control node that does not
// say so it is that node.
func RemoteOf(ctx context.Context) string {
	if r, ok := ctx.Value(remoteKey{}).(string); ok {
		return r
	}
	if p, ok := peer.FromContext(ctx); ok {
		return accept.ShareOf(p.Addr)
	}
	return ""
}

type remoteKey struct{}

// WithRemote sets what RemoteOf returns.
func WithRemote(ctx context.Context, remote string) context.Context {
	return context.WithValue(ctx, remoteKey{}, remote)
}
