package lifecycle

import (
	"strings"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

func positionKey(s *model.Spec, source string) string {
	return positionsOf(s) + source + s.PositionSuffixes[source]
}

func positionsOf(s *model.Spec) string { return model.PositionPrefix + s.Herd + "/" + s.Name + "/" }

// PositionOwner returns the owner name for a position's reference to its listing blob. The reference protects the
// blob from garbage collection, like a run's references to its blobs.
func PositionOwner(key string) string { return "position" + strings.ReplaceAll(key, "/", "~") }

// recordStartPosition saves a source's current position, which describes the data that earlier runs have read, in
// the run's state. It is called when the source's lister slice is placed. That slice then lists only the unread
// data.
func (h Hooks) recordStartPosition(tx *barn.Tx, spec *model.Spec, st *model.State, sl *model.SliceSpec) error {
	if !sl.Resume {
		return nil
	}
	position, _, err := barn.Get[model.Position](tx, positionKey(spec, sl.List))
	if err != nil {
		return err
	}
	mapsx.Set(&st.StartPositions, sl.List, position)
	return nil
}

// FieldPosition is the Field of the error that a commit returns if another run has read the same data and committed
// first.
const FieldPosition = "position"

// advancePositions moves the position of each incremental source past the data that the run has read.
func (h Hooks) advancePositions(tx *barn.Tx, spec *model.Spec, st *model.State, parts []model.Part) error {
	for i := range spec.Slices {
		sl := &spec.Slices[i]
		if !sl.Resume {
			continue
		}
		if err := positionState(spec, sl.List).claim(tx, spec); err != nil {
			return err
		}
		key := positionKey(spec, sl.List)
		current, _, err := barn.Get[model.Position](tx, key)
		if err != nil {
			return err
		}
		if current != st.StartPositions[sl.List] {
			return errs.E(errs.Invalid, "commit run", "run %s read the same data from source %s and finished first", current.Run, sl.List).
				WithField(FieldPosition).WithHint("run the pipeline again to continue from where that run stopped")
		}
		for _, p := range parts {
			if p.Block != sl.List || p.Slice != sl.Name {
				continue
			}
			if current.Digest != "" {
				artifacts.Unref(tx, current.Digest, PositionOwner(key))
			}
			next := model.Position{Digest: p.Digest, Size: p.Bytes, Run: spec.ID}
			artifacts.Ref(tx, p.Digest, PositionOwner(key))
			if err := barn.Put(tx, key, next); err != nil {
				return err
			}
		}
	}
	return nil
}
