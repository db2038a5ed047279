package workload

import (
	"context"
	"log/slog"
	"os"
	"syscall"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/slice/keeper"
)

// Attempt is a workload's view of the attempt that drives it. All methods are safe for concurrent use.
type Attempt interface {
	// ID returns the attempt's keeper.Key.
	ID() string
	// Key returns the parts of ID.
	Key() (run, slice string, epoch uint64)
	// Dir returns the attempt's directory, which exists until the leader has recorded the exit.
	Dir() string
	// Log returns a logger that identifies the attempt.
	Log() *slog.Logger
	// Adopted reports whether a previous agent created the attempt.
	Adopted() bool
	// Superseded reports whether the cluster gave up the attempt while this node was silent.
	Superseded() bool
	// Done is closed once the exit has been reported, or the agent is shutting down.
	Done() <-chan struct{}

	// Record returns a copy of the record. The values behind its pointers must not be modified.
	Record() Record
	// Update modifies the record and saves it. fn runs under the attempt's lock, and must not call the Attempt.
	Update(fn func(*Record)) error
	// Report queues the attempt's status for the leader.
	Report(phase, detail string)
	// Phase returns the phase that was reported last.
	Phase() string
	// MarkFetched records, for the run's trace, that the bundle and the inputs are on the node.
	MarkFetched()
	// MarkLaunched records, for the run's trace, that the slice has started.
	MarkLaunched()
	// HideSecrets removes the values from the slice's logs and messages. Call it before StartSlice.
	HideSecrets(values map[string][]byte)
	// RetryWhilePlaced retries a call that the leader allows only for attempts placed on this node.
	RetryWhilePlaced(ctx context.Context, op string, call func(context.Context) error) error

	// Link returns the slice's network link. ok is false if the slice needs none.
	Link(assignment *apiv1.SliceAssignment) (n *keeper.Net, ok bool, err error)
	// AllowTraffic adds the link to the node's network policy. Call it before StartSlice.
	AllowTraffic(assignment *apiv1.SliceAssignment, n *keeper.Net) error
	// StartSlice asks the keeper to start the slice, and retries for as long as the slice is assigned.
	StartSlice(ctx context.Context, ls *keeper.LaunchSpec, files []*os.File, retryable ...errs.Kind) (*keeper.Handle, error)
	// Signal asks the keeper, once, to send a signal to the slice.
	Signal(ctx context.Context, sig syscall.Signal) error
	// Kill asks the keeper, once, to kill the slice.
	Kill(ctx context.Context, reason string) error
	// RetryKill calls kill until the keeper responds or the agent shuts down.
	RetryKill(kill func(context.Context) error)
}
