package runs

import (
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
)

// placedOn returns the names of a run's slices on a node.
func placedOn(r barn.Reader, node, run string) (placed []string, _ error) {
	prefix := model.PlacedKey(node, run, "")
	err := barn.Each(r, prefix, func(key string, p model.Placed) error {
		placed = append(append(placed, strings.TrimPrefix(key, prefix)), p.Members...)
		return nil
	})
	return placed, err
}

// NeedsBlob reports whether a node needs a blob in order to run its slices of the given run. The node needs the
// run's bundle and every blob that those slices read. The result is false if no slice of the run is placed on the
// node.
func (m *Manager) NeedsBlob(r barn.Reader, node, run, digest string) (bool, error) {
	placed, err := placedOn(r, node, run)
	if len(placed) == 0 || err != nil {
		return false, err
	}
	spec, err := m.tables.Spec(r, run)
	if err != nil {
		return false, err
	}
	if digest == spec.BundleDigest || spec.Stream != nil && artifacts.IsReferencedBy(r, digest, model.StreamOwner(model.StreamKey(model.StreamPrefix, spec.Herd, spec.Name))) {
		return true, nil
	}
	if slices.ContainsFunc(spec.Packages, func(in model.Input) bool { return in.Digest == digest }) { // They are code, like the bundle.
		return true, nil
	}
	for _, name := range placed {
		s := spec.Slice(name)
		if s == nil {
			continue
		}
		if readsTableFile(r, spec, s, digest) {
			return true, nil
		}
		if len(spec.AnnotationSources(s)) > 0 && artifacts.IsReferencedBy(r, digest, model.AnnotationSnapshotOwner(run)) {
			return true, nil
		}
		if s.Publish != "" {
			st, err := m.tables.State(r, run)
			if err != nil {
				return false, err
			}
			parts, _, err := m.partsToPublish(r, spec, &st, s.Publish)
			if err != nil || slices.ContainsFunc(parts, func(p model.Part) bool { return p.Digest == digest }) {
				return err == nil, err
			}
		}
		if s.Resume {
			st, err := m.tables.State(r, run)
			if err != nil {
				return false, err
			}
			if st.StartPositions[s.List].Digest == digest {
				return true, nil
			}
		}
		for _, b := range s.Listed {
			lister, _, err := m.tables.Slice(r, run, spec.Lister(b).Name)
			if err != nil {
				return false, err
			}
			if slices.ContainsFunc(lister.Parts, func(p model.Part) bool { return p.Digest == digest }) {
				return true, nil
			}
		}
		for _, in := range spec.Inputs {
			if in.Digest == digest && slices.Contains(s.Sources, in.Block) {
				return true, nil
			}
		}
	}
	return false, nil
}
