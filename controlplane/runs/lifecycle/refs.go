package lifecycle

import (
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// restorePartRefs adds the references to the remaining parts again. References are kept by digest, so dropping one
// part also drops the reference to any other part with the same content.
func (a *runAttempts) restorePartRefs() error {
	all, err := a.tables.AllSlices(a.tx, a.run)
	if err != nil {
		return err
	}
	for _, s := range all {
		for _, p := range s.Parts {
			artifacts.Ref(a.tx, p.Digest, a.run)
		}
	}
	for _, key := range heldKeys(a.tx, a.run) {
		artifacts.Ref(a.tx, digestOfHold(key), a.run)
	}
	return a.restoreInputRefs()
}

// dropPartRefs removes the references to parts that will never be committed.
func (a *runAttempts) dropPartRefs() error {
	all, err := a.tables.AllSlices(a.tx, a.run)
	if err != nil {
		return err
	}
	for _, s := range all {
		for _, p := range s.Parts {
			artifacts.Unref(a.tx, p.Digest, a.run)
		}
	}
	a.releaseHolds()
	for _, o := range a.st.Outputs {
		for _, p := range o.Parts {
			artifacts.Ref(a.tx, p.Digest, a.run)
		}
	}
	return a.restoreInputRefs()
}

// restoreInputRefs adds the references to the bundle and inputs again. References are kept by digest, so dropping a
// part also drops the reference to an input with the same content.
func (a *runAttempts) restoreInputRefs() error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	refInputs(a.tx, spec)
	return nil
}

func refInputs(tx *barn.Tx, s *model.Spec) {
	if s.Program != nil {
		return
	}
	for _, digest := range s.InputBlobs() {
		artifacts.Ref(tx, digest, s.ID)
	}
}
