package engine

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
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/llm"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Example is one row of an Examples table: one run of a step over one row. A cell is nil
// for null; columns that are not named are zero.
type Example struct {
	Block string             `json:"block"`
	Pos   plan.Pos           `json:"pos"`
	Input map[string]*string `json:"input,omitempty"`
	Right map[string]*string `json:"right,omitempty"` // a join's right row
	Want  map[string]*string `json:"want,omitempty"`  // only these are compared
	// Reject is the expected kind of rejection; "" expects one row out. Dropped expects none
	// of both.
	Reject  string `json:"reject,omitempty"`
	Dropped bool   `json:"dropped,omitempty"`
}

// ExampleResult is what came of an Example.
type ExampleResult struct {
	Example
	OK  bool                       `json:"ok"`
	Got map[string]json.RawMessage `json:"got,omitempty"` // the output row, whole
	Err string                     `json:"err,omitempty"` // why it is not OK
}

// RunExamples runs each example by itself, with the steps of the program. An error means
// that they could not be run; a failed comparison is in its result. models may be nil where no step asks one.
func RunExamples(ctx context.Context, p *plan.Plan, params map[string]string, program Program, models llm.Models, list []Example) ([]ExampleResult, error) {
	text, err := Resolve(p, params)
	if err != nil {
		return nil, err
	}
	env, err := NewEnv(p, text, sdk.NewContext(ctx, nil, text, nil))
	if err != nil {
		return nil, err
	}
	env.Models = models
	var out []ExampleResult
	for _, ex := range list {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		r := ExampleResult{Example: ex}
		if err := r.run(env, program); err != nil {
			r.Err = err.Error()
		} else {
			r.OK = true
		}
		out = append(out, r)
	}
	return out, nil
}

func (r *ExampleResult) run(env *Env, program Program) (err error) {
	b := env.plan.Find(r.Block)
	defer func() {
		if v := recover(); v != nil {
			p := newPanic(v)
			p.locate(b)
			err = p
		}
	}()
	op, err := program.Bind(env, r.Block)
	if err != nil {
		return err
	}
	if e, ok := op.(operator.Ender); ok {
		defer func() { err = joined(err, e.End()) }()
	}
	out, schemas := &collected{ctx: env.Ctx}, env.plan.Schemas
	holder, holds := op.(operator.Holder)
	if holds {
		holder.Open(&spill.Account{Budget: &spill.Budget{Workers: 1}})
		defer func() { err = joined(err, holder.Close()) }()
	}
	push := func(input int, cells map[string]*string) error {
		row, err := exampleRow(schemas[b.In[input]], cells, "")
		if err != nil {
			return err
		}
		return op.Worker(0, input)(row, out)
	}
	seal := func() error { return holder.Seal(env.Ctx) }
	steps := []func() error{func() error { return push(0, r.Input) }}
	switch {
	case len(b.In) == 2 && r.Right != nil:
		steps = append([]func() error{func() error { return push(1, r.Right) }, seal}, steps...)
	case len(b.In) == 2:
		steps = append([]func() error{seal}, steps...)
	case holds:
		steps = append(steps, seal)
	}
	if holds {
		steps = append(steps, func() error { return out.drain(holder) })
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return r.compare(schemas[b.Out], &out.rows, out.rejects)
}

// collected is the operator.Output of an example.
type collected struct {
	ctx     context.Context
	rows    vector.Batch
	rejects []sdk.Reject
}

func (c *collected) Emit(b *vector.Batch) error {
	if b.Len > 0 {
		c.rows.Append(b, nil)
	}
	return nil
}

func (c *collected) Reject(b *vector.Batch, row int, err error) error {
	c.rejects = append(c.rejects, sdk.RejectOf(b.Origin(row), err))
	return nil
}

func (c *collected) Unmatched(*vector.Batch, []int32) error {
	c.rejects = append(c.rejects, sdk.Reject{Kind: sdk.KindUnmatched})
	return nil
}

func (c *collected) Late(*vector.Batch, []int32) error {
	c.rejects = append(c.rejects, sdk.Reject{Kind: sdk.KindLate})
	return nil
}

func (c *collected) InOrder() error      { return nil }
func (c *collected) Drops(int) bool      { return false }
func (c *collected) Position(int) uint64 { return 1 }
func (c *collected) Made(b *vector.Batch, _ uint64) {
	b.From, b.Index = &vector.Origins{First: -1}, nil
}
func (c *collected) Annotate(*vector.Origins, []operator.Remark) error { return nil }
func (c *collected) Track(*operator.Progress)                          {}
func (c *collected) Context() context.Context                          { return c.ctx }

func (c *collected) drain(h operator.Holder) error {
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
	return joined(err, results.Close())
}

func (r *ExampleResult) compare(schema plan.Schema, out *vector.Batch, rejects []sdk.Reject) error {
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
		return fmt.Errorf("no row came out")
	case r.Dropped:
		return fmt.Errorf("%d rows came out, expected none", out.Len)
	case out.Len > 1:
		return fmt.Errorf("%d rows came out, an example compares one", out.Len)
	case out.Len == 0:
		return nil
	}
	// The expected cells get the form in which rows are written, so that 12 equals 12.0 for a float and times compare as times.
	wanted, err := exampleRow(schema, r.Want, "expected row: ")
	if err != nil {
		return err
	}
	var want map[string]json.RawMessage
	for row, cells := range map[*vector.Batch]*map[string]json.RawMessage{out: &r.Got, wanted: &want} {
		line, err := records.NewWriter(schema.Fields).AppendJSON(nil, row, 0)
		if err == nil {
			err = json.Unmarshal(line, cells)
		}
		if err != nil {
			return err
		}
	}
	var bad []string
	for _, name := range slices.Sorted(maps.Keys(r.Want)) {
		if !bytes.Equal(want[name], r.Got[name]) {
			bad = append(bad, fmt.Sprintf("%s is %s, expected %s", name, r.Got[name], want[name]))
		}
	}
	if len(bad) > 0 {
		return fmt.Errorf("%s", strings.Join(bad, "; "))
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

// exampleRow makes a batch of one row from cells. which begins the error of cells that are no row.
func exampleRow(schema plan.Schema, cells map[string]*string, which string) (*vector.Batch, error) {
	line, err := cellsJSON(&schema, cells)
	if err != nil {
		return nil, err
	}
	fields, err := records.NewSchema(schema.Fields, nil, false)
	if err != nil {
		return nil, err
	}
	d := fields.JSON(nil)
	if d.Decode(line, 0, 1); len(d.Rejects) > 0 {
		return nil, errs.E(errs.Invalid, "read example", "%s%s", which, rejectText(&d.Rejects[0]))
	}
	return &d.Rows, nil
}

// cellsJSON writes cells as one JSON object, by the types of the schema.
func cellsJSON(schema *plan.Schema, cells map[string]*string) ([]byte, error) {
	out := []byte{'{'}
	for _, name := range slices.Sorted(maps.Keys(cells)) {
		at := slices.IndexFunc(schema.Fields, func(f plan.Field) bool { return f.Name == name })
		if at < 0 {
			return nil, errs.E(errs.Invalid, "read example", "%s has no field %q", schema.Name, name)
		}
		if len(out) > 1 {
			out = append(out, ',')
		}
		out = appendString(out, name)
		out = append(out, ':')
		cell := cells[name]
		if cell == nil {
			out = append(out, "null"...)
			continue
		}
		f := &schema.Fields[at]
		if f.Type == "string" || f.Type == "time" { // a time is read by the layout of its field
			out = appendString(out, *cell)
			continue
		}
		v, err := rule.Value(f.Type, f.Layout, *cell)
		if err != nil {
			return nil, errs.E(errs.Invalid, "read example", "%s: %w", name, err)
		}
		if d, ok := v.(time.Duration); ok {
			v = d.String()
		}
		text, err := json.Marshal(v)
		if err != nil {
			return nil, errs.E(errs.Invalid, "read example", "%s: %w", name, err)
		}
		out = append(out, text...)
	}
	return append(out, '}'), nil
}
