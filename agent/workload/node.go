package workload

import (
	"context"
	"io"
	"log/slog"
	"net/netip"
	"os"
	"time"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// Node is a workload's view of the agent. All methods are safe for concurrent use.
type Node interface {
	// Name returns the node's name.
	Name() string
	// API returns the connection to the leader.
	API() grpc.ClientConnInterface
	// Connected reports whether the node has a session with a leader.
	Connected() bool
	// ConnectedFor returns how long Connected has been true.
	ConnectedFor() time.Duration
	// Scaled multiplies a timeout by the machine's time scale.
	Scaled(time.Duration) time.Duration
	// Boottime returns the time since the machine booted.
	Boottime() time.Duration
	// Context is done when the agent shuts down. It outlives sessions and dropped attempts.
	Context() context.Context
	// Go runs f on a goroutine that the agent waits for when it shuts down.
	Go(f func())
	// Retry calls fn until it succeeds, fails permanently, or ctx is done.
	Retry(ctx context.Context, log *slog.Logger, op string, fn func(context.Context) error) error
	// ClusterAddressMatcher returns a function that reports whether an address belongs to a node or a slice. The
	// function uses a snapshot of the peer list.
	ClusterAddressMatcher() func(netip.Addr) bool
	// FindUnlistedPeer returns the node that an address belongs to, or nil. It is for addresses that are missing from
	// the peer list, which is partial in a large cluster. It may ask the leader. Errors: Unavailable.
	FindUnlistedPeer(context.Context, netip.Addr) (*apiv1.Peer, error)
	// IsUnlistedPeer reports whether FindUnlistedPeer finds a node.
	IsUnlistedPeer(context.Context, netip.Addr) (bool, error)
}

// Blobs transfers blobs between the node and the cluster's store. Both methods retry until ctx is done, and call
// onStall with each cause of a delay that a user should see.
type Blobs interface {
	// Fetch downloads a blob, starting at req.Offset.
	Fetch(ctx context.Context, log *slog.Logger, req *apiv1.DownloadBlobRequest, w io.Writer, onStall func(error)) error
	// PutTemporary stores a checkpoint blob. The blob expires unless a committed checkpoint references it.
	PutTemporary(ctx context.Context, log *slog.Logger, herd string, f *os.File, digest string, size int64, onStall func(error)) error
}

// IsOutage reports whether a call to the leader failed only because the node has none. That includes a certificate
// that expired during the outage, and is about to be renewed.
func IsOutage(err error) bool {
	return errs.IsAny(err, errs.Unavailable, errs.Timeout, errs.Unauthenticated)
}
