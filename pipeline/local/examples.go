package local

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Example is one row of an Examples table. It runs one step on one input row. A nil cell is null, and omitted
// columns have their zero value.
type Example struct {
	Block string             `json:"block"`
	Pos   plan.Pos           `json:"pos"`
	Input map[string]*string `json:"input,omitempty"`
	Right map[string]*string `json:"right,omitempty"` // the right-hand row of a join
	Want  map[string]*string `json:"want,omitempty"`  // only these columns are compared
	// IsQuery is true for a SQL step. Tables then replaces Input and Right: it holds one row for each block that the
	// query reads. A block without an entry has no rows.
	IsQuery bool                          `json:"is_query,omitempty"`
	Tables  map[string]map[string]*string `json:"tables,omitempty"`
	// Reject is the expected rejection kind; if it is empty, one output row is expected. If Dropped is set, neither
	// a rejection nor an output row is expected.
	Reject  string `json:"reject,omitempty"`
	Dropped bool   `json:"dropped,omitempty"`
}

// ExampleResult is the outcome of an Example.
type ExampleResult struct {
	Example
	OK  bool                       `json:"ok"`
	Got map[string]json.RawMessage `json:"got,omitempty"` // the complete output row
	Err string                     `json:"err,omitempty"` // why the example failed
}

// RunExamples runs each example independently, using the program's steps. It returns an error only if the examples
// could not be run; a failed comparison is reported in that example's result. models may be nil if no step calls a
// model. dir is the directory of the .dsl file.
func RunExamples(ctx context.Context, p *plan.Plan, dir string, params map[string]string, program engine.Program, models llm.Models, examples []Example) (_ []ExampleResult, err error) {
	resolved, err := engine.Resolve(p, params)
	if err != nil {
		return nil, err
	}
	env, err := engine.NewEnv(p, resolved, sdk.NewContext(ctx, nil, resolved, nil))
	if err != nil {
		return nil, err
	}
	env.Models, env.Host = models, operator.Host{Dir: dir, Local: true}
	defer func() { err = errs.Join(err, env.Host.Close()) }()
	var out []ExampleResult
	for _, ex := range examples {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		r := ExampleResult{Example: ex}
		if err := r.run(p, env, program); err != nil {
			r.Err = err.Error()
		} else {
			r.OK = true
		}
		out = append(out, r)
	}
	return out, nil
}

func (r *ExampleResult) run(p *plan.Plan, env *engine.Env, program engine.Program) error {
	if r.IsQuery {
		return r.runQuery(p, env, program)
	}
	b := p.Find(r.Block)
	var inputs [2][]*vector.Batch
	for i, cells := range []map[string]*string{r.Input, r.Right} {
		if i == 1 && cells == nil {
			break
		}
		row, err := exampleRow(p, p.Schemas[b.In[i]], cells)
		if err != nil {
			return err
		}
		inputs[i] = []*vector.Batch{row}
	}
	out, err := runExampleStep(b, env, program, inputs)
	if err != nil {
		return err
	}
	return r.compare(p, p.Schemas[b.Out], &out.rows, out.rejects)
}

// runQuery runs the parts of a query one after the other.
func (r *ExampleResult) runQuery(p *plan.Plan, env *engine.Env, program engine.Program) error {
	rows := map[string]*vector.Batch{}
	for name, cells := range r.Tables {
		row, err := exampleRow(p, p.Schemas[p.Find(name).Out], cells)
		if err != nil {
			return err
		}
		rows[name] = row
	}
	var rejects []sdk.Reject
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Step == nil || plan.OwnerOf(b.Name) != r.Block {
			continue
		}
		var inputs [2][]*vector.Batch
		for _, e := range p.Edges {
			if in := rows[e.From]; e.To == b.Name && in != nil && in.Len > 0 {
				inputs[e.Input] = append(inputs[e.Input], in)
			}
		}
		out, err := runExampleStep(b, env, program, inputs)
		if err != nil {
			return err
		}
		out.SetOrigins(&out.rows, 0)
		rows[b.Name] = &out.rows
		rejects = append(rejects, out.rejects...)
	}
	return r.compare(p, p.Schemas[p.Find(r.Block).Out], rows[r.Block], rejects)
}

// runExampleStep passes the batches of each input through a step.
func runExampleStep(b *plan.Block, env *engine.Env, program engine.Program, inputs [2][]*vector.Batch) (_ *exampleOutput, err error) {
	defer engine.RecoverStep(b, &err)
	op, err := program.Bind(env, b.Name)
	if err != nil {
		return nil, err
	}
	if e, ok := op.(operator.Ender); ok {
		defer func() { err = errs.Join(err, e.End()) }()
	}
	out := &exampleOutput{ctx: env.Ctx}
	holder, isHolder := op.(operator.Holder)
	if isHolder {
		holder.Open(&spill.Account{Budget: &spill.Budget{Workers: 1}})
		defer func() { err = errs.Join(err, holder.Close()) }()
	}
	for input := range slices.Backward(b.In) { // A holder buffers its last input.
		push := op.Worker(0, input)
		for _, rows := range inputs[input] {
			if err := push(rows, out); err != nil {
				return nil, err
			}
		}
		if isHolder && input == len(b.In)-1 {
			if err := holder.Seal(env.Ctx); err != nil {
				return nil, err
			}
		}
	}
	if isHolder {
		return out, out.drain(holder)
	}
	return out, nil
}

// exampleOutput is the operator.Output of an example. It collects the emitted and rejected rows.
type exampleOutput struct {
	ctx     context.Context
	rows    vector.Batch
	rejects []sdk.Reject
}

func (c *exampleOutput) Emit(b *vector.Batch) error {
	if b.From != nil && b.From.Retracts {
		return errors.New("the step retracted a row, which an example cannot express; use a test case")
	}
	if b.Len > 0 {
		c.rows.Append(new(vector.Batch).Load(b, nil), nil)
	}
	return nil
}

func (c *exampleOutput) Reject(b *vector.Batch, row int, err error) error {
	c.rejects = append(c.rejects, sdk.RejectOf(b.Origin(row), err))
	return nil
}

func (c *exampleOutput) Unmatched(*vector.Batch, []int32) error {
	c.rejects = append(c.rejects, sdk.Reject{Kind: sdk.KindUnmatched})
	return nil
}

func (c *exampleOutput) Late(*vector.Batch, []int32) error {
	c.rejects = append(c.rejects, sdk.Reject{Kind: sdk.KindLate})
	return nil
}

func (c *exampleOutput) InOrder() error         { return nil }
func (c *exampleOutput) DropUnmatched(int) bool { return false }
func (c *exampleOutput) Position(int) uint64    { return 1 }
func (c *exampleOutput) SetOrigins(b *vector.Batch, _ uint64) {
	b.From, b.Index = &vector.Origins{First: -1}, nil
}
func (c *exampleOutput) Annotate(*vector.Origins, []operator.PendingAnnotation) error { return nil }
func (c *exampleOutput) Track(*operator.Progress)                                     {}
func (c *exampleOutput) Context() context.Context                                     { return c.ctx }

func (c *exampleOutput) Cancelled() error { return context.Cause(c.ctx) }

func (c *exampleOutput) drain(h operator.Holder) error {
	results, err := h.Drain(c.ctx, true)
	if results == nil {
		return err
	}
	for err == nil {
		var task operator.Task
		if task, err = results.Next(); err == nil {
			err = task(c)
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return errs.Join(err, results.Close())
}

func (r *ExampleResult) compare(p *plan.Plan, schema plan.Schema, out *vector.Batch, rejects []sdk.Reject) error {
	switch {
	case len(rejects) > 0 && r.Reject == "":
		return fmt.Errorf("the row was rejected: %s", rejectText(&rejects[0]))
	case len(rejects) > 0 && rejects[0].Kind != r.Reject:
		return fmt.Errorf("the row was rejected as %s, expected !%s", rejectText(&rejects[0]), r.Reject)
	case len(rejects) > 0:
		return nil
	case r.Dropped && out.Len == 0:
		return nil
	case r.Reject != "":
		return fmt.Errorf("the row was not rejected, expected !%s", r.Reject)
	case out.Len == 0 && len(r.Want) > 0:
		return fmt.Errorf("the step emitted no row")
	case r.Dropped:
		return fmt.Errorf("the step emitted %d rows, expected none", out.Len)
	case out.Len > 1:
		return fmt.Errorf("the step emitted %d rows, but an example can compare only one", out.Len)
	case out.Len == 0:
		return nil
	}
	wanted, err := exampleRow(p, schema, r.Want)
	if err != nil {
		return err
	}
	want, err := printCells(schema.Fields, wanted)
	if err != nil {
		return err
	}
	if r.Got, err = printCells(schema.Fields, out); err != nil {
		return err
	}
	var mismatches []string
	for _, name := range slices.Sorted(maps.Keys(r.Want)) {
		i := plan.FieldIndex(schema.Fields, name)
		printsAlike := bytes.Equal(want[name], r.Got[name]) // A layout may omit a part of a timestamp.
		if !printsAlike && !equalCells(&schema.Fields[i], out.Cols[i], wanted.Cols[i]) {
			mismatches = append(mismatches, fmt.Sprintf("%s is %s, expected %s", name, r.Got[name], want[name]))
		}
	}
	if len(mismatches) > 0 {
		return fmt.Errorf("%s", strings.Join(mismatches, "; "))
	}
	return nil
}

func rejectText(r *sdk.Reject) string {
	s := "!" + r.Kind
	for _, part := range []string{r.Rule, r.Field} {
		if part != "" {
			s += " " + part
		}
	}
	if r.Err != nil {
		s += ": " + r.Err.Error()
	}
	return s
}
