// Package llm defines the types that the compiler and the engine use for steps that query a language model: tasks,
// prompts and answers. It contains no network code, so every engine can link it. Package chat sends the requests.
package llm

import (
	"context"
	"encoding/json"
	"time"

	"github.com/runink/runink/internal/plan"
)

// DefaultMaxTokens limits the length of an answer if the step does not set a limit.
const DefaultMaxTokens = 256

// MaxRequests limits the concurrent requests of a step, in all its processes together.
const MaxRequests = 128

// ConfidenceField is the output contract field in which the model reports its own confidence, from 0 to 1.
const ConfidenceField = "confidence"

// Models opens the LLM steps of a run. It is safe for concurrent use.
type Models interface {
	// Open prepares a step without sending any request. Calls for the same block return the same step.
	Open(ctx context.Context, t Task) (Step, error)
}

// Task describes what a step asks the model about each row. All ${param} references in its strings are already
// expanded.
type Task struct {
	Block           string
	Provider, Model string
	Prompt          string       // contents of the prompt file
	Inputs          []string     // columns that are sent to the model
	Output          []plan.Field // fields of an answer
	// Label is the field of Output that the confidence applies to. If empty, the first field is used.
	Label     string
	Budget    string // in the format of llmhost.ParseBudget; empty means no limit
	MaxTokens int    // per answer; 0 means DefaultMaxTokens
	Auth      string // path of the secret that holds the provider's API key; may be empty
	// HasPersonalData is true if the rows may contain personal data, which the provider's error messages could quote.
	HasPersonalData bool
	// Check validates a JSON object against the output contract. If it returns an error, the step sends that error
	// to the model and asks for a corrected answer. This is called a repair request. Check must be safe for
	// concurrent use.
	Check func(answer []byte) error
	// Requests is the part of MaxRequests that this process may use until the step is opened again. It is 0 if the
	// step is not divided among processes.
	Requests int
	// Pause is set only in a streaming run. Budget then applies to each period of length BudgetPeriod.
	Pause        Pause
	BudgetPeriod time.Duration
}

// Pause lets a step in a streaming run wait for more budget or for an unavailable provider. A batch run fails in
// those cases.
type Pause interface {
	// Wait returns after d, or returns an error if the run is stopped first. The run's status shows reason until
	// Wait is called with an empty reason.
	Wait(ctx context.Context, reason string, d time.Duration) error
}

// Step gets answers for rows. It is safe for concurrent use, and all calls share one request limit and one budget.
type Step interface {
	// Ask sends the rows to the model concurrently and returns one result per row, in input order.
	//
	// An error fails the run. Causes include an invalid API key, an exhausted budget and a provider that remains
	// unavailable.
	Ask(ctx context.Context, rows []Row) ([]Result, error)
	// Usage returns the totals so far.
	Usage() Usage
}

// Row is the input for one query.
type Row struct {
	// Values holds the JSON value of each column in Task.Inputs, in the same order.
	Values []json.RawMessage
	// Subjects holds the pii.Subject of each of the row's key and pii columns. If the data of any of these subjects
	// is erased, the cached answer is deleted too.
	Subjects []string
}

// Result holds a row's answer or error.
type Result struct {
	Answer json.RawMessage // a JSON object that passed Task.Check
	// Confidence is nil if the provider returned no probabilities and the model did not report a confidence. Origin
	// says where the confidence came from: annotation.FromLogprobs for token probabilities, or annotation.Stated for
	// the model's own report.
	Confidence *float64
	Origin     string
	Cached     bool
	// InputTokens, OutputTokens and Cost cover the request and its repair request, if any. For a cached answer, they
	// describe the original requests.
	InputTokens, OutputTokens, Cost int64
	// If Err is set, the row becomes a dead letter. Err is an *sdk.RowError or wraps the error from Task.Check.
	Err error
}

// Usage holds a step's totals.
type Usage struct {
	Rows, Cached, Failed      int64 // Rows includes Cached and Failed
	Requests                  int64
	InputTokens, OutputTokens int64
	// Cost is in billionths of Currency. Currency is empty if the model has no price.
	Cost     int64
	Currency string
}
