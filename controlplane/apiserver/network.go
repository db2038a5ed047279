package apiserver

import (
	"context"
	"errors"
	"net"

	"google.golang.org/grpc"

	"github.com/runink/runink/internal/accept"
)

// listen opens the API port. Only TCP is paced, because the pacer works through the network poller.
func (o *Options) listen(ctx context.Context) (ln net.Listener, stopPacing func() error, err error) {
	if o.Network != nil {
		ln, err = o.Network.Listen(ctx, o.Listen)
		return ln, func() error { return nil }, err
	}
	pacer, err := accept.NewPacer()
	if err != nil {
		return nil, nil, err
	}
	if ln, err = new(net.ListenConfig).Listen(ctx, "tcp", o.Listen); err != nil {
		return nil, nil, errors.Join(err, pacer.Close())
	}
	return pacer.Listener(ln), pacer.Close, nil
}

// dialOptions returns the options for connections to other control nodes.
func (o *Options) dialOptions() []grpc.DialOption {
	if o.Network == nil {
		return nil
	}
	return []grpc.DialOption{grpc.WithContextDialer(o.Network.Dial)}
}
