package lifecycle

import (
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/slicesx"
)

// The manifest of a sink that keeps a copy lasts only as long as it can be committed. Its file names come from the rows,
// and `runink forget` does not rewrite it. Without the manifest, the publisher receives the copy.

// dropManifests removes the manifests of all sinks that keep a copy.
func (a *runAttempts) dropManifests() error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	for _, sink := range spec.Sinks {
		if err := a.dropManifest(spec, sink.Block); err != nil {
			return err
		}
	}
	return nil
}

// publishFromCopy is called when a publisher has failed in a way that would recur. A lifecycle rule may have aborted the
// uploads of a long run, for example.
func (a *runAttempts) publishFromCopy(publisher string) error {
	spec, err := a.tables.Spec(a.tx, a.run)
	if err != nil {
		return err
	}
	return a.dropManifest(spec, spec.Slice(publisher).Publish)
}

func (a *runAttempts) dropManifest(spec *model.Spec, sink string) error {
	manifest, err := a.tables.Manifest(a.tx, spec, sink)
	if err != nil || manifest.Digest == "" {
		return err
	}
	s, _, err := a.tables.Slice(a.tx, a.run, manifest.Slice)
	if err != nil {
		return err
	}
	s.Parts = slicesx.Without(s.Parts, func(p model.Part) bool { return p == manifest })
	if err := barn.Put(a.tx, model.SliceKey(a.run, manifest.Slice), s); err != nil {
		return err
	}
	artifacts.Unref(a.tx, manifest.Digest, a.run)
	return a.restorePartRefs()
}
