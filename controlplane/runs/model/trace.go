package model

import (
	"strings"

	"github.com/runink/runink/controlplane/barn"
)

// TracingKey is the key of the Tracing setting.
const TracingKey = "/tracing"

// TraceIDPlaceholder is replaced with a run's trace ID in Tracing.Link.
const TraceIDPlaceholder = "{trace_id}"

// Tracing controls whether new runs are traced.
type Tracing struct {
	On   bool   `json:"on,omitempty"`
	Link string `json:"link,omitempty"` // URL template for a trace in the tracing backend
}

// ReadTracing returns the tracing setting.
func ReadTracing(r barn.Reader) (Tracing, error) {
	t, _, err := barn.Get[Tracing](r, TracingKey)
	return t, err
}

// SetTracing stores the tracing setting.
func SetTracing(tx *barn.Tx, t Tracing) error { return barn.Put(tx, TracingKey, t) }

// Trace identifies a run's trace. The IDs are hexadecimal.
type Trace struct {
	ID       string `json:"id"`
	Parent   string `json:"parent,omitempty"` // the caller's span
	Received Nanos  `json:"received"`         // when the leader received the submission
}

// Link returns the trace's URL, or "" if the operator has not set a URL template.
func (t *Trace) Link(r barn.Reader) (string, error) {
	tracing, err := ReadTracing(r)
	return strings.ReplaceAll(tracing.Link, TraceIDPlaceholder, t.ID), err
}
