package lifecycle

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
)

const held = "a request to forget a person is searching the pipeline"

// wantCheckpoint has a checkpoint taken with all that a live run has read by now, and returns its number.
func wantCheckpoint(tx *barn.Tx, m barn.Meta, p StreamName) (uint64, error) {
	stream, err := openStream(tx, p.Herd, p.Name)
	if err != nil || !stream.value.Live {
		return 0, err
	}
	stream.value.Wanted = stream.value.N + 2 // The next one may be cut already.
	return stream.value.Wanted, stream.save(tx, m.Time, stream.blobs)
}

// Holding is the payload of CmdHoldStream. With neither Begin nor End it renews a model.Hold.
type Holding struct {
	StreamName
	By    string `json:"by"`
	Begin bool   `json:"begin,omitempty"`
	End   bool   `json:"end,omitempty"`
}

func holdStream(tx *barn.Tx, m barn.Meta, p Holding) (none, error) {
	stream, err := openStream(tx, p.Herd, p.Name)
	switch hold := &stream.value.Hold; {
	case err != nil || !stream.found:
		return none{}, err
	case p.Begin && hold.Lasts(m.Time):
		return none{}, errs.E(errs.Conflict, "hold pipeline "+p.Name, held)
	case p.Begin:
		*hold = model.Hold{By: p.By, Renewed: m.Time, Commits: true}
	case hold.By != p.By: // CmdRewriteStream tells the former holder.
		return none{}, nil
	case p.End:
		*hold = model.Hold{}
	default:
		hold.Renewed = m.Time
	}
	return none{}, stream.save(tx, m.Time, stream.blobs)
}

// Rewriting is the payload of CmdRewriteStream, which lets the commits of a held stream go on.
type Rewriting struct {
	StreamName
	By string `json:"by"`
	// Last and Rollback replace those checkpoints, unless they are nil. Their new blobs are registered.
	Last     *checkpoint.Stream `json:"last,omitempty"`
	Rollback *checkpoint.Stream `json:"rollback,omitempty"`
	// Restart ends the slices of a live run even if Last is nil.
	Restart bool `json:"restart,omitempty"`
}

// rewriteStream returns the epoch of each region whose slices are ending. None of them commits again.
func (h Hooks) rewriteStream(tx *barn.Tx, m barn.Meta, p Rewriting) (map[int]uint64, error) {
	tx.Audit(map[string]string{"herd": p.Herd, "pipeline": p.Name, "changed": strconv.FormatBool(p.Last != nil || p.Rollback != nil)})
	stream, err := openStream(tx, p.Herd, p.Name)
	back, backErr := openRollback(tx, p.Herd, p.Name)
	if err := cmp.Or(err, backErr); err != nil {
		return nil, err
	}
	s := &stream.value
	if s.Hold.By != p.By || !s.Hold.Commits {
		return nil, errs.E(errs.Conflict, "rewrite checkpoints", "pipeline %s has changed meanwhile", p.Name)
	}
	if s.Hold.Commits = false; p.Last != nil {
		s.Stream = *p.Last
	}
	if err = stream.saveRewritten(tx, m.Time, s.Blobs()); err == nil && p.Rollback != nil {
		back.value = *p.Rollback
		err = back.saveRewritten(tx, m.Time, back.value.Blobs())
	}
	if err != nil || !s.Live || p.Last == nil && !p.Restart {
		return nil, err
	}
	return h.restart(tx, m, s.Run)
}

// saveRewritten is save for blobs that were uploaded in place of others, which nobody may fetch any more.
func (r *record[T]) saveRewritten(tx *barn.Tx, now time.Time, blobs map[string]int64) (err error) {
	old := r.blobs
	for _, digest := range slices.Sorted(maps.Keys(blobs)) {
		if _, had := old[digest]; !had {
			err = cmp.Or(err, artifacts.MakePassing(tx, digest))
		}
	}
	err = cmp.Or(err, r.save(tx, now, blobs))
	for _, digest := range slices.Sorted(maps.Keys(old)) {
		err = cmp.Or(err, artifacts.Erase(tx, digest))
	}
	return err
}

func (h Hooks) restart(tx *barn.Tx, m barn.Meta, run string) (map[int]uint64, error) {
	st, err := h.tables.State(tx, run)
	epochs := map[int]uint64{}
	for i := 0; i < len(st.Regions) && err == nil; i++ {
		epochs[i] = st.Regions[i].Epoch
		_, err = h.evict(tx, m, Eviction{Run: run, Region: i, Epoch: epochs[i], Why: "a person was forgotten"})
	}
	return epochs, err
}
