package job

import (
	"context"
	"errors"

	"google.golang.org/grpc"

	"github.com/runink/runink/internal/errs"
)

// onBehalf is the node's connection to the leader, for the calls of users. If the node's certificate has expired during
// an outage, it reports that the leader is unavailable, so that commands such as salloc wait for the renewal.
type onBehalf struct{ api grpc.ClientConnInterface }

// Invoke implements grpc.ClientConnInterface.
func (c onBehalf) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	return awaitingRenewal(c.api.Invoke(ctx, method, args, reply, opts...))
}

// NewStream implements grpc.ClientConnInterface.
func (c onBehalf) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	s, err := c.api.NewStream(ctx, desc, method, opts...)
	return s, awaitingRenewal(err)
}

func awaitingRenewal(err error) error {
	if errors.Is(err, errs.Unauthenticated) {
		return errs.E(errs.Unavailable, "", "the control plane does not accept this node yet: %v", err)
	}
	return err
}
