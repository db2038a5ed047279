// Package annotation defines what a person or a model says about data, and its form in files: one JSON object a line.
// Slices write such lines, and the control plane stores and searches them.
package annotation

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

// OutputURI names the output in which a run's slices write their annotations.
const OutputURI = "file://annotations.runink.jsonl"

// MaxLine bounds the size of one annotation as JSON, in bytes.
const MaxLine = 1 << 20

// Kind is the kind of thing that an annotation is about.
type Kind string

// The kinds.
const (
	OnDataset Kind = "dataset"
	OnColumn  Kind = "column"
	OnRecord  Kind = "record"
	OnRun     Kind = "run"
)

// Origins of a confidence.
const (
	FromLogprobs = "logprobs" // computed from the probabilities of the answer's tokens
	Stated       = "stated"   // given by the model, program or person that made the annotation
)

// Annotation is one statement about a dataset, column, record or run.
type Annotation struct {
	Type  string          `json:"annotation_type"`
	Value json.RawMessage `json:"annotation_value"`
	// SourceModel is provider:model. An annotation that has one is model-labelled.
	SourceModel string `json:"source_model,omitempty"`
	// Confidence is from 0 to 1, or nil if it is unknown.
	Confidence       *float64 `json:"confidence_score,omitempty"`
	ConfidenceOrigin string   `json:"confidence_origin,omitempty"`
	// Prompt is the digest of the prompt, "sha256:…".
	Prompt string    `json:"prompt_reference,omitempty"`
	Time   time.Time `json:"timestamp"`
	Ref    Ref       `json:"annotated_data_ref"`
	// Step is the block of the pipeline that made the annotation.
	Step string `json:"step,omitempty"`
	// Subjects are pii.Subject of the record's pii columns. Forgetting a subject deletes the annotations that
	// list it.
	Subjects []string `json:"subjects,omitempty"`
	Masked   Masked   `json:"masked,omitzero"`
}

// Masked is what a viewer gets in place of the fields that are made of pii columns. A field that is empty needs no mask.
type Masked struct {
	Record string          `json:"record,omitempty"`
	Value  json.RawMessage `json:"value,omitempty"`
}

// Ref says which data an annotation is about.
type Ref struct {
	Kind Kind `json:"kind"`
	// Dataset is the URI of the source or sink, as the run used it. It is empty for a run.
	Dataset string `json:"dataset,omitempty"`
	Column  string `json:"column,omitempty"`
	// Record is the key of the record, such as "id=17" or "day=2024-05-01,shop=4". A pii column stands in it as
	// pii.Subject of its value, by which a guess can be confirmed.
	Record string `json:"record,omitempty"`
}

// Mask turns an annotation into the form that a viewer gets.
func (a *Annotation) Mask() {
	if a.Ref.Record = cmp.Or(a.Masked.Record, a.Ref.Record); a.Masked.Value != nil {
		a.Value = a.Masked.Value
	}
}

// Check reports the first field that is missing or out of range.
func (a *Annotation) Check() error {
	switch {
	case a.Type == "":
		return errors.New("annotation_type is missing")
	case !json.Valid(a.Value):
		return errors.New("annotation_value is missing or is not JSON")
	case a.Time.IsZero():
		return errors.New("timestamp is missing")
	case a.Confidence != nil && !(*a.Confidence >= 0 && *a.Confidence <= 1):
		return fmt.Errorf("confidence_score %v is not between 0 and 1", *a.Confidence)
	case (a.Confidence == nil) != (a.ConfidenceOrigin == ""):
		return errors.New("confidence_score and confidence_origin must be given together")
	}
	return a.Ref.check()
}

func (r Ref) check() error {
	var ok bool
	var needs string
	switch r.Kind {
	case OnRun:
		ok, needs = r == Ref{Kind: OnRun}, "no dataset, column or record"
	case OnDataset:
		ok, needs = r.Dataset != "" && r.Column == "" && r.Record == "", "a dataset, and no column or record"
	case OnColumn:
		ok, needs = r.Dataset != "" && r.Column != "" && r.Record == "", "a dataset and a column, and no record"
	case OnRecord:
		ok, needs = r.Dataset != "" && r.Record != "", "a dataset and the record's key"
	default:
		return fmt.Errorf("annotated_data_ref has the kind %q; the kinds are dataset, column, record and run", r.Kind)
	}
	if !ok {
		return fmt.Errorf("annotated_data_ref of a %s has %s", r.Kind, needs)
	}
	return nil
}

var (
	escapeKey   = strings.NewReplacer("%", "%25", ",", "%2C")
	unescapeKey = strings.NewReplacer("%25", "%", "%2C", ",")
)

// KeyPart returns a column and its value as they stand between the commas of Ref.Record.
func KeyPart(column, value string) string { return column + "=" + escapeKey.Replace(value) }

// KeyValues returns the values in Ref.Record.
func (r Ref) KeyValues() (values []string) {
	for part := range strings.SplitSeq(r.Record, ",") {
		if _, value, _ := strings.Cut(part, "="); value != "" {
			values = append(values, unescapeKey.Replace(value))
		}
	}
	return values
}
