package streaming

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"maps"
	"slices"
	"sync"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/jsonl"
)

// A source's log keeps a bad value after the value is corrected. If a rejected row failed the run at once, every restart
// would fail at the same place. The failure is therefore held while the sources read on, and the row's delete cancels it.
// No snapshot is taken meanwhile, so no result that lacks the row is published. The run fails once the sources have
// caught up.

// heldFailures counts the rejected rows of changelogs that have not been deleted yet.
type heldFailures struct {
	mu     sync.Mutex // workers add rows during a round
	rows   map[heldRow]heldFailure
	first  error
	active bool // rows were left after the last round
}

type heldRow struct {
	block  string
	digest [sha256.Size]byte
}

type heldFailure struct {
	count int // negative if a worker has rejected the delete before another rejects the insert
	err   error
	// losesDelete is true if a negative count means that an accepted row may stay in the result.
	losesDelete bool
}

// Limits on the memory. Later rows have no error of their own, and then fail the run at once.
const (
	maxHeldErrors = 1 << 10
	maxHeldRows   = 1 << 20
)

// HoldFailure is called when a block with on_error=fail rejects an insert or a delete. line is the source's record that
// the row came from. retracts is true if a step rejects a retraction, and so has also rejected the insert.
// It returns false if the caller must handle the failure. It is safe for concurrent use.
func (s *Runner) HoldFailure(block, source string, line []byte, retracts bool, failure error) bool {
	from := s.byName[source]
	if from == nil || from.Flow == nil || from.Flow.Changes == nil || !from.Flow.Changelog || !s.netChangesOnly {
		return false
	}
	row, weight := cutOperation(line, from.Flow.Changes.Operation)
	key := heldRow{block, sha256.Sum256(row)}
	h := &s.held
	h.mu.Lock()
	defer h.mu.Unlock()
	if weight == 0 || weight > 0 && len(h.rows) >= maxHeldRows {
		return false
	}
	if h.rows == nil {
		h.rows = map[heldRow]heldFailure{}
		h.first = failure
	}
	entry := h.rows[key]
	entry.count += weight
	entry.losesDelete = weight < 0 && !retracts || entry.losesDelete
	if len(h.rows) < maxHeldErrors {
		entry.err = failure
	}
	h.rows[key] = entry
	return true
}

// cutOperation removes the last member of a line. weight is 1 if that marks an insert, -1 for a delete, and otherwise 0.
func cutOperation(line []byte, column string) (row []byte, weight int) {
	line = bytes.TrimSpace(line)
	name := jsonl.AppendString(nil, column)
	if row, ok := bytes.CutSuffix(line, append(name, `:"insert"}`...)); ok {
		return row, 1
	}
	if row, ok := bytes.CutSuffix(line, append(name, `:"delete"}`...)); ok {
		return row, -1
	}
	return nil, 0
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
		h.rows = nil
		h.active = false
		return nil
	}
	if snapshot || s.order.Stop || !slices.ContainsFunc(s.sources, (*streamSource).hasLaterChanges) {
		return h.failure()
	}
	if !h.active {
		s.log.Warn("a row was rejected; nothing is published until it is corrected or deleted at its source", "error", h.failure())
	}
	h.active = true
	return nil
}

func (h *heldFailures) failure() (err error) {
	for _, f := range h.rows {
		err = cmp.Or(err, f.err)
	}
	return cmp.Or(err, h.first)
}

// hasLaterChanges reports whether the source is a changelog that has not caught up since its last row.
func (f *streamSource) hasLaterChanges() bool {
	return f.b.Flow.Changelog && !f.ended && f.failure == nil && slices.ContainsFunc(f.assigned, func(x *Split) bool { return x.lastAtEnd.IsZero() })
}
