package plan

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// LLM says what a step asks a language model about each row.
type LLM struct {
	Provider string `json:"provider"`
	Model    string `json:"model"` // may hold ${param}
	// Prompt is the text of PromptFile, whose path is relative to the .dsl.
	Prompt     string   `json:"prompt"`
	PromptFile string   `json:"prompt_file"`
	Input      []string `json:"input"`               // the columns that are sent
	AllowPII   []string `json:"allow_pii,omitempty"` // those of them that hold personal data

	Answer string `json:"answer"` // the schema of the output contract
	// Confidence is the column that the step adds for the confidence. It is empty where the contract has that column.
	Confidence string `json:"confidence,omitempty"`
	// Label is the field of an answer that the confidence is about. Empty: the first.
	Label string `json:"label,omitempty"`

	AnnotationType string `json:"annotation_type"`
	Budget         string `json:"budget,omitempty"` // may hold ${param}
	MaxTokens      int    `json:"max_tokens,omitempty"`
	// Per is the period of the budget, in a pipeline that never ends.
	Per time.Duration `json:"per,omitempty"`
}

// Annotates says how the annotations of a step name their records.
type Annotates struct {
	// Dataset is the source whose records the rows are, or the step that made them of several records.
	Dataset string `json:"dataset"`
	// Key are the columns that name a record. Without any, its position does.
	Key []string `json:"key,omitempty"`
	// Reads is the schema of the columns that are needed for that: the key, the pii columns and what a model is sent.
	Reads string `json:"reads"`
}

// Asks reports whether the block asks a language model.
func (b *Block) Asks() bool { return b.Step != nil && b.Step.LLM != nil }

// Asks reports whether a step of the plan asks a language model.
func (p *Plan) Asks() bool {
	return slices.ContainsFunc(p.Blocks, func(b Block) bool { return b.Asks() })
}

// Schemas returns the names of the schemas that the block uses. Some may be empty.
func (b *Block) Schemas() []string {
	names := append([]string{b.Contract, b.Out}, b.In...)
	if b.Step != nil && b.Step.Row != "" {
		names = append(names, b.Step.Row)
	}
	if b.Asks() {
		names = append(names, b.Step.LLM.Answer)
	}
	if b.Annotates != nil {
		names = append(names, b.Annotates.Reads)
	}
	return names
}

func (p *Plan) validateAnnotates(b *Block) error {
	if b.Step != nil && (b.Step.Kind == StepLLM) != b.Asks() || b.Asks() && (b.Step.LLM.Answer == "" || b.Annotates == nil) {
		return errors.New("an llm step needs a task, an output contract and a way to name records")
	}
	if b.Annotates == nil {
		return nil
	}
	if b.Step == nil || b.Annotates.Reads == "" || !b.Asks() && b.Step.Kind != StepMap {
		return errors.New("only an llm step or a Go step that maps rows annotates")
	}
	columns := b.Annotates.Key
	if b.Asks() {
		columns = slices.Concat(columns, b.Step.LLM.Input)
	}
	for _, name := range columns {
		if !slices.ContainsFunc(p.Schemas[b.Annotates.Reads].Fields, func(f Field) bool { return f.Name == name }) {
			return fmt.Errorf("it does not read the column %q", name)
		}
	}
	return nil
}

func (f *form) llm(l *LLM) {
	for _, s := range []*string{&l.Provider, &l.Model, &l.Prompt, &l.PromptFile, &l.Answer, &l.Confidence, &l.Label, &l.AnnotationType, &l.Budget} {
		f.str(s)
	}
	f.strs(&l.Input)
	f.strs(&l.AllowPII)
	f.int(&l.MaxTokens)
	if f.version >= 3 {
		f.int64((*int64)(&l.Per))
	}
}

func (f *form) annotates(a *Annotates) {
	f.str(&a.Dataset)
	f.str(&a.Reads)
	f.strs(&a.Key)
}
