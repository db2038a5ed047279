package barn

import (
	"errors"
	"fmt"

	"github.com/runink/runink/internal/errs"
)

// Sentinel errors. Test for them with errors.Is.
var (
	// ErrCompacted means that a watch's cursor is older than the events that the replica retains, or that a snapshot
	// replaced the replica's state. The caller should list the keys again and watch from the Cursor of the new View.
	// It is wrapped in an error of kind errs.Conflict.
	ErrCompacted = errors.New("events after the cursor have been compacted")

	// ErrClosed means that this replica was closed, or has stopped because of a disk error.
	ErrClosed = errors.New("barn is closed")

	// ErrDamaged is passed to Config.Fatal if the replica repairs itself when it is opened again.
	ErrDamaged = errors.New("this replica is damaged")

	// ErrUnknownOutcome means that a proposal may or may not have been committed. After the proposal entered the
	// log, the replica lost leadership or the caller stopped waiting. It is wrapped in an error of kind
	// errs.Timeout. Retrying with the same request ID is safe, because the command is applied at most once.
	ErrUnknownOutcome = errors.New("the outcome is unknown")
)

// NotLeaderError identifies the current leader, as far as this replica knows. LeaderID is empty if no leader is
// known. It is wrapped in an errs.Error of kind Unavailable.
type NotLeaderError struct {
	LeaderID string // Raft ID
}

// Error implements the error interface.
func (e *NotLeaderError) Error() string {
	if e.LeaderID == "" {
		return "this replica is not the leader, and no leader is known"
	}
	return fmt.Sprintf("this replica is not the leader; the leader is %s", e.LeaderID)
}

// failure is the form in which an *errs.Error is stored in responses and audit records. Both the first attempt and
// every retry rebuild their error from it, so they return identical errors.
type failure struct {
	Kind  string `json:"kind"`
	Op    string `json:"op,omitempty"`
	Field string `json:"field,omitempty"`
	Place string `json:"place,omitempty"`
	Hint  string `json:"hint,omitempty"`
	Why   string `json:"why"`
}

func newFailure(err error) *failure {
	f := &failure{Kind: errs.KindOf(err).String(), Hint: errs.HintOf(err)}
	e, ok := errors.AsType[*errs.Error](err)
	if !ok || e.Err == nil {
		f.Why = err.Error()
		return f
	}
	f.Op, f.Field, f.Place, f.Why = e.Op, e.Field, e.Place, e.Err.Error()
	return f
}

func (f *failure) toError() error {
	kind, _ := errs.ParseKind(f.Kind) // an unknown kind from a newer replica is parsed as Internal
	return &errs.Error{Kind: kind, Op: f.Op, Field: f.Field, Place: f.Place, Hint: f.Hint, Err: errors.New(f.Why)}
}
