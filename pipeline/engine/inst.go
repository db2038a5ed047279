package engine

import (
	"context"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/contract"
	"github.com/runink/runink/pipeline/expr/eval"
	"github.com/runink/runink/pipeline/format/records"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// inst is what one worker has for one block. It is the operator.Output of a step.
type inst struct {
	w *worker
	b *block

	// Of a source. decodes is the split that decoder is for.
	decoder *records.Decoder
	decodes *sourceRoot
	read    vector.Batch
	// from are the origins of the rows that the block reads or makes.
	from vector.Origins

	// Of a step.
	pushes  [2]operator.Push // by input
	merge   operator.Merge
	tracked *operator.Progress
	json    *records.Writer

	scope    eval.Scope
	broken   []*contract.Rule
	measures []measure // by quality rule
	readers  []reader  // by edge of the output, if some have conditions
	rows     []int32
	kept     vector.Batch
	loaded   vector.Batch

	// Of a block with a clock.
	timed, marked vector.Batch
	markedFrom    vector.Origins
	marks         []int64
}

// reader is what chooses the rows of an edge.
type reader struct {
	holds eval.Test
	rows  []int32
	taken vector.Batch
}

// inst returns the worker's instance of a block, made at its first use.
func (w *worker) inst(b *block) *inst {
	if w.insts[b.Number] == nil {
		w.insts[b.Number] = &inst{w: w, b: b}
	}
	return w.insts[b.Number]
}

func (in *inst) compiler() *eval.Compiler {
	return &eval.Compiler{Fields: in.b.Fields, Param: func(name string) any { return in.w.r.job.Env.Param(name) }}
}

func (in *inst) call(input int, rows *vector.Batch) (err error) {
	if in.pushes[input] == nil {
		in.pushes[input] = in.b.Op.Worker(in.w.number, input)
	}
	defer in.caught(&err)
	return in.pushes[input](rows, in)
}

// Position implements operator.Output.
func (in *inst) Position(n int) uint64 {
	in.w.position += uint64(n)
	return in.w.position - uint64(n)
}

// InOrder implements operator.Output.
func (in *inst) InOrder() error {
	_, err := in.w.held.order.turn(in.w.held.ctx, in.w.res.seq, true)
	return err
}

// Context implements operator.Output.
func (in *inst) Context() context.Context { return in.w.asking }

// Track implements operator.Output.
func (in *inst) Track(at *operator.Progress) {
	if in.tracked = at; at != nil {
		in.w.note.Enter(in.b.Name)
	} else {
		in.w.note.Enter("")
	}
}

// Made implements operator.Output. For whoever rejects such a row, its record is the row as JSON, if JSON can express it.
func (in *inst) Made(b *vector.Batch, seq uint64) { in.makes(b, in.b.Name, in.b.Fields, seq) }

func (in *inst) makes(b *vector.Batch, block string, fields []plan.Field, seq uint64) {
	in.from = vector.Origins{Source: block, Split: in.from.Split, Seq: seq, First: -1, Original: func(dst []byte, o sdk.Origin) ([]byte, error) {
		if in.json == nil {
			in.json = records.NewWriter(fields)
		}
		if row, err := in.json.AppendJSON(dst, b, int(o.Pos)); err == nil {
			return row, nil
		}
		return dst, nil
	}}
	b.From, b.Index = &in.from, nil
}

// Emit implements operator.Output. It checks and routes what a source or step has made.
func (in *inst) Emit(rows *vector.Batch) (err error) {
	if len(in.b.Rules)+len(in.b.Quality) > 0 {
		rows = in.loaded.Load(rows, nil)
	}
	if rows.Len > 0 && len(in.b.Rules) > 0 {
		rows, err = in.check(rows)
	}
	if err != nil || rows.Len == 0 {
		return err
	}
	in.w.delta(in.b).out += int64(rows.Len)
	if len(in.b.Quality) > 0 {
		in.measure(rows)
	}
	if in.b.clock != nil {
		if rows, err = in.clock(rows); err != nil {
			return err
		}
	}
	if in.b.cond {
		return in.route(rows)
	}
	for _, e := range in.b.out {
		if err := in.w.push(e, rows); err != nil {
			return err
		}
	}
	return nil
}

// check rejects the rows that break the block's contract, and returns the others.
func (in *inst) check(rows *vector.Batch) (*vector.Batch, error) {
	if in.broken = contract.Check(in.broken, in.b.Rules, rows); len(in.broken) == 0 {
		return rows, nil
	}
	in.rows = in.rows[:0]
	for i, r := range in.broken {
		if r == nil {
			in.rows = append(in.rows, int32(i))
		} else if err := in.reject(rows.From, &sdk.Reject{Origin: rows.Origin(i), Kind: sdk.KindContract, Rule: r.Name, Field: r.Field}); err != nil {
			return nil, err
		}
	}
	return in.kept.Keep(rows, in.rows, nil), nil
}

// route gives each conditional reader its rows. A row for which a condition fails is rejected, and goes to none of them.
func (in *inst) route(rows *vector.Batch) error {
	if in.readers == nil {
		in.readers = make([]reader, len(in.b.out))
		for i, e := range in.b.out {
			if e.Condition != nil {
				in.readers[i].holds = in.compiler().Test(e.Condition)
			}
		}
	}
	all := in.scope.Begin(rows)
	for i := range in.readers {
		if r := &in.readers[i]; r.holds != nil {
			r.rows = r.holds(&in.scope, all)
		}
	}
	if err := operator.RejectEach(in, rows, in.scope.Errors()); err != nil {
		return err
	}
	for i, e := range in.b.out {
		r, some := &in.readers[i], all
		if e.Otherwise {
			r.rows = in.untaken(r.rows, rows.Len)
		}
		if e.Otherwise || r.holds != nil {
			some = in.scope.Good(r.rows)
		}
		if err := in.w.push(e, r.taken.Keep(rows, some, nil)); err != nil {
			return err
		}
	}
	return nil
}

// untaken returns the rows that no condition has taken.
func (in *inst) untaken(dst []int32, n int) []int32 {
	dst = append(dst[:0], vector.Rows(n)...)
	for i := range in.readers {
		if r := &in.readers[i]; r.holds != nil {
			for _, row := range r.rows {
				dst[row] = -1
			}
		}
	}
	return slices.DeleteFunc(dst, func(row int32) bool { return row < 0 })
}

// write encodes rows for a sink.
func (in *inst) write(rows *vector.Batch) error {
	w, b := in.w, in.b
	if b.masked {
		rows = in.mask(rows)
	}
	var refused []sdk.Reject
	s, d := w.slot(b.exit).(*byteSlot), w.delta(b)
	at := len(s.buf)
	s.buf = w.r.exits[b.exit].(interface{ encoder() encoder }).encoder().encode(s.buf, rows, func(row int, err error) {
		refused = append(refused, sdk.RejectOf(rows.Origin(row), err))
		refused[len(refused)-1].Kind = sdk.KindEncode
	})
	s.rows += int64(rows.Len - len(refused))
	d.out += int64(rows.Len - len(refused))
	d.bytes += int64(len(s.buf) - at)
	if err := in.rejectAll(rows.From, refused); err != nil {
		return err
	}
	return w.held.add(w.res, len(s.buf)-at)
}
