package compile

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// checkOrder refuses the steps that would give other rows than in one slice, because a step with @parallel has changed
// the order of their stream. Rows that never end have no such order to keep, except within a key: see checkKeyOrder.
func (s *scenario) checkOrder() {
	into := s.edgesInto()
	mixedBy := map[string]*block{} // by block: the step that has changed the order of its output
	for _, b := range s.blocks {
		if b.Step == nil || b.Endless() {
			continue
		}
		var in, own *block
		for _, e := range into[b.Name] {
			if e.Input == 0 || b.Step.JoinKind != "semi" && b.Step.JoinKind != "anti" {
				in = worse(in, mixedBy[e.From])
			}
			switch e.Spread {
			case plan.SpreadEven:
				in = worse(in, b)
			case plan.SpreadKey: // the rows of one key stay in order
				own = b
			}
		}
		if what := picksByOrder(b.Step); in != nil && what != "" && (in.Step.SpreadBy == nil || len(b.Step.Key) == 0) {
			s.diags.Add(lang.CodePlacement, b.Pos, b.ast.Head.Width(), "%s depends on the order of the rows, and @parallel changes that order", what).
				Note("the @parallel is at %s", in.parallelAt.Pos).
				WithHint("sort the rows before this step, or remove that @parallel")
		}
		st := b.Step
		if sorts := st.Kind == plan.StepSort || st.Kind == stepTop || st.Kind == stepWindow && len(st.By) > 0; sorts || st.Kind == plan.StepAggregate && !b.keyed() {
			in = nil
		}
		mixedBy[b.Name] = worse(in, own)
	}
}

// worse returns the first of two steps that change the order, unless that one keeps the order of a key= and the other does not.
func worse(a, b *block) *block {
	if a != nil && a.Step.SpreadBy != nil {
		return cmp.Or(b, a)
	}
	return cmp.Or(a, b)
}

// edgesInto returns the edges by their reader, without those of further copies.
func (s *scenario) edgesInto() map[string][]plan.Edge {
	into := map[string][]plan.Edge{}
	for _, e := range s.edges {
		if !e.Repeats() {
			into[e.To] = append(into[e.To], e)
		}
	}
	return into
}

// picksByOrder names what makes the values of a step's rows depend on the order of its stream, or returns "".
func picksByOrder(st *plan.Step) string {
	calls := []string{"first", "last", "list"}
	switch {
	case st.Kind == plan.StepLimit, st.Kind == plan.StepSample:
		return string(st.Kind)
	case st.Kind == plan.StepDistinct && len(st.Key) > 0:
		return "the row that distinct keeps"
	case st.Kind == stepWindow && len(st.By) == 0 && st.N > 0:
		return "rows= without by="
	case st.Kind == stepWindow && len(st.By) == 0:
		calls = append(calls, "row_number", "lag", "lead")
	case st.Kind != plan.StepAggregate:
		return ""
	}
	for _, e := range st.Exprs {
		if name, _, _, _, _ := operator.Function(e.Expr); slices.Contains(calls, name) {
			return name + "()"
		}
	}
	return ""
}
