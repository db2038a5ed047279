package sdk

import "errors"

// Target is what an annotation is about.
type Target string

// The targets.
const (
	OnRecord  Target = "record" // the row that the step was called with
	OnColumn  Target = "column"
	OnDataset Target = "dataset"
	OnRun     Target = "run"
)

// Annotation is a statement that a step makes about its data.
type Annotation struct {
	Type  string // such as "classification"
	Value any    // stored as encoding/json writes it

	On     Target // empty: OnRecord
	Column string // for OnColumn

	// Model names the model that made the value, as provider:model. The annotation is then shown as model-labelled.
	Model      string
	Prompt     string   // a reference to the prompt, such as its digest
	Confidence *float64 // from 0 to 1; nil: unknown
}

// ErrNoAnnotations is the error of Annotate in a step without @annotate.
var ErrNoAnnotations = errors.New("the step cannot annotate; add @annotate to its block")

// Annotate records an annotation. It becomes visible when the run is committed, unless the step rejects the row. An
// annotation without a type, or with a confidence outside 0 to 1, fails the run.
//
// Unlike the other methods, call it only on the goroutine that the step was called on, and before the step returns.
//
// Errors: ErrNoAnnotations; a value that has no JSON form; a column that the step neither reads nor makes.
func (c *Context) Annotate(a Annotation) error {
	if c.annotate == nil {
		return ErrNoAnnotations
	}
	return c.annotate(a)
}

// WithAnnotations returns a copy of c whose Annotate calls take. The engine calls it; tests of steps may.
func (c *Context) WithAnnotations(take func(Annotation) error) *Context {
	own := *c
	own.annotate = take
	return &own
}
