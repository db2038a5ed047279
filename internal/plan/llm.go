package plan

import (
	"errors"
	"fmt"
	"slices"
	"time"
)

// LLM describes the request that a step sends to a language model for each row.
type LLM struct {
	Provider string `json:"provider"`
	Model    string `json:"model"` // may contain ${param}
	// Prompt is the content of PromptFile. The path in PromptFile is relative to the .dsl file.
	Prompt     string   `json:"prompt"`
	PromptFile string   `json:"prompt_file"`
	Input      []string `json:"input"`               // columns sent to the model
	AllowPII   []string `json:"allow_pii,omitempty"` // input columns with personal data that may be sent

	Answer string `json:"answer"` // schema name of the output contract
	// Confidence is the name of the confidence column that the step adds. It is empty if the output contract already
	// has a confidence column.
	Confidence string `json:"confidence,omitempty"`
	// Label is the answer field that the confidence refers to. It defaults to the first field.
	Label string `json:"label,omitempty"`

	AnnotationType string `json:"annotation_type"`
	Budget         string `json:"budget,omitempty"` // may contain ${param}
	MaxTokens      int    `json:"max_tokens,omitempty"`
	// BudgetPeriod is the period that Budget applies to in a streaming pipeline.
	BudgetPeriod time.Duration `json:"per,omitempty"`
}

// Annotates describes how a step's annotations identify the records they refer to.
type Annotates struct {
	// Dataset is the name of the source that the records come from. If an upstream step combines several records
	// into each row, Dataset is the name of that step instead.
	Dataset string `json:"dataset"`
	// Key lists the columns that identify a record. If it is empty, a record is identified by its position.
	Key []string `json:"key,omitempty"`
	// Reads is the schema of the columns needed for annotating: the key, the PII columns and the columns sent to the
	// model.
	Reads string `json:"reads"`
}

// UsesLLM reports whether the block calls a language model.
func (b *Block) UsesLLM() bool { return b.Step != nil && b.Step.LLM != nil }

// UsesLLM reports whether any step in the plan calls a language model.
func (p *Plan) UsesLLM() bool {
	return slices.ContainsFunc(p.Blocks, func(b Block) bool { return b.UsesLLM() })
}

// Schemas returns the names of the schemas that the block uses. Some of the names may be empty.
func (b *Block) Schemas() []string {
	names := append([]string{b.Contract, b.Out}, b.In...)
	if b.Step != nil && b.Step.Row != "" {
		names = append(names, b.Step.Row)
	}
	if b.UsesLLM() {
		names = append(names, b.Step.LLM.Answer)
	}
	if b.IsExternal() {
		names = append(names, b.Step.External.Answer)
	}
	if b.Annotates != nil {
		names = append(names, b.Annotates.Reads)
	}
	return names
}

func (p *Plan) validateAnnotates(b *Block) error {
	if b.Step != nil && (b.Step.Kind == StepLLM) != b.UsesLLM() || b.UsesLLM() && (b.Step.LLM.Answer == "" || b.Annotates == nil) {
		return errors.New("an llm step requires a task, an output contract and a way to identify records")
	}
	if b.Annotates == nil {
		return nil
	}
	if b.Step == nil || b.Annotates.Reads == "" || !b.UsesLLM() && b.Step.Kind != StepMap {
		return errors.New("only an llm step or a Go map step can write annotations")
	}
	columns := b.Annotates.Key
	if b.UsesLLM() {
		columns = slices.Concat(columns, b.Step.LLM.Input)
	}
	for _, name := range columns {
		if !slices.ContainsFunc(p.Schemas[b.Annotates.Reads].Fields, func(f Field) bool { return f.Name == name }) {
			return fmt.Errorf("the step does not read column %q", name)
		}
	}
	return nil
}

func (f *partCodec) llm(l *LLM) {
	for _, s := range []*string{&l.Provider, &l.Model, &l.Prompt, &l.PromptFile, &l.Answer, &l.Confidence, &l.Label, &l.AnnotationType, &l.Budget} {
		f.str(s)
	}
	f.strs(&l.Input)
	f.strs(&l.AllowPII)
	f.int(&l.MaxTokens)
	if f.version >= 3 {
		f.int64((*int64)(&l.BudgetPeriod))
	}
}

func (f *partCodec) annotates(a *Annotates) {
	f.str(&a.Dataset)
	f.str(&a.Reads)
	f.strs(&a.Key)
}
