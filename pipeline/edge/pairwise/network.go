package pairwise

import (
	"context"

	"github.com/runink/runink/internal/pause"
)

// Sender and Receiver are the engine's view of the two ends of an edge.
type (
	Sender interface {
		Send(ctx context.Context, f []byte) error
		Close(ctx context.Context) error
	}
	Receiver interface {
		Recv(ctx context.Context) ([]byte, error)
	}
)

// Endpoint is this slice's end of its edges between nodes.
type Endpoint struct {
	Cert, Key, CA []byte          // the slice's certificate and key, and the CA certificate for its peers, in PEM format
	Pauses        *pause.Detector // may be nil
}

// Peer identifies the remote end of an edge between nodes. The peer must send this Hello, and its certificate must
// contain this URI.
type Peer struct {
	Hello Hello
	URI   string
}

// Network opens edges between nodes. It is an interface so that only binaries whose plan has such edges need to link
// an implementation.
type Network interface {
	// Listen accepts the producers of all incoming edges on one address.
	Listen(ctx context.Context, addr string, id Endpoint, producers []Peer) (Listener, error)
	// Dial opens an outgoing edge, retrying until connectCtx is done. The edge stays open until ctx is done.
	Dial(ctx, connectCtx context.Context, addr string, id Endpoint, self Hello, consumerURI string) (Sender, error)
}

// Listener holds a slice's incoming edges. A Receiver blocks until its producer connects.
type Listener interface {
	Receiver(edge int) Receiver
	// Err returns the reason why a producer was most recently rejected, or nil if none was.
	Err() error
	Close() error
}
