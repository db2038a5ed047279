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

// Bind makes the operator of a block. Its errors are Invalid for a plan that is wrong.
type Bind func(*Setup) (Operator, error)

// Setup is a step of a plan, and its run.
type Setup struct {
	Plan  *plan.Plan
	Block *plan.Block
	// Original says that a dead letter may need the content of the records of the first input.
	Original bool

	// Note tells the user something about the rows of a block; nil where nobody listens.
	Note func(block, text string)

	Env    Env
	Ctx    *sdk.Context
	Models llm.Models // nil in a program that asks none
	Pause  llm.Pause  // nil in a run that ends
}

// Env is what steps may ask of the run.
type Env interface {
	// Param returns a parameter's value: a string, int64, float64, bool, time.Duration or time.Time.
	Param(name string) any
	// Expand replaces each ${name} by the parameter's text.
	Expand(s string) (string, error)
	// Masked returns the text that stands for a value of a pii column.
	Masked(how, value string) string
}

// In returns the fields of an input.
func (s *Setup) In(input int) []plan.Field { return s.Plan.Schemas[s.Block.In[input]].Fields }

// Out returns the fields of the output.
func (s *Setup) Out() []plan.Field { return s.Plan.Schemas[s.Block.Out].Fields }

// Parse reads an expression about rows of some fields. what names it in an error.
func (s *Setup) Parse(what, src string, fields []plan.Field) (*expr.Node, error) {
	n, err := expr.Parse(src, fields, s.Plan.Params)
	if err != nil {
		return nil, errs.E(errs.Invalid, "read "+what, "%w", err)
	}
	return n, nil
}

// Value is Parse with the pipeline's rules for nulls.
func (s *Setup) Value(what, src string, fields []plan.Field) (*expr.Node, error) {
	n, err := s.Parse(what, src, fields)
	if err == nil && s.Plan.Nulls == plan.NullsSQL {
		n = expr.PassNulls(n)
	}
	return n, err
}

// Condition is Value for an expression that must be true or false.
func (s *Setup) Condition(what, src string, fields []plan.Field) (*expr.Node, error) {
	n, err := s.Parse(what, src, fields)
	if err == nil && n.Kind != expr.Bool {
		err = errs.E(errs.Invalid, "read "+what, "%q is no condition", src)
	}
	if err == nil && s.Plan.Nulls == plan.NullsSQL {
		n = expr.Holds(n)
	}
	return n, err
}

// Compiler returns the compiler of expressions about rows of some fields.
func (s *Setup) Compiler(fields []plan.Field) *eval.Compiler {
	return &eval.Compiler{Fields: fields, Param: func(name string) any { return s.Env.Param(name) }}
}

// Columns returns the places of some fields.
func Columns(fields []plan.Field, names ...string) ([]int, error) {
	at := make([]int, len(names))
	for i, name := range names {
		if at[i] = plan.FieldIndex(fields, name); at[i] < 0 {
			return nil, errs.E(errs.Invalid, "read columns", "no field %q", name)
		}
	}
	return at, nil
}

// Every returns a set of all fields.
func Every(fields []plan.Field) []bool { return slices.Repeat([]bool{true}, len(fields)) }

// With returns a set of columns with some more.
func With(set []bool, columns ...int) []bool {
	set = slices.Clone(set)
	for _, i := range columns {
		set[i] = true
	}
	return set
}

// Mark adds the fields that an expression reads to a set.
func Mark(set []bool, fields []plan.Field, n *expr.Node) {
	for _, name := range n.Fields() {
		set[plan.FieldIndex(fields, name)] = true
	}
}
