// Package llm is what the compiler and the engine know of a step that asks a language model: its task, prompt and
// answers. It has no network code, so every engine can link it. Package chat sends the requests.
package llm

import (
	"context"
	"encoding/json"
	"time"

	"github.com/runink/runink/internal/plan"
)

// DefaultMaxTokens bounds an answer where the step sets no limit.
const DefaultMaxTokens = 256

// StatedField is the field of an output contract in which the model states its own confidence, from 0 to 1.
const StatedField = "confidence"

// Models opens the steps of a run. It is safe for concurrent use.
type Models interface {
	// Open prepares a step and sends no request. Call it once for each block in a slice.
	Open(ctx context.Context, t Task) (Step, error)
}

// Task is what a step asks about each row. Its texts hold no ${param}.
type Task struct {
	Block           string
	Provider, Model string
	Prompt          string       // the text of the prompt's file
	Inputs          []string     // the columns that are sent
	Output          []plan.Field // the fields of an answer
	// Label is the field of Output that a confidence is about. Empty: the first.
	Label     string
	Budget    string // as llmhost.ParseBudget reads it; empty: no limit
	MaxTokens int    // of one answer; 0: DefaultMaxTokens
	Auth      string // the path of the secret that holds the provider's key; may be empty
	// Personal says that the rows may hold personal data, which a provider's messages can quote.
	Personal bool
	// Check holds a JSON object against the output contract. The model is shown its error when it is asked for a repair.
	// Several goroutines call it at once.
	Check func(answer []byte) error
	// Pause is set in a run that never ends. Budget then is for each period of length Per.
	Pause Pause
	Per   time.Duration
}

// Pause lets a step wait for its budget or its provider, where a run that ends would fail.
type Pause interface {
	// Wait returns after d, or with an error when the run is stopped. The run shows why until a call says "".
	Wait(ctx context.Context, why string, d time.Duration) error
}

// Step answers rows. It is safe for concurrent use, and all calls share one limit of requests and one budget.
type Step interface {
	// Ask returns one result for each row, in their order. The rows are asked side by side.
	//
	// An error ends the run: a wrong key, a budget that is used up, or a provider that stays away.
	Ask(ctx context.Context, rows []Row) ([]Result, error)
	// Usage returns the totals so far.
	Usage() Usage
}

// Row is one question.
type Row struct {
	// Values has the JSON of each column of Task.Inputs, in that order.
	Values []json.RawMessage
	// Subjects are pii.Subject of the values by which the cached answer can be forgotten: the row's key and pii columns.
	Subjects []string
}

// Result is an answer, or the reason why the row has none.
type Result struct {
	Answer json.RawMessage // an object that has passed Task.Check
	// Confidence is nil if the provider gave no probabilities and the model stated none. Origin is annotation.FromLogprobs
	// or annotation.Stated.
	Confidence *float64
	Origin     string
	Cached     bool
	// InputTokens, OutputTokens and Cost are those of the answer and its repair when they were asked for, also if it is cached.
	InputTokens, OutputTokens, Cost int64
	// Err makes the row a dead letter. It is an *sdk.RowError, or wraps the error of Task.Check.
	Err error
}

// Usage is what a step has done.
type Usage struct {
	Rows, Cached, Failed      int64 // Cached and Failed are among Rows
	Requests                  int64
	InputTokens, OutputTokens int64
	// Cost is in billionths of Currency. Currency is empty if the model has no price.
	Cost     int64
	Currency string
}
