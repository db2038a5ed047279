package operator

import (
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/sdk"
)

// Bind creates the operator for a block. It returns an errs.Invalid error if the plan is malformed.
type Bind func(*Setup) (Operator, error)

// Setup holds what an operator is created from: its block in the plan and the context of the run.
type Setup struct {
	Plan  *plan.Plan
	Block *plan.Block
	// NeedsOriginal is true if a dead letter may need the original content of the first input's records.
	NeedsOriginal bool

	// Note shows the user a remark about a block's rows. It is nil if notes are not collected.
	Note func(block, text string)

	Env    Env
	Ctx    *sdk.Context
	Host   *Host
	Models llm.Models // nil in a binary without language model support
	Pause  llm.Pause  // nil in a batch run
	// ModelRequests is llm.Task.Requests.
	ModelRequests int
}

// Env gives steps access to the run's parameters and PII masking.
type Env interface {
	// Param returns a parameter's value: a string, int64, float64, bool, time.Duration or time.Time.
	Param(name string) any
	// Expand replaces each ${name} in s with the parameter's value.
	Expand(s string) (string, error)
	// Masked returns the masked form of a value from a PII column.
	Masked(method, value string) string
}

// In returns the fields of an input.
func (s *Setup) In(input int) []plan.Field { return s.Plan.Schemas[s.Block.In[input]].Fields }

// Out returns the fields of the output.
func (s *Setup) Out() []plan.Field { return s.Plan.Schemas[s.Block.Out].Fields }

// Parse parses an expression over fields. label identifies the expression in error messages.
func (s *Setup) Parse(label, src string, fields []plan.Field) (*expr.Node, error) {
	n, err := expr.Parse(src, fields, s.Plan.Params)
	if err != nil {
		return nil, errs.E(errs.Invalid, "read "+label, "%w", err)
	}
	return n, nil
}

// Value is like Parse, but applies the pipeline's null semantics.
func (s *Setup) Value(label, src string, fields []plan.Field) (*expr.Node, error) {
	n, err := s.Parse(label, src, fields)
	if err == nil && s.Plan.UsesSQLNulls(s.Block) {
		n = expr.PropagateNulls(n)
	}
	return n, err
}

// Condition is like Value, for an expression that must be boolean.
func (s *Setup) Condition(label, src string, fields []plan.Field) (*expr.Node, error) {
	n, err := s.Parse(label, src, fields)
	if err == nil && n.Kind != expr.Bool {
		err = errs.E(errs.Invalid, "read "+label, "%q is not a boolean expression", src)
	}
	if err == nil && s.Plan.UsesSQLNulls(s.Block) {
		n = expr.NullAsFalse(n)
	}
	return n, err
}

// Compiler returns a compiler for expressions over fields.
func (s *Setup) Compiler(fields []plan.Field) *eval.Compiler {
	return &eval.Compiler{Fields: fields, Param: func(name string) any { return s.Env.Param(name) }}
}

// Columns returns the index in fields of each name.
func Columns(fields []plan.Field, names ...string) ([]int, error) {
	indexes := make([]int, len(names))
	for i, name := range names {
		indexes[i] = plan.FieldIndex(fields, name)
		if indexes[i] < 0 {
			return nil, errs.E(errs.Invalid, "read columns", "field %q not found", name)
		}
	}
	return indexes, nil
}

// AllColumns returns a column set that contains all fields.
func AllColumns(fields []plan.Field) []bool { return slices.Repeat([]bool{true}, len(fields)) }

// WithColumns returns a copy of a column set with the given columns added.
func WithColumns(set []bool, columns ...int) []bool {
	set = slices.Clone(set)
	for _, i := range columns {
		set[i] = true
	}
	return set
}

// MarkReads adds the columns that expression n reads to set.
func MarkReads(set []bool, fields []plan.Field, n *expr.Node) {
	for _, name := range n.Fields() {
		set[plan.FieldIndex(fields, name)] = true
	}
}

// Conjuncts splits a condition at its `and` operators, and returns the parts in the order in which they are evaluated.
func Conjuncts(n *expr.Node) []*expr.Node {
	if n.Op != expr.OpAnd {
		return []*expr.Node{n}
	}
	return append(Conjuncts(n.Args[0]), Conjuncts(n.Args[1])...)
}
