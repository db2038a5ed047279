package lifecycle

import (
	"strings"

	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

func positionKey(s *model.Spec, source string) string {
	return model.PositionPrefix + s.Herd + "/" + s.Name + "/" + source
}

// PositionOwner is who refers to the list of a position, as runs do to theirs.
func PositionOwner(key string) string { return "position" + strings.ReplaceAll(key, "/", "~") }

// resume notes what earlier runs have read when the slice gets its place that lists the rest.
func (h Hooks) resume(tx *barn.Tx, spec *model.Spec, st *model.State, sl *model.SliceSpec) error {
	if !sl.Resume {
		return nil
	}
	at, _, err := model.Get[model.Position](tx, positionKey(spec, sl.List))
	if err != nil {
		return err
	}
	if st.Last == nil {
		st.Last = map[string]model.Position{}
	}
	st.Last[sl.List] = at
	return nil
}

// FieldPosition marks the error of a run that read what another one has committed meanwhile.
const FieldPosition = "position"

// advance moves the positions of a run's sources behind what it has read.
func (h Hooks) advance(tx *barn.Tx, spec *model.Spec, st *model.State, parts []model.Part) error {
	for i := range spec.Slices {
		sl := &spec.Slices[i]
		if !sl.Resume {
			continue
		}
		key := positionKey(spec, sl.List)
		now, _, err := model.Get[model.Position](tx, key)
		if err != nil {
			return err
		}
		if now != st.Last[sl.List] {
			return errs.E(errs.Invalid, "commit run", "run %s has read the same of source %s, and ended first", now.Run, sl.List).
				WithField(FieldPosition).WithHint("run it again: it goes on from there")
		}
		for _, p := range parts {
			if p.Block != sl.List || p.Slice != sl.Name {
				continue
			}
			if now.Digest != "" {
				artifacts.Unref(tx, now.Digest, PositionOwner(key))
			}
			next := model.Position{Digest: p.Digest, Size: p.Bytes, Run: spec.ID}
			artifacts.Ref(tx, p.Digest, PositionOwner(key))
			if err := model.Put(tx, key, next); err != nil {
				return err
			}
		}
	}
	return nil
}
