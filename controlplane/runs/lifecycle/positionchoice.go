package lifecycle

import (
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// selectPosition gives a source one position for each table that its parameters select. A position that was saved
// without a suffix stays with its table.
func selectPosition(r barn.Reader, s *model.Spec, p *plan.Plan, source string) error {
	table, key := s.Identity.Tables[source].Name, positionsOf(s)+source
	suffix := fmt.Sprintf("/%.8x", sha256.Sum256([]byte(table)))
	if _, exists := r.Get(key + suffix); !exists {
		if table == "" || !strings.Contains(s.Identity.Sources[source], "${") {
			return nil
		}
		if saved, err := tableOfPosition(r, s, p, source); err != nil || saved == table {
			return err
		}
	}
	if s.PositionSuffixes == nil {
		s.PositionSuffixes = map[string]string{}
	}
	s.PositionSuffixes[source] = suffix
	return nil
}

// tableOfPosition returns the table of a source's position without a suffix, or "" if there is no such position.
func tableOfPosition(r barn.Reader, s *model.Spec, p *plan.Plan, source string) (string, error) {
	key := positionsOf(s) + source
	position, found, err := barn.Get[model.Position](r, key)
	if err != nil || !found {
		return "", err
	}
	if saved, found, err := barn.Get[plan.Identity](r, model.IdentityPrefix+key); err != nil || found {
		return saved.Tables[source].Name, err
	}
	// Release 0.4 recorded no identity, but the run that saved the position has its parameters until it is deleted.
	writer, _, err := barn.Get[model.Spec](r, model.SpecPrefix+position.Run)
	params := map[string]string{}
	maps.Copy(params, s.Params)
	maps.Copy(params, writer.Params)
	return p.RunIdentity(params, "").Tables[source].Name, err
}

// checkSelectors refuses a position that was saved for the rows of another value of a parameter.
func checkSelectors(r barn.Reader, s *model.Spec, p *plan.Plan, position savedState) error {
	saved, found, err := barn.Get[plan.Identity](r, model.IdentityPrefix+position.key)
	if err != nil || !found || s.Reread {
		return err
	}
	if name := p.ChangedSelector(&saved, s.Params); name != "" {
		return errs.E(errs.Conflict, "resume", "%s was saved for another value of the parameter %s, so it would skip rows", position.description, name).
			WithHint("read all values in one run, give each value a pipeline with its own @name, or use --reread")
	}
	return nil
}

// checkTargets refuses to replace the rows of the run that saved a position, because the new run does not read them again.
func checkTargets(r barn.Reader, s *model.Spec, p *plan.Plan, state savedState) error {
	position, found, err := barn.Get[model.Position](r, state.key)
	if err != nil || !found || s.Reread {
		return err
	}
	last, found, err := barn.Get[model.Spec](r, model.SpecPrefix+position.Run)
	if err != nil || !found {
		return err
	}
	differs := func(param string) bool { return last.Params[param] != s.Params[param] }
	for _, b := range p.SinksBehind(state.source) {
		isArtifact := b.Connector == nil && b.ManagedTable() == ""
		if params := b.TargetParams(); b.Replaces() && !isArtifact && len(params) > 0 && !slices.ContainsFunc(params, differs) {
			return errs.E(errs.Conflict, "resume", "sink %s would replace the rows of run %s with only the new rows of source %s", b.Name, position.Run, state.source).
				WithHint("give the parameter %s another value, or name the target with ${scheduled}", params[0])
		}
	}
	return nil
}

// warnOfRepeatedRows warns if a source has no position, although earlier runs may have read its rows under another key.
func (state savedState) warnOfRepeatedRows(r barn.Reader, s *model.Spec, id *plan.Identity) (warnings []string, err error) {
	if _, exists := r.Get(state.key); exists || state.source == "" || s.Reread {
		return nil, nil
	}
	r.Range(positionsOf(s), func(key string, _ barn.Value) bool {
		var saved *plan.Identity
		if saved, _, err = barn.Get[*plan.Identity](r, model.IdentityPrefix+key); err != nil {
			return false
		}
		other, _, _ := strings.Cut(strings.TrimPrefix(key, positionsOf(s)), "/")
		switch table := id.Tables[state.source]; {
		case other == state.source && table.Cursor != "":
			warnings = append(warnings, fmt.Sprintf("source %s has no read position in %s yet, so it reads all rows; if earlier runs read the same rows from another database, use mode=upsert to avoid duplicates", other, table.Name))
		case id.Sources[other] == "" && (saved == nil || saved.Sources[other] == id.Sources[state.source]):
			warnings = append(warnings, fmt.Sprintf("source %s has no read position, so it reads all rows, and sinks may receive them twice; if it is the former source %s, stop the run and write name=%q", state.source, other, other))
		}
		return warnings == nil
	})
	return warnings, err
}
