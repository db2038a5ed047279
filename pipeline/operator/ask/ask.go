// Package ask implements the @llm step.
package ask

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/data/annotation"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/contract"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/annotate"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

type llmStep struct {
	*operator.Setup
	answerFields []plan.Field
	rules        []contract.Rule
	decoders     sync.Pool
	step         llm.Step
	model        string // provider:model
}

func bind(s *operator.Setup) (_ operator.Operator, err error) {
	a := &llmStep{Setup: s, answerFields: s.Plan.Schemas[s.Block.Step.LLM.Answer].Fields}
	if a.rules, err = contract.Rules(a.answerFields); err != nil {
		return nil, err
	}
	schema, err := records.NewSchema(a.answerFields, nil, false)
	a.decoders.New = func() any { return schema.JSON(nil) }
	return a, err
}

// Use implements operator.Operator.
func (a *llmStep) Use([]bool) [][]bool { return [][]bool{operator.AllColumns(a.In(0))} }

// Connect implements operator.Opener.
func (a *llmStep) Connect() error {
	if a.Models == nil {
		return errs.E(errs.Unimplemented, "call model", "this binary cannot connect to language models").WithHint("upgrade all cluster nodes to the same version")
	}
	l := a.Block.Step.LLM
	model, err := a.Env.Expand(l.Model)
	budget, berr := a.Env.Expand(l.Budget)
	if err = errors.Join(err, berr); err != nil {
		return err
	}
	a.model = l.Provider + ":" + model
	a.step, err = a.Models.Open(a.Ctx, llm.Task{
		Block: a.Block.Name, Provider: l.Provider, Model: model, Prompt: l.Prompt, Inputs: l.Input, Output: a.answerFields,
		Label: l.Label, Budget: budget, MaxTokens: l.MaxTokens, Auth: a.Block.Auth(), HasPersonalData: a.Plan.HasPII(),
		Requests: a.ModelRequests, Pause: a.Pause, BudgetPeriod: l.BudgetPeriod,
		Check: func(answer []byte) error { return a.decode(answer, func(*vector.Batch) error { return nil }) },
	})
	return err
}

// decode validates an answer against its contract, and calls consume with the answer as a one-row batch.
func (a *llmStep) decode(answer []byte, consume func(*vector.Batch) error) error {
	var fields map[string]json.RawMessage
	line := &bytes.Buffer{}
	if json.Unmarshal(answer, &fields) != nil || fields == nil || json.Compact(line, answer) != nil {
		return &sdk.RowError{Rule: "json", Err: errors.New("the answer is not a JSON object")}
	}
	for _, f := range a.answerFields {
		if v := fields[f.Name]; !f.Nullable && (v == nil || string(v) == "null") {
			return &sdk.RowError{Rule: "required", Field: f.Name, Err: errors.New("the answer has no value for this field")}
		}
	}
	d := a.decoders.Get().(*records.Decoder)
	defer a.decoders.Put(d)
	d.Decode(line.Bytes(), 0, 1)
	if len(d.Rejects) > 0 {
		return &sdk.RowError{Rule: "type", Field: d.Rejects[0].Field, Err: d.Rejects[0].Err}
	}
	if violated := contract.Check(nil, a.rules, &d.Rows); len(violated) > 0 {
		if cause := violated[0].Explain(&d.Rows, 0); cause != nil {
			return cause
		}
		return a.ruleError(violated[0])
	}
	return consume(&d.Rows)
}

// ruleError describes the rule that an answer violates, in enough detail for the model to correct the answer.
func (a *llmStep) ruleError(r *contract.Rule) error {
	rule, rules := r.Name, a.answerFields[r.Column].Rules
	if args := rules[slices.IndexFunc(rules, func(x plan.Rule) bool { return x.Name == r.Name })].Args; len(args) > 0 {
		rule += "=" + strings.Join(args, "|")
	}
	return &sdk.RowError{Rule: r.Name, Field: r.Field, Err: fmt.Errorf("the answer breaks the rule %s", rule)}
}

// Worker implements operator.Operator.
func (a *llmStep) Worker(int, int) operator.Push {
	w := &worker{llmStep: a, namer: annotate.NewRecordNamer(a.Setup), writer: records.NewWriter(a.answerFields), projection: operator.Project(a.In(0), a.Out())}
	return w.push
}

type worker struct {
	*llmStep
	namer      *annotate.RecordNamer
	writer     *records.Writer
	projection *operator.Projection

	filtered, answers, result vector.Batch
}

func (w *worker) push(in *vector.Batch, out operator.Output) error {
	l := w.Block.Step.LLM
	var requests []llm.Row
	cells, rowErrs := make([]annotate.Cells, in.Len), make([]error, in.Len)
	for i := range cells {
		if cells[i], rowErrs[i] = w.namer.Cells(in, i); rowErrs[i] != nil {
			continue
		}
		q := llm.Row{Subjects: w.namer.Subjects(cells[i], w.Block.Annotates.Key)}
		for _, column := range l.Input {
			q.Values = append(q.Values, cells[i].ByName[column])
		}
		requests = append(requests, q)
	}
	results, err := w.step.Ask(out.Context(), requests)
	if err != nil {
		return err
	}
	template := annotation.Annotation{
		Type: l.AnnotationType, SourceModel: w.model, Prompt: llm.PromptReference(l.Prompt), Time: time.Now().UTC(),
		Ref: annotation.Ref{Kind: annotation.OnRecord},
	}
	var (
		annotations []operator.PendingAnnotation
		rows        []int32
	)
	w.answers.Clear()
	for i := range cells {
		if rowErrs[i] != nil {
			continue
		}
		r := results[0]
		results, rowErrs[i] = results[1:], r.Err
		if r.Err == nil {
			rowErrs[i] = w.decode(r.Answer, func(answer *vector.Batch) (err error) {
				if template.Value, err = w.writer.AppendJSON(nil, answer, 0); err == nil {
					w.answers.Append(answer, nil)
				}
				return err
			})
		}
		if rowErrs[i] != nil {
			continue
		}
		template.Confidence, template.ConfidenceOrigin = r.Confidence, r.Origin
		x := w.namer.Complete(template, cells[i], in.Origin(i))
		if err := w.namer.ProtectAnswer(&x); err != nil {
			return err
		}
		annotations, rows = append(annotations, x), append(rows, int32(i))
	}
	if err := out.Annotate(in.From, annotations); err != nil {
		return err
	}
	if err := operator.RejectEach(out, in, rowErrs); err != nil || len(rows) == 0 {
		return err
	}
	return out.Emit(w.buildOutput(w.filtered.Keep(in, rows, nil), annotations))
}

// buildOutput builds the output batch from the answered rows and their answers.
func (w *worker) buildOutput(in *vector.Batch, annotations []operator.PendingAnnotation) *vector.Batch {
	w.projection.Apply(&w.result, in)
	for i, f := range w.answerFields {
		if column := plan.FieldIndex(w.Out(), f.Name); column >= 0 {
			w.result.Cols[column] = w.answers.Cols[i]
		}
	}
	if column := plan.FieldIndex(w.Out(), w.Block.Step.LLM.Confidence); column >= 0 {
		v := w.result.Own(column)
		v.Reset(vector.Float, in.Len)
		for i := range annotations {
			if c := annotations[i].Confidence; c != nil {
				v.N[i] = vector.FloatWord(*c)
			} else {
				v.SetNull(i)
			}
		}
	}
	return &w.result
}
