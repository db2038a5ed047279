package model

import (
	"strings"

	"github.com/runink/runink/controlplane/barn"
)

// TracingKey is the key of Tracing.
const TracingKey = "/tracing"

// TraceIDPlaceholder stands for a run's trace id in Tracing.Link.
const TraceIDPlaceholder = "{trace_id}"

// Tracing says whether new runs are traced. It can be on only from state version 2, so no field that is stored for
// traced runs alone reaches an older replica.
type Tracing struct {
	On   bool   `json:"on,omitempty"`
	Link string `json:"link,omitempty"` // pattern of a trace's URL in the tracing backend
}

// ReadTracing returns whether new runs are traced.
func ReadTracing(r Reader) (Tracing, error) {
	t, _, err := Get[Tracing](r, TracingKey)
	return t, err
}

// SetTracing changes whether new runs are traced.
func SetTracing(tx *barn.Tx, t Tracing) error { return Put(tx, TracingKey, t) }

// Trace identifies the trace of a run. The ids are hexadecimal.
type Trace struct {
	ID       string `json:"id"`
	Parent   string `json:"parent,omitempty"` // the caller's span
	Received Nanos  `json:"received"`         // when the leader got the submission
}

// Link returns the trace's URL, or "" if the operator has set no pattern.
func (t *Trace) Link(r Reader) (string, error) {
	tracing, err := ReadTracing(r)
	return strings.ReplaceAll(tracing.Link, TraceIDPlaceholder, t.ID), err
}
