package streaming

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/sdk/connector"
)

// A source's log keeps a bad value after the value is corrected. If a rejected row failed the run at once, every restart
// would fail at the same place. The failure is therefore held while the sources read on, and the row's delete cancels it.
// No snapshot is taken meanwhile, so no result that lacks the row is published. The run fails once the sources have
// caught up.
//
// A sink refuses a row only after its checkpoint. The coordinator then reopens the publication, and the sources catch up
// in the same way. The sink gets the row and its correction together, or the run fails.

const (
	holdWarning   = "a row was rejected; nothing is published until it is corrected or deleted at its source"
	releaseNotice = "the rejected row has been corrected or deleted"
)

// withCorrectionHint adds the remedy for a held failure.
func withCorrectionHint(err error) error {
	hint := "correct or delete the row at its source, and start the run again; or " + errs.HintOf(err)
	return &errs.Error{Kind: errs.KindOf(err), Err: err, Hint: hint}
}

// heldFailures counts the rejected rows of changing tables that have not been replaced or deleted yet.
type heldFailures struct {
	mu     sync.Mutex // workers add rows during a round
	rows   map[heldRow]heldFailure
	first  error
	warned bool
	active bool // after the last round, rows were left or the sources had to catch up
}

type digest = [sha256.Size]byte

type heldRow struct {
	block  string
	digest digest
}

type heldFailure struct {
	count int // negative if a worker has rejected the delete before another rejects the insert
	err   error
	// losesDelete is true if a negative count means that an accepted row may stay in the result.
	losesDelete bool
	isNew       bool // a table copy has no version of the row
}

// Limits on the memory. Later rows have no error of their own, and then fail the run at once.
const (
	maxHeldErrors = 1 << 10
	maxHeldRows   = 1 << 20
)

// HoldFailure is called when a block with on_error=fail rejects a change. line is the source's record that
// the row came from. retracts is true if a step rejects a retraction, and so has also rejected the insert.
// It returns false if the caller must handle the failure. It is safe for concurrent use.
func (s *Runner) HoldFailure(block, source string, line []byte, retracts bool, failure error) bool {
	from := s.byName[source]
	if from == nil || !from.cancelsFailures {
		return false
	}
	row, op := cutOperation(line, from.Flow.Changes.Operation)
	h := &s.held
	h.mu.Lock()
	defer h.mu.Unlock()
	switch {
	case op == "", op != opDelete && len(h.rows) >= maxHeldRows:
		return false
	case from.copied != nil:
		from.copied.rejected[digestOf(line)] = s.withRow(failure, from.copied.keyOf(line))
		return true
	case op != opInsert && op != opDelete:
		return false
	}
	key := heldRow{block, sha256.Sum256(row)}
	entry := h.rows[key]
	if op == opInsert {
		entry.count++
	} else {
		entry.count--
		entry.losesDelete = entry.losesDelete || !retracts
	}
	h.set(key, entry, s.withRow(failure, row))
	return true
}

// withRow adds the values by which a user can find a row, because a position in a log does not help.
func (s *Runner) withRow(failure error, values []byte) error {
	if s.redactErrors {
		return failure
	}
	return fmt.Errorf("%w; the row has %.300s", failure, values)
}

func (h *heldFailures) set(row heldRow, entry heldFailure, failure error) {
	if len(h.rows) == 0 {
		h.rows, h.first = map[heldRow]heldFailure{}, failure
	}
	if len(h.rows) < maxHeldErrors {
		entry.err = failure
	}
	h.rows[row] = entry
}

// The values of an operation column.
const opInsert, opUpdate, opDelete, opTruncate = "insert", "update", "delete", "truncate"

// cutOperation returns the object of a line without its last member. op is empty if that is not the operation.
func cutOperation(line []byte, column string) (row []byte, op string) {
	line = bytes.TrimSpace(line)
	name := rawjson.AppendString(nil, column)
	for _, op := range []string{opInsert, opUpdate, opDelete, opTruncate} {
		if row, ok := bytes.CutSuffix(line, append(name, `:"`+op+`"}`...)); ok {
			return slices.Concat(bytes.TrimSuffix(row, []byte{','}), []byte{'}'}), op
		}
	}
	return nil, ""
}

// planHolding finds the sources whose later changes can cancel a failure.
func (s *Runner) planHolding() error {
	netChangesOnly := publishesNetChanges(s.slice.Plan)
	for _, f := range s.sources {
		b := f.b
		if b.Flow.Changes == nil {
			continue
		}
		usage, err := connector.UsageOf(b.Connector.Options)
		if err != nil {
			return s.blockError(b, err)
		}
		b.cancelsFailures = usage.NetChanges || b.Flow.Changelog && netChangesOnly
		if usage.NetChanges && !b.Flow.Changelog {
			b.copied = &copiedChanges{
				source: b.Name, operation: b.Flow.Changes.Operation, identity: usage.Identity,
				inIdentity: map[string]bool{}, rejected: map[digest]error{}, earlier: map[digest][]byte{},
			}
		}
	}
	return nil
}

// publishesNetChanges reports whether a row that is inserted and deleted between two checkpoints affects no sink.
func publishesNetChanges(p *plan.Plan) bool {
	return !slices.ContainsFunc(p.Edges, func(e plan.Edge) bool {
		from, to := p.Find(e.From), p.Find(e.To)
		if !from.IsStreaming() || !from.Flow.Changelog || to.Kind == plan.KindDLQ {
			return false
		}
		return !to.IsIncremental() && !(to.IsStreaming() && to.Flow.Changelog)
	})
}

// checkHeld returns a held failure that can no longer be cancelled. It must be called between rounds.
func (s *Runner) checkHeld(snapshot bool) error {
	h := &s.held
	for _, f := range h.rows {
		if f.count < 0 && f.losesDelete {
			return cmp.Or(f.err, h.first)
		}
	}
	maps.DeleteFunc(h.rows, func(_ heldRow, f heldFailure) bool { return f.count <= 0 })
	if len(h.rows) == 0 {
		if h.warned {
			s.log.Info(releaseNotice)
		}
		h.rows, h.warned = nil, false
		h.active = s.order.CatchUp && !s.order.Stop && slices.ContainsFunc(s.sources, (*streamSource).mayHaveCorrection)
		return nil
	}
	if snapshot || s.order.Stop || !slices.ContainsFunc(s.sources, (*streamSource).hasLaterChanges) {
		return withCorrectionHint(h.failure())
	}
	if !h.warned {
		s.log.Warn(holdWarning, "error", h.failure())
	}
	h.active, h.warned = true, true
	return nil
}

func (h *heldFailures) failure() (err error) {
	for _, f := range h.rows {
		err = cmp.Or(err, f.err)
	}
	return cmp.Or(err, h.first)
}

// hasLaterChanges reports whether the source can cancel a failure, and has not caught up since its last row.
func (f *streamSource) hasLaterChanges() bool {
	return f.b.cancelsFailures && (f.b.copied.hasRepeats() || f.isBehind(func(x *Split) bool { return x.lastAtEnd.IsZero() }))
}

// mayHaveCorrection reports whether the source sends changes, and has not caught up since a sink refused a row.
func (f *streamSource) mayHaveCorrection() bool {
	return f.b.Flow.Changes != nil && f.isBehind(func(x *Split) bool { return !x.caughtUp })
}

func (f *streamSource) isBehind(lags func(*Split) bool) bool {
	return !f.ended && f.failure == nil && (!f.assignmentKnown || slices.ContainsFunc(f.assigned, lags))
}

// beginCatchUp discards the earlier reports that the sources have caught up.
func (s *Runner) beginCatchUp() {
	for _, f := range s.sources {
		for _, x := range f.assigned {
			x.caughtUp = false
		}
	}
}
