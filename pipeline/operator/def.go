package operator

// Def describes a step. It is the variable Def of the step's package.
type Def struct {
	// Name stands in @step and in plans.
	Name string
	// Usage and Doc are a row of docs/reference/language.md: examples of the arguments, and what comes out.
	Usage, Doc string
	// Others are what other tools call the step.
	Others []string
	// Shared are those of the keys with, on, kind and key that the step takes.
	Shared []string
	// Unites says that the step takes streams whose columns are not the same in every way.
	Unites bool

	// Check reads the arguments and finds the output. It is nil for a step that only the compiler adds.
	Check func(*Call)
	// Bind is nil for a step that Check turns into another.
	Bind Bind
}
