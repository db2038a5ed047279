package annotation

import (
	"encoding/json"
	"time"

	"github.com/runink/runink/internal/plan"
)

// Row is a row of plan.AnnotationsTable. A run receives the table as JSON lines, in which an absent member is null.
type Row struct {
	ID               string          `json:"id"`
	Type             string          `json:"annotation_type"`
	Value            json.RawMessage `json:"annotation_value"`
	SourceModel      string          `json:"source_model,omitempty"`
	Confidence       *float64        `json:"confidence_score,omitempty"`
	ConfidenceOrigin string          `json:"confidence_origin,omitempty"`
	Prompt           string          `json:"prompt_reference,omitempty"`
	Time             time.Time       `json:"timestamp"`
	Kind             Kind            `json:"kind"`
	Dataset          string          `json:"dataset,omitempty"`
	Column           string          `json:"column_name,omitempty"`
	Record           string          `json:"record,omitempty"`
	Run              string          `json:"run,omitempty"`
	Pipeline         string          `json:"pipeline,omitempty"`
	Step             string          `json:"step,omitempty"`
	Author           string          `json:"author,omitempty"`
	MaskedValue      json.RawMessage `json:"masked_value"`
	MaskedRecord     string          `json:"masked_record,omitempty"`
}

// Row returns the annotation as a row without ID, Run, Pipeline and Author, which only the store knows.
func (a Annotation) Row() Row {
	r := Row{
		Type: a.Type, Value: a.Value, SourceModel: a.SourceModel, Confidence: a.Confidence, ConfidenceOrigin: a.ConfidenceOrigin,
		Prompt: a.Prompt, Time: a.Time, Kind: a.Ref.Kind, Dataset: a.Ref.Dataset, Column: a.Ref.Column, Record: a.Ref.Record, Step: a.Step,
	}
	a.Mask()
	r.MaskedValue, r.MaskedRecord = a.Value, a.Ref.Record
	return r
}

// possiblePII marks the columns that hold personal data in some rows. A mark covers a whole column.
const possiblePII = "in some annotations"

// TableFields returns the columns of Row.
func TableFields() []plan.Field {
	return []plan.Field{
		{Name: "id", Type: "string"},
		{Name: "annotation_type", Type: "string"},
		{Name: "annotation_value", Type: "json", Nullable: true, PII: possiblePII},
		{Name: "source_model", Type: "string", Nullable: true},
		{Name: "confidence_score", Type: "float64", Nullable: true},
		{Name: "confidence_origin", Type: "string", Nullable: true},
		{Name: "prompt_reference", Type: "string", Nullable: true},
		{Name: "timestamp", Type: "time"},
		{Name: "kind", Type: "string"},
		{Name: "dataset", Type: "string", Nullable: true},
		{Name: "column_name", Type: "string", Nullable: true},
		{Name: "record", Type: "string", Nullable: true, PII: possiblePII},
		{Name: "run", Type: "string", Nullable: true},
		{Name: "pipeline", Type: "string", Nullable: true},
		{Name: "step", Type: "string", Nullable: true},
		{Name: "author", Type: "string", Nullable: true},
		{Name: "masked_value", Type: "json", Nullable: true},
		{Name: "masked_record", Type: "string", Nullable: true},
	}
}
