package lifecycle

import (
	"cmp"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
)

// A pipeline's state is stored under its name, which another pipeline may have too. Each record therefore has the identity
// of the run that wrote it. A run is checked at submission, and again when it writes the record, because the other
// pipeline may have written it in between.

// savedState is a record that a pipeline keeps between runs.
type savedState struct {
	key, description string
	source           string // set for a read position
}

func positionState(s *model.Spec, source string) savedState {
	return savedState{positionKey(s, source), "the read position in source " + source, source}
}

func rowCountState(s *model.Spec) savedState {
	return savedState{key: historyKey(s), description: "the row count history"}
}

func streamState(s *model.Spec) savedState {
	return savedState{key: model.StreamKey(model.StreamPrefix, s.Herd, s.Name), description: "the checkpoint"}
}

func savedStates(s *model.Spec, p *plan.Plan) (all []savedState) {
	if s.Stream != nil {
		return []savedState{streamState(s)}
	}
	for _, sl := range s.Slices {
		if sl.Resume {
			all = append(all, positionState(s, sl.List))
		}
	}
	isChange := func(q plan.Quality) bool { return q.Metric == plan.MetricChange }
	if slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return slices.ContainsFunc(b.Quality, isChange) }) {
		all = append(all, rowCountState(s))
	}
	return all
}

// AdmitIdentity checks that a run that is about to be proposed may use its pipeline's state, and sets s.Identity and
// s.PositionSuffixes.
func AdmitIdentity(v barn.View, s *model.Spec, p *plan.Plan) (warnings []string, err error) {
	states := savedStates(s, p)
	if len(states) == 0 {
		return nil, nil
	}
	id := p.RunIdentity(s.Params, "")
	s.Identity = id
	for _, state := range states {
		if state.source != "" {
			if err := selectPosition(v, s, p, state.source); err != nil {
				return nil, err
			}
			state = positionState(s, state.source)
			if err := cmp.Or(checkSelectors(v, s, p, state), checkTargets(v, s, p, state)); err != nil {
				return nil, err
			}
		}
		adopted, checkErr := state.check(v, s, id)
		repeated, err := state.warnOfRepeatedRows(v, s, id)
		if err := cmp.Or(checkErr, err); err != nil {
			return nil, err
		}
		warnings = slices.Concat(warnings, adopted, repeated)
	}
	return warnings, nil
}

// check compares id with the identity of the record. id is nil for a run that predates feature.StateIdentity.
func (state savedState) check(r barn.Reader, s *model.Spec, id *plan.Identity) (warnings []string, err error) {
	if _, exists := r.Get(state.key); !exists || id == nil {
		return nil, nil
	}
	a := plan.Adoption{State: state.description, Pipeline: s.Name, Source: state.source, SkipsRows: state.source != "" || s.Stream != nil, Forced: s.Reread}
	if s.Stream != nil {
		stream, _, err := barn.Get[model.Stream](r, state.key)
		if err != nil || stream.N == 0 && !stream.Live {
			return nil, err
		}
		a.Forced, a.Dropped = s.Reread || s.Stream.Rollback, s.Stream.Dropped
	}
	if a.Saved, _, err = barn.Get[*plan.Identity](r, model.IdentityPrefix+state.key); err != nil {
		return nil, err
	}
	return checkpoint.AdoptState(id, a)
}

// record stores the identity of the run that writes the record.
func (state savedState) record(tx *barn.Tx, s *model.Spec) error {
	if s.Identity == nil {
		return nil
	}
	return barn.Put(tx, model.IdentityPrefix+state.key, s.Identity)
}

// claim is check followed by record.
func (state savedState) claim(tx *barn.Tx, s *model.Spec) error {
	if _, err := state.check(tx, s, s.Identity); err != nil {
		return err
	}
	return state.record(tx, s)
}

// deleteState deletes a record together with its identity.
func deleteState(tx *barn.Tx, key string) {
	tx.Delete(key)
	if _, ok := tx.Get(model.IdentityPrefix + key); ok {
		tx.Delete(model.IdentityPrefix + key)
	}
}
