package lifecycle

import (
	"slices"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// ReplacePart finds every part of an output whose digest is oldDigest, and copies the digest, row count and size of
// replacement into it. The run must be finished or streaming, and the new blob must be registered. The run drops its
// reference to the old blob unless it also uses the blob elsewhere.
//
// Errors: NotFound if the run, the part or the new blob does not exist; Conflict if a batch run has not finished.
func (c Control) ReplacePart(tx *barn.Tx, run, block, oldDigest string, replacement model.Part) error {
	const op = "replace part"
	spec, st, err := model.ReadRun(tx, op, run)
	if err != nil {
		return err
	}
	if !st.Final() && st.Stream == nil {
		return errs.E(errs.Conflict, op, "run %s is %s", run, st.Phase).WithHint("wait for the run to finish, or stop it")
	}
	if !st.HasOutput(block, oldDigest) {
		return errs.E(errs.NotFound, op, "output %s of run %s has no part %s", block, run, oldDigest)
	}
	if _, ok, err := artifacts.Lookup(tx, replacement.Digest); err != nil {
		return err
	} else if !ok {
		return errs.E(errs.NotFound, op, "%s is not stored", replacement.Digest)
	}
	all, err := model.SliceStates(tx, run, -1)
	if err != nil {
		return err
	}
	needed := oldDigest == spec.BundleDigest || slices.ContainsFunc(spec.Uploads(), func(in model.Input) bool { return in.Digest == oldDigest })
	replace := func(parts []model.Part) (changed bool) {
		for i := range parts {
			if p := &parts[i]; p.Block == block && p.Digest == oldDigest {
				p.Digest, p.Rows, p.Bytes, changed = replacement.Digest, replacement.Rows, replacement.Bytes, true
			}
			needed = needed || parts[i].Digest == oldDigest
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
		if err := barn.Put(tx, model.SliceKey(run, s.Name), s.SliceState); err != nil {
			return err
		}
	}
	if !needed {
		artifacts.Unref(tx, oldDigest, run)
	}
	artifacts.Ref(tx, replacement.Digest, run)
	if !st.Final() {
		if err := artifacts.MakeTemporary(tx, replacement.Digest); err != nil {
			return err
		}
	}
	return barn.Put(tx, model.StatePrefix+run, st)
}
