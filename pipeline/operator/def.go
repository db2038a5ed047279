package operator

import "github.com/runink/runink/internal/plan"

// Def describes a built-in step. Each step's package exports one as the variable Def.
type Def struct {
	// Name identifies the step in @step and in plans.
	Name string
	// Usage and Doc form the step's table row in docs/reference/language.md. Usage shows example arguments, and Doc
	// describes the output.
	Usage, Doc string
	// Aliases lists the names that other tools use for the step.
	Aliases []string
	// SharedKeys lists which of the common keys with, on, kind and key the step accepts.
	SharedKeys []string
	// IsUnion is true if the step accepts several input streams whose schemas are not identical.
	IsUnion bool
	// IsQuery is true if Check only translates the step into SQL, and sets Call.Query.
	IsQuery bool
	// IsJoin is true if the step matches its input with a second stream, using with=, on= and kind=.
	IsJoin bool
	// ColumnKeys is true if the keys of the step's arguments are the names of output columns.
	ColumnKeys bool

	// Check validates the arguments and determines the output columns. It is nil for a step that only the compiler
	// can add.
	Check func(*Call)
	// Properties describes a step to the compiler. It must be cheap and must not modify the step. It may be called
	// for a step whose Check reported errors. If the field is nil, the step has the zero Properties.
	Properties func(*plan.Step) Properties
	// Bind creates the step's operator. It is nil for a step that Check rewrites into another step.
	Bind Bind
}
