package engine

import (
	"context"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/contract"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// blockInstance is one worker's state for one block. It is also the operator.Output of a step.
type blockInstance struct {
	w *worker
	b *block

	// Used by a source. decoderOwner is the split that decoder was created for.
	decoder      *records.Decoder
	decoderOwner *files.TextReader
	readBatch    vector.Batch
	// origins holds the origins of the rows that the block reads or creates.
	origins vector.Origins

	// Used by a step.
	pushes    [2]operator.Push // by input
	merge     operator.Merge
	progress  *operator.Progress
	json      *records.Writer
	completed vector.Batch // see appendCompleted

	scope      eval.Scope
	violations []*contract.Rule
	measures   []measureFunc      // by quality rule
	routes     []conditionalRoute // by output edge; set only if some edge has a condition
	rows       []int32
	selection  vector.Batch
	loaded     vector.Batch

	partitionRows vector.Batch // see inPartition

	watermarker *streaming.Watermarker // used by a block that has an event clock
}

// conditionalRoute selects the rows for one output edge.
type conditionalRoute struct {
	condition eval.Test
	rows      []int32
	selected  vector.Batch
}

// instance returns the worker's instance of a block, and creates it on first use.
func (w *worker) instance(b *block) *blockInstance {
	if w.instances[b.Number] == nil {
		w.instances[b.Number] = &blockInstance{w: w, b: b}
	}
	return w.instances[b.Number]
}

func (in *blockInstance) compiler() *eval.Compiler {
	return &eval.Compiler{Fields: in.b.Fields, Param: func(name string) any { return in.w.r.job.Env.Param(name) }}
}

// receive passes rows to a step or a sink.
func (in *blockInstance) receive(input int, rows *vector.Batch) (err error) {
	if in.b.Op == nil {
		return in.write(rows)
	}
	if in.pushes[input] == nil {
		in.pushes[input] = in.b.Op.Worker(in.w.number, input)
	}
	if in.b.RunsUserCode() {
		in.b.activity.rows.Add(int64(rows.Len))
		defer in.b.activity.rows.Add(-int64(rows.Len))
	}
	defer in.recoverPanic(&err)
	return in.pushes[input](rows, in)
}

// Position implements operator.Output.
func (in *blockInstance) Position(n int) uint64 {
	first := in.w.position
	in.w.position += uint64(n)
	if in.b != nil && in.b.positions != nil { // a port has no block
		return in.b.positions.take(in.w, first, n)
	}
	return first
}

// InOrder implements operator.Output.
func (in *blockInstance) InOrder() error {
	_, err := in.w.limiter.order.isNext(in.w.limiter.ctx, in.w.res.seq, true)
	in.w.trace.committed.Await(in.w.res.seq)
	return err
}

// Context implements operator.Output.
func (in *blockInstance) Context() context.Context { return in.w.llmCtx }

// Cancelled implements operator.Output.
func (in *blockInstance) Cancelled() error { return in.w.cancelled() }

// Track implements operator.Output.
func (in *blockInstance) Track(at *operator.Progress) {
	in.progress = at
	if at != nil {
		at.RowBegan = &in.b.activity.rowBegan
		in.w.recorder.Enter(in.b.Name)
	} else {
		in.w.recorder.Enter("")
	}
}

// SetOrigins implements operator.Output. If a row of b is rejected later, its dead letter holds the row's JSON
// encoding in place of an original record. If JSON cannot represent the row, that record is empty.
func (in *blockInstance) SetOrigins(b *vector.Batch, seq uint64) {
	in.setOrigins(b, in.b.Name, in.b.Fields, seq)
	if in.b.Rereadable != nil {
		in.origins.Original = func(dst []byte, o sdk.Origin) ([]byte, error) { return in.appendCompleted(dst, b, int(o.Pos)) }
	}
}

func (in *blockInstance) setOrigins(b *vector.Batch, block string, fields []plan.Field, seq uint64) {
	in.origins = vector.Origins{Source: block, Split: in.origins.Split, Seq: seq, First: -1, Original: func(dst []byte, o sdk.Origin) ([]byte, error) {
		return in.appendJSON(dst, fields, b, int(o.Pos)), nil
	}}
	b.From, b.Index = &in.origins, nil
}

func (in *blockInstance) appendJSON(dst []byte, fields []plan.Field, b *vector.Batch, row int) []byte {
	if in.json == nil {
		in.json = records.NewWriter(fields)
	}
	if text, err := in.json.AppendJSON(dst, b, row); err == nil {
		return text
	}
	return dst
}

// Emit implements operator.Output. It validates the rows that a source or step has produced, and routes them to the
// block's output edges.
func (in *blockInstance) Emit(rows *vector.Batch) (err error) {
	if len(in.b.Rules)+len(in.b.Quality) > 0 {
		rows = in.loaded.Load(rows, nil)
	}
	if rows.Len > 0 && len(in.b.Rules) > 0 {
		rows, err = in.checkContract(rows)
	}
	if err != nil || rows.Len == 0 {
		return err
	}
	if !isRetraction(rows.From) {
		in.w.delta(in.b).out += int64(rows.Len)
		if len(in.b.Quality) > 0 {
			in.measure(rows)
		}
	}
	if in.b.IsStreaming() && in.b.Flow.InsertsOnly != nil {
		if err := in.checkInsertsOnly(rows); err != nil {
			return err
		}
	}
	if in.b.clock != nil {
		if rows, err = in.assignWatermarks(rows); err != nil {
			return err
		}
	}
	if in.b.conditional {
		return in.route(rows)
	}
	for _, e := range in.b.out {
		if err := in.w.push(e, rows); err != nil {
			return err
		}
	}
	return nil
}

// assignWatermarks tags rows with the watermarks of their split. It first waits for all earlier chunks.
func (in *blockInstance) assignWatermarks(rows *vector.Batch) (*vector.Batch, error) {
	if err := in.InOrder(); err != nil {
		return nil, err
	}
	w := in.w
	if in.watermarker == nil {
		in.watermarker = streaming.NewWatermarker(in.b.clock, &w.r.names, w.r.job.Env.Ctx.Log())
	}
	return in.watermarker.Assign(rows, w.split, !w.unordered), nil
}

// checkContract rejects the rows that violate the block's contract, and returns the remaining rows.
func (in *blockInstance) checkContract(rows *vector.Batch) (*vector.Batch, error) {
	in.violations = contract.Check(in.violations, in.b.Rules, rows)
	if len(in.violations) == 0 {
		return rows, nil
	}
	in.rows = in.rows[:0]
	for i, r := range in.violations {
		if r == nil {
			in.rows = append(in.rows, int32(i))
			continue
		}
		reject := &sdk.Reject{Origin: rows.Origin(i), Kind: sdk.KindContract, Rule: r.Name, Field: r.Field}
		if cause := r.Explain(rows, i); cause != nil {
			reject.Rule, reject.Err = cause.Rule, cause.Err
		}
		if err := in.reject(rows.From, reject); err != nil {
			return nil, err
		}
	}
	return in.selection.Keep(rows, in.rows, nil), nil
}

// route sends each output edge the rows that satisfy its condition. If a condition cannot be evaluated for a row,
// the row is rejected and goes to no edge.
func (in *blockInstance) route(rows *vector.Batch) error {
	if in.routes == nil {
		in.routes = make([]conditionalRoute, len(in.b.out))
		for i, e := range in.b.out {
			if e.Condition != nil {
				in.routes[i].condition = in.compiler().Test(e.Condition)
			}
		}
	}
	all := in.scope.Begin(rows)
	for i := range in.routes {
		if r := &in.routes[i]; r.condition != nil {
			r.rows = r.condition(&in.scope, all)
		}
	}
	if err := operator.RejectEach(in, rows, in.scope.Errors()); err != nil {
		return err
	}
	for i, e := range in.b.out {
		r, selected := &in.routes[i], all
		if e.Otherwise {
			r.rows = in.unroutedRows(r.rows, rows.Len)
		}
		if e.Otherwise || r.condition != nil {
			selected = in.scope.ValidRows(r.rows)
		}
		if err := in.w.push(e, r.selected.Keep(rows, selected, nil)); err != nil {
			return err
		}
	}
	return nil
}

// unroutedRows returns the rows that satisfy none of the conditions.
func (in *blockInstance) unroutedRows(dst []int32, n int) []int32 {
	dst = append(dst[:0], vector.Rows(n)...)
	for i := range in.routes {
		if r := &in.routes[i]; r.condition != nil {
			for _, row := range r.rows {
				dst[row] = -1
			}
		}
	}
	return slices.DeleteFunc(dst, func(row int32) bool { return row < 0 })
}

// write encodes rows for a sink.
func (in *blockInstance) write(rows *vector.Batch) (err error) {
	w, b := in.w, in.b
	if b.Range != nil {
		if rows, err = in.inPartition(rows); err != nil || rows.Len == 0 {
			return err
		}
	}
	if b.masked {
		rows = in.mask(rows)
	}
	var rejects []sdk.Reject
	s, d := w.slot(b.exit).(*byteSlot), w.delta(b)
	start := len(s.buf)
	s.buf = w.r.exits[b.exit].(interface{ Encoder() files.Encoder }).Encoder().Encode(s.buf, rows, func(row int, err error) {
		rejects = append(rejects, sdk.RejectOf(rows.Origin(row), err))
		rejects[len(rejects)-1].Kind = sdk.KindEncode
	})
	s.rows += int64(rows.Len - len(rejects))
	d.out += int64(rows.Len - len(rejects))
	d.bytes += int64(len(s.buf) - start)
	if err := in.rejectAll(rows.From, rejects); err != nil {
		return err
	}
	return w.limiter.add(w.res, len(s.buf)-start)
}
