package lifecycle

import (
	"fmt"
	"slices"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// Deletion is the payload of CmdDelete.
type Deletion struct {
	Runs []string `json:"runs"`
	// ByRetention is set when retention requests the deletion. Missing and unfinished runs are then skipped, and lineage is
	// kept, because it has its own retention period.
	ByRetention bool `json:"old,omitempty"`
	// FreeSpace removes the runs' blobs without the grace period.
	FreeSpace bool `json:"free_space,omitempty"`
}

// Deleted is the result of CmdDelete.
type Deleted struct {
	Runs int `json:"runs"`
}

// deleteRuns removes finished runs and all of their records. Their bundles, inputs and outputs are garbage-collected
// once no other run references them.
func (h Hooks) deleteRuns(tx *barn.Tx, m barn.Meta, p Deletion) (Deleted, error) {
	const op = "delete run"
	if len(p.Runs) == 1 {
		tx.Audit(map[string]string{"run": p.Runs[0]})
	} else {
		tx.Audit(map[string]string{"runs": fmt.Sprint(len(p.Runs))})
	}
	var out Deleted
	for _, id := range p.Runs {
		spec, st, err := model.ReadRun(tx, op, id)
		switch {
		case p.ByRetention && (errs.KindOf(err) == errs.NotFound || err == nil && !st.Final()):
			continue
		case err != nil:
			return out, err
		case !st.Final():
			return out, errs.E(errs.Conflict, op, "run %s is %s", id, st.Phase).WithField("id").WithHint("stop it first with `runink stop %s`", id)
		}
		all, err := model.SliceStates(tx, id, -1)
		if err != nil {
			return out, err
		}
		if alive := slices.ContainsFunc(all, func(s model.NamedSlice) bool { _, ok := tx.Get(model.PlacedKey(s.Node, id, s.Name)); return ok }); alive {
			if p.ByRetention {
				continue
			}
			return out, errs.E(errs.Conflict, op, "slices of run %s are still stopping", id).WithField("id").WithHint("try again in a moment")
		}
		if err := keepBundleOfDeleted(tx, m.Time, &spec); err != nil {
			return out, err
		}
		if p.FreeSpace && tx.Has(feature.PromptDeletion) {
			if err := artifacts.Release(tx, blobsOf(&spec, &st, all), id); err != nil {
				return out, err
			}
		}
		deleteRun(tx, &spec, &st, all)
		if err := deleteLogs(tx, id); err != nil {
			return out, err
		}
		if !p.ByRetention && h.Forget != nil {
			if err := h.Forget(tx, id); err != nil {
				return out, err
			}
		}
		out.Runs++
	}
	return out, nil
}

func blobsOf(spec *model.Spec, st *model.State, all []model.NamedSlice) []string {
	digests := spec.InputBlobs()
	for _, o := range st.Outputs {
		for _, part := range o.Parts {
			digests = append(digests, part.Digest)
		}
	}
	for _, s := range all {
		for _, part := range s.Parts {
			digests = append(digests, part.Digest)
		}
	}
	return digests
}

func deleteRun(tx *barn.Tx, spec *model.Spec, st *model.State, all []model.NamedSlice) {
	for _, s := range all {
		tx.Delete(model.SliceKey(spec.ID, s.Name))
	}
	for _, d := range blobsOf(spec, st, all) {
		artifacts.Unref(tx, d, spec.ID)
	}
	tx.Delete(model.NewestKey(spec))
	tx.Delete(model.StatePrefix + spec.ID)
	tx.Delete(model.SpecPrefix + spec.ID)
}

// LineageDeletion is the payload of CmdForget. It lists the runs whose lineage has expired.
type LineageDeletion struct {
	Runs []string `json:"runs"`
}

func (h Hooks) deleteLineage(tx *barn.Tx, _ barn.Meta, p LineageDeletion) (none, error) {
	tx.Audit(map[string]string{"runs": fmt.Sprint(len(p.Runs))})
	for _, id := range p.Runs {
		if err := h.Forget(tx, id); err != nil {
			return none{}, err
		}
	}
	return none{}, nil
}
