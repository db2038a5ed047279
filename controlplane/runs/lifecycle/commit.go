package lifecycle

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/data/quality"
	"github.com/runink/runink/internal/errs"
)

// Manifest is the payload of CmdCommit, the commit described in ARCHITECTURE.md.
type Manifest struct {
	Run     string            `json:"run"`
	Epochs  []uint64          `json:"epochs"` // one per region, in order
	Parts   []model.Part      `json:"parts"`  // of all sinks and dead-letter files
	Lineage json.RawMessage   `json:"lineage,omitempty"`
	Quality []quality.Result  `json:"quality,omitempty"`
	Tables  []metastore.Write `json:"tables,omitempty"`
}

// commit turns a run's staged parts into its outputs. It fails unless the manifest lists exactly the attempts and
// parts that the run finished with. It is idempotent.
func (h Hooks) commit(tx *barn.Tx, m barn.Meta, p Manifest) (none, error) {
	const op = "commit run"
	tx.Audit(map[string]string{"run": p.Run})
	spec, st, err := h.tables.Run(tx, op, p.Run)
	if err != nil {
		return none{}, err
	}
	if st.Phase == model.RunSucceeded || st.Phase == model.RunPublishing {
		return none{}, nil
	}
	if st.Phase != model.RunCommitting {
		return none{}, errs.E(errs.Conflict, op, "run %s is %s", p.Run, st.Phase)
	}
	want, err := BuildManifest(h.tables, tx, p.Run, &st)
	if err != nil {
		return none{}, err
	}
	if !slices.Equal(want.Epochs, p.Epochs) || !slices.Equal(want.Parts, p.Parts) {
		return none{}, errs.E(errs.Conflict, op, "the manifest belongs to a different attempt")
	}
	if st.Stream != nil {
		return none{}, h.finishStream(tx, m, spec, st, p.Lineage)
	}
	if err := h.advancePositions(tx, spec, &st, p.Parts); err != nil {
		return none{}, err
	}
	if err := recordRowCounts(tx, spec, p.Quality); err != nil {
		return none{}, err
	}
	for _, w := range p.Tables {
		if err := w.Commit(tx, m, spec, p.Parts); err != nil {
			return none{}, err
		}
	}
	for _, s := range spec.Sinks {
		out := model.Output{Block: s.Block, URI: s.URI}
		for _, part := range p.Parts {
			if part.Block == s.Block {
				out.Parts = append(out.Parts, part)
			}
		}
		st.Outputs = append(st.Outputs, out)
	}
	if a := h.attemptsOf(tx, m.Time, p.Run, st); a.releaseHolds() {
		if err := a.restorePartRefs(); err != nil {
			return none{}, err
		}
	}
	st.Committed, st.Quality = st.Stamp(m.Time), p.Quality
	if err := h.startPublishing(tx, spec, &st); err != nil {
		return none{}, err
	}
	if st.Phase != model.RunPublishing {
		st.Phase, st.Ended = model.RunSucceeded, m.Time
		tx.Delete(model.LivePrefix + p.Run)
		if err := h.attemptsOf(tx, m.Time, p.Run, st).traceRun(); err != nil {
			return none{}, err
		}
	}
	tx.Audit(map[string]string{"parts": fmt.Sprint(len(p.Parts))})
	if h.Stored != nil {
		if err := h.Stored(tx, m, spec, st.Outputs); err != nil {
			return none{}, err
		}
	}
	if h.Committed != nil && len(p.Lineage) > 0 {
		if err := h.Committed(tx, m, p.Lineage); err != nil {
			return none{}, err
		}
	}
	if err := h.notifyDependents(tx, m.Time, p.Run, &st); err != nil {
		return none{}, err
	}
	return none{}, barn.Put(tx, model.StatePrefix+p.Run, st)
}

// finishStream marks a streaming run as succeeded, after its checkpoints have committed and published all rows.
func (h Hooks) finishStream(tx *barn.Tx, m barn.Meta, spec *model.Spec, st model.State, lineage json.RawMessage) error {
	a := h.attemptsOf(tx, m.Time, spec.ID, st)
	a.st.Phase, a.st.Ended, a.st.Committed = model.RunSucceeded, m.Time, st.Stamp(m.Time)
	for _, block := range spec.Stream.Stored {
		outputOf(spec, &a.st, block)
	}
	if h.Committed != nil && len(lineage) > 0 {
		if err := h.replaceLineage(tx, m, spec.ID, lineage); err != nil {
			return err
		}
	}
	return cmp.Or(a.traceRun(), a.save())
}

// startPublishing starts publishing the outputs that connectors write, if there are any. It queues a new attempt of
// each publisher slice, which receives the committed parts as input. The commit cannot be undone from this point.
func (h Hooks) startPublishing(tx *barn.Tx, spec *model.Spec, st *model.State) error {
	for i := range spec.Slices {
		sl := &spec.Slices[i]
		if sl.Publish == "" {
			continue
		}
		r := &st.Regions[sl.Region]
		r.Epoch, r.Phase, r.Retries, r.LastReason = st.EpochAfter(r.Epoch), model.RegionPending, 0, ""
		st.Phase, r.Queued = model.RunPublishing, st.Committed
		s, _, err := h.tables.Slice(tx, spec.ID, sl.Name)
		if err != nil {
			return err
		}
		if err := barn.Put(tx, model.SliceKey(spec.ID, sl.Name), s.NextAttempt(r.Epoch)); err != nil {
			return err
		}
	}
	return nil
}

// BuildManifest builds the manifest of a run in the committing phase. Parts are ordered by slice name, and within a
// slice in the order in which they were reported.
func BuildManifest(d *model.Cache, r barn.Reader, run string, st *model.State) (Manifest, error) {
	m := Manifest{Run: run}
	for _, reg := range st.Regions {
		m.Epochs = append(m.Epochs, reg.Epoch)
	}
	all, err := d.AllSlices(r, run)
	for _, s := range all {
		m.Parts = append(m.Parts, s.Parts...)
	}
	// A host has the parts of all members of its process, whose names need not be adjacent.
	slices.SortStableFunc(m.Parts, func(a, b model.Part) int { return cmp.Compare(a.Slice, b.Slice) })
	return m, err
}
