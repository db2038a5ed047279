package stepplan

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/logical"
)

// Step is a step that the compiler or its operator has checked.
type Step struct {
	*plan.Block
	Number int // the position of its expressions
	Params []plan.Param
	Fields []plan.Field // of its output
	// Pinned keeps the conditions of a filter in their place, because it rejects rows or its rows are measured.
	Pinned bool
	// Copied returns the input field that a result of derive copies.
	Copied func(result string) (field string, ok bool)
	// Condition may hold the condition of a filter, which saves parsing it again.
	Condition *expr.Node
}

// Bind returns the output of the step. right is the zero value unless the step has a second input.
func (s *Step) Bind(in, right Stream) Stream {
	if s.RunsUserCode() || s.UsesLLM() {
		return opaque(s.Fields, newColumns(s.Fields), in, right)
	}
	changed := map[string]*logical.Column{}
	for _, e := range slices.Concat(s.Step.Exprs, s.Step.Formulas) {
		changed[e.Name] = s.copiedColumn(e, in, right)
	}
	r := s.relation(in, right, changed)
	if r == nil {
		return opaque(s.Fields, in.project(s.Fields, changed).Columns, in, right)
	}
	in.Rel = r
	return in.project(s.Fields, changed)
}

func opaque(fields []plan.Field, columns []*logical.Column, in, right Stream) Stream {
	r := &logical.Opaque{Inputs: []logical.Relation{in.Rel}, Columns: columns}
	if right.Rel != nil {
		r.Inputs = append(r.Inputs, right.Rel)
	}
	return Stream{r, fields, columns}
}

// copiedColumn returns the input column that a result copies, or nil.
func (s *Step) copiedColumn(e plan.Named, in, right Stream) *logical.Column {
	switch s.Step.Kind {
	case plan.StepJoin:
		return right.Column(e.Expr)
	case plan.StepRename:
		return in.Column(e.Expr)
	case plan.StepDerive:
		if field, ok := s.Copied(e.Name); ok {
			return in.Column(field)
		}
	}
	return nil
}

// relation returns the step's rows, or nil if no node describes them. It adds the columns that the node defines to changed.
func (s *Step) relation(in, right Stream, changed map[string]*logical.Column) logical.Relation {
	step := s.Step
	if step.Timed != nil || step.Subtotals != nil || step.MaxRank > 0 {
		return nil
	}
	switch step.Kind {
	case plan.StepSelect, plan.StepRename, plan.StepDerive, plan.StepCast, plan.StepUnion:
		return in.Rel
	case plan.StepFilter:
		if s.Condition != nil {
			return s.filter(s.Condition, in)
		}
		return s.Where(step.Where, in).Rel
	case plan.StepJoin:
		return s.join(in, right, changed)
	case plan.StepExplode:
		name := step.Fields[0]
		changed[name] = newColumn(s.Fields[plan.FieldIndex(s.Fields, name)])
		return &logical.Explode{In: in.Rel, List: in.Column(name), Element: changed[name], Outer: step.Outer}
	case plan.StepSort:
		return &logical.Order{In: in.Rel, Keys: sortKeys(in, step.By)}
	case plan.StepLimit:
		return &logical.Order{In: in.Rel, Limit: max(step.N+step.Offset, 1)}
	case plan.StepAggregate, plan.StepDistinct:
		return s.groups(in, changed)
	case "window":
		return &logical.Window{In: in.Rel, Keys: in.columns(step.Key), Order: sortKeys(in, step.By), Calls: s.calls(changed)}
	}
	return nil
}

func sortKeys(in Stream, by []string) (keys []logical.SortKey) {
	for _, text := range by {
		name, descending := strings.CutPrefix(text, "-")
		keys = append(keys, logical.SortKey{Column: in.Column(name), Descending: descending})
	}
	return keys
}

// calls returns the step's results. A call with arguments has its whole text as its function.
func (s *Step) calls(changed map[string]*logical.Column) (calls []logical.Result) {
	for _, e := range s.Step.Exprs {
		changed[e.Name] = newColumn(plan.Field{Name: e.Name, Type: e.Type, Nullable: true})
		calls = append(calls, logical.Result{Column: changed[e.Name], Function: strings.TrimSuffix(e.Expr, "()")})
	}
	return calls
}

func (s *Step) groups(in Stream, changed map[string]*logical.Column) logical.Relation {
	a := &logical.Aggregate{In: in.Rel, Keys: in.columns(s.Step.Key), Calls: s.calls(changed)}
	if s.Step.Kind == plan.StepAggregate {
		return a
	}
	if len(a.Keys) == 0 {
		a.Keys = in.Columns
	}
	for _, c := range in.Columns {
		if !slices.Contains(a.Keys, c) {
			a.Calls = append(a.Calls, logical.Result{Column: c, Function: "first", Args: logical.Refs(s.Number, c)})
		}
	}
	return a
}

func (s *Step) join(left, right Stream, changed map[string]*logical.Column) logical.Relation {
	kind := logical.JoinKind(s.Step.JoinKind)
	var conditions []*logical.Expr
	for _, on := range s.Step.On {
		key := &logical.Expr{Op: logical.OpEqual, Type: types.Boolean, At: s.Number}
		key.SetArgs(logical.Refs(s.Number, left.Column(on.Left), right.Column(on.Right)))
		conditions = append(conditions, key)
		if kind == logical.RightJoin || kind == logical.FullJoin { // The field has the key of either side.
			changed[on.Left] = nil
		}
	}
	if s.Step.Where != "" {
		conditions = append(conditions, unknown(types.Boolean))
	}
	switch {
	case s.Step.AsOf:
		kind = logical.AsOfJoin
	case kind == "" || kind == "cross":
		kind = logical.InnerJoin
	case kind == logical.RightJoin:
		return logical.NewJoin(s.Number, logical.LeftJoin, right.Rel, left.Rel, conditions...)
	}
	return logical.NewJoin(s.Number, kind, left.Rel, right.Rel, conditions...)
}
