package lifecycle

import (
	"slices"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// ReplacePart gives every part of an output that has the digest old the digest, rows and bytes of with. The run must be
// over or endless, and the new content registered. The run stops referring to the old content, unless it has it elsewhere too.
//
// Errors: NotFound if there is no such run, part or new content; Conflict if the run is not over.
func (c Control) ReplacePart(tx *barn.Tx, run, block, old string, with model.Part) error {
	const op = "replace part"
	spec, st, err := model.ReadRun(tx, op, run)
	if err != nil {
		return err
	}
	if !st.Final() && st.Stream == nil {
		return errs.E(errs.Conflict, op, "run %s is %s", run, st.Phase).WithHint("wait for its end, or stop it")
	}
	if !st.HasOutput(block, old) {
		return errs.E(errs.NotFound, op, "output %s of run %s has no part %s", block, run, old)
	}
	if _, ok, err := artifacts.Lookup(tx, with.Digest); err != nil {
		return err
	} else if !ok {
		return errs.E(errs.NotFound, op, "%s is not stored", with.Digest)
	}
	all, err := model.SliceStates(tx, run, -1)
	if err != nil {
		return err
	}
	needed := old == spec.BundleDigest || slices.ContainsFunc(spec.Inputs, func(in model.Input) bool { return in.Digest == old })
	replace := func(parts []model.Part) (changed bool) {
		for i := range parts {
			if p := &parts[i]; p.Block == block && p.Digest == old {
				p.Digest, p.Rows, p.Bytes, changed = with.Digest, with.Rows, with.Bytes, true
			}
			needed = needed || parts[i].Digest == old
		}
		return changed
	}
	for _, o := range st.Outputs {
		replace(o.Parts)
	}
	for _, s := range all {
		if !replace(s.Parts) {
			continue
		}
		if err := model.Put(tx, model.SliceKey(run, s.Name), s.SliceState); err != nil {
			return err
		}
	}
	if !needed {
		artifacts.Unref(tx, old, run)
	}
	if artifacts.Ref(tx, with.Digest, run); !st.Final() {
		if err := artifacts.MakePassing(tx, with.Digest); err != nil {
			return err
		}
	}
	return model.Put(tx, model.StatePrefix+run, st)
}
