package forgetting

import (
	"cmp"
	"maps"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

const cmdStripRun = "forgetting.strip_run"

// stripping is the payload of cmdStripRun. It says what to take from a run.
type stripping struct {
	Run    string            `json:"run"`
	Input  string            `json:"input,omitempty"`  // a blob that the run no longer references
	Bundle string            `json:"bundle,omitempty"` // the replacement
	Params map[string]string `json:"params,omitempty"` // the changed values
	Files  map[string]string `json:"files,omitempty"`  // by source, the changed names of uploaded files
	Log    *attempt          `json:"log,omitempty"`
}

func stripRun(tx *barn.Tx, p stripping) error {
	tx.Audit(map[string]string{"run": p.Run})
	spec, st, err := model.ReadRun(tx, op, p.Run)
	if err != nil {
		return err
	}
	if p.Log != nil {
		return lifecycle.EraseLog(tx, p.Run, p.Log.Slice, p.Log.Epoch)
	}
	if !st.Final() {
		return errs.E(errs.Conflict, op, "run %s is %s", p.Run, st.Phase)
	}
	if p.Input != "" { // The record stays, because the catalog's marks follow its name and its digest.
		return release(tx, p.Input, p.Run)
	}
	maps.Copy(spec.Params, p.Params)
	for i, in := range spec.Inputs {
		spec.Inputs[i].File = cmp.Or(p.Files[in.Block], in.File)
	}
	if p.Bundle != "" {
		if err := replaceBundle(tx, &spec, p.Bundle); err != nil {
			return err
		}
	}
	return barn.Put(tx, model.SpecPrefix+p.Run, spec)
}

func replaceBundle(tx *barn.Tx, spec *model.Spec, with string) error {
	if _, isStored, err := artifacts.Lookup(tx, with); err != nil || !isStored {
		return cmp.Or(err, error(errs.E(errs.NotFound, op, "%s is not stored", with)))
	}
	old := spec.BundleDigest
	err := release(tx, old, spec.ID)
	if spec.Stream != nil && spec.Stream.UnmarkedBundle != "" {
		err = cmp.Or(err, release(tx, spec.Stream.UnmarkedBundle, spec.ID))
		spec.Stream.UnmarkedBundle = ""
	}
	spec.BundleDigest = with
	artifacts.Ref(tx, with, spec.ID)
	return cmp.Or(err, recordReplacement(tx, replacement{Name: metastore.Name{Herd: spec.Herd}, Run: spec.ID, Old: old, With: metastore.File{Digest: with}}))
}

func release(tx *barn.Tx, digest, run string) error {
	artifacts.Unref(tx, digest, run)
	return artifacts.Erase(tx, digest)
}
