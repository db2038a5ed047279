package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/annotation"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/sdk"
)

// askingWorkers is the least number of workers of a slice that asks a model. While one waits for the last answers of its
// chunk, the requests of the others keep the server busy.
const askingWorkers = 4

// Ask is the Stage of an @llm step. In is its input, Read what it reads of a row, Answer its output contract.
type Ask[In, Read, Answer, Out any] struct {
	Env    *Env
	Block  string
	From   *RowType[In]
	Reads  *RowType[Read]
	Answer *RowType[Answer]
	To     *RowType[Out]
	// Check makes what holds an answer to the rules of its contract.
	Check func() Checker
	// Project and Join are called by several workers at once. confidence is nil if it is unknown.
	Project func(row *In, read *Read)
	Join    func(row *In, answer *Answer, confidence *float64, out *Out)

	once     sync.Once
	err      error
	step     llm.Step
	model    string // provider:model
	decoders sync.Pool
}

// asker is what the engine needs of an Ask.
type asker interface {
	open() error
}

// askRunner is a Runner that waits for another system, and stops when ctx ends.
type askRunner interface {
	ask(ctx context.Context, in, out Batch) error
}

// In implements Step.
func (s *Ask[In, Read, Answer, Out]) In() Type { return s.From }

// Out implements Step.
func (s *Ask[In, Read, Answer, Out]) Out() Type { return s.To }

// Runner implements Stage.
func (s *Ask[In, Read, Answer, Out]) Runner() Runner { return &asking[In, Read, Answer, Out]{Ask: s} }

// open is not part of making the table, because a table can hold the steps of other slices too.
func (s *Ask[In, Read, Answer, Out]) open() error {
	s.once.Do(func() {
		if s.Env.Models == nil {
			s.err = errs.E(errs.Unimplemented, "ask a model", "this program cannot connect to language models").WithHint("upgrade the cluster's nodes to one version")
			return
		}
		b := s.Env.plan.Find(s.Block)
		l := b.Step.LLM
		model, err := s.Env.Expand(l.Model)
		budget, berr := s.Env.Expand(l.Budget)
		if s.err = errors.Join(err, berr); s.err != nil {
			return
		}
		s.model = l.Provider + ":" + model
		s.step, s.err = s.Env.Models.Open(s.Env.Ctx, llm.Task{
			Block: b.Name, Provider: l.Provider, Model: model, Prompt: l.Prompt, Inputs: l.Input, Output: s.Env.plan.Schemas[l.Answer].Fields,
			Label: l.Label, Budget: budget, MaxTokens: l.MaxTokens, Auth: b.Auth(), Personal: s.Env.plan.HasPII(),
			Check: func(answer []byte) error { return s.decode(answer, func(*Answer) error { return nil }) },
		})
	})
	return s.err
}

type answerDecoder[Answer any] struct {
	rows  Rows[Answer]
	check Checker
	batch sdk.Batch[Answer]
}

// decode holds an answer against its contract and gives it to use.
func (s *Ask[In, Read, Answer, Out]) decode(answer []byte, use func(*Answer) error) error {
	var fields map[string]json.RawMessage
	line := &bytes.Buffer{}
	if json.Unmarshal(answer, &fields) != nil || fields == nil || json.Compact(line, answer) != nil {
		return &sdk.RowError{Rule: "json", Err: errors.New("the answer is not a JSON object")}
	}
	for _, f := range s.Env.plan.Schemas[s.Answer.Schema].Fields {
		if v := fields[f.Name]; !f.Nullable && (v == nil || string(v) == "null") {
			return &sdk.RowError{Rule: "required", Field: f.Name, Err: errors.New("the answer has no value for this field")}
		}
	}
	d, _ := s.decoders.Get().(*answerDecoder[Answer])
	if d == nil {
		d = &answerDecoder[Answer]{rows: s.Answer.FromJSON(), check: s.Check()}
	}
	defer s.decoders.Put(d)
	d.batch.Reset()
	if _, err := d.rows(line.Bytes(), 1, &d.batch); err != nil {
		return &sdk.RowError{Rule: "json", Err: err}
	}
	if d.check(&d.batch); len(d.batch.Rejects) > 0 {
		return s.broken(&d.batch.Rejects[0])
	}
	return use(&d.batch.Rows[0])
}

// broken says what is wrong with an answer, in words that let the model repair it.
func (s *Ask[In, Read, Answer, Out]) broken(r *sdk.Reject) error {
	if r.Kind != sdk.KindContract {
		return &sdk.RowError{Rule: "type", Field: r.Field, Err: r.Err}
	}
	rule := r.Rule
	for _, f := range s.Env.plan.Schemas[s.Answer.Schema].Fields {
		if at := slices.IndexFunc(f.Rules, func(x plan.Rule) bool { return x.Name == r.Rule }); f.Name == r.Field && at >= 0 && len(f.Rules[at].Args) > 0 {
			rule += "=" + strings.Join(f.Rules[at].Args, "|")
		}
	}
	return &sdk.RowError{Rule: r.Rule, Field: r.Field, Err: fmt.Errorf("the answer breaks the rule %s", rule)}
}

// asking is what one worker has of an Ask.
type asking[In, Read, Answer, Out any] struct {
	*Ask[In, Read, Answer, Out]
	remarks []remark
}

func (a *asking[In, Read, Answer, Out]) annotated() []remark { return a.remarks }

// Run implements Runner.
func (a *asking[In, Read, Answer, Out]) Run(in, out Batch) error { return a.ask(a.Env.Ctx, in, out) }

func (a *asking[In, Read, Answer, Out]) ask(ctx context.Context, from, to Batch) error {
	if err := a.open(); err != nil {
		return err
	}
	in, out := from.(*sdk.Batch[In]), to.(*sdk.Batch[Out])
	b := a.Env.plan.Find(a.Block)
	l, names, read := b.Step.LLM, newRecordNames(a.Env, b), cellsOf(a.Reads, a.Project)
	var questions []llm.Row
	rows, unread := make([]cells, in.Len()), make([]error, in.Len())
	for i := range in.Rows {
		if rows[i], unread[i] = read(&in.Rows[i]); unread[i] != nil {
			continue
		}
		q := llm.Row{Subjects: names.subjects(rows[i], b.Annotates.Key)}
		for _, column := range l.Input {
			q.Values = append(q.Values, rows[i].byName[column])
		}
		questions = append(questions, q)
	}
	results, err := a.step.Ask(ctx, questions)
	if err != nil {
		return err
	}
	a.remarks = a.remarks[:0]
	said := annotation.Annotation{
		Type: l.AnnotationType, SourceModel: a.model, Prompt: llm.PromptReference(l.Prompt), Time: time.Now().UTC(),
		Ref: annotation.Ref{Kind: annotation.OnRecord},
	}
	for i, origin := range in.Origins {
		if unread[i] != nil {
			out.Rejects = append(out.Rejects, sdk.RejectOf(origin, unread[i]))
			continue
		}
		r := results[0]
		if results = results[1:]; r.Err == nil {
			r.Err = a.decode(r.Answer, func(answer *Answer) (err error) {
				if said.Value, err = a.Answer.ToJSON(nil, answer); err == nil {
					a.Join(&in.Rows[i], answer, r.Confidence, out.Append(origin))
				}
				return err
			})
		}
		if r.Err != nil {
			out.Rejects = append(out.Rejects, sdk.RejectOf(origin, r.Err))
			continue
		}
		said.Confidence, said.ConfidenceOrigin = r.Confidence, r.Origin
		x := names.about(said, rows[i], origin)
		if err := names.protectAnswer(&x); err != nil {
			return err
		}
		a.remarks = append(a.remarks, x)
	}
	return nil
}

// unanswered says why a row has no answer. It quotes neither row nor answer.
func unanswered(r *sdk.Reject) string {
	switch {
	case r.Field != "" && r.Rule != "":
		return fmt.Sprintf("%s of the model's answer breaks %s", r.Field, r.Rule)
	case r.Rule != "":
		return "the model gave no usable answer (" + r.Rule + ")"
	}
	return "the model gave no usable answer"
}
