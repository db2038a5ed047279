package engine

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// A block has an edge to each copy of a step with @parallel. Only the first of them is among the block's readers: it gets
// all rows, and divides them between itself and the others.

// spreader is what one worker needs for such an edge.
type spreader struct {
	combine func(*vector.Batch) *vector.Batch // nil: rows travel as they are
	few     fewRows
	joins   bool // small batches wait for others

	input, loaded, some vector.Batch
	keys                []*vector.Vector
	places              [2]vector.Vector
	probe               vector.Probe
	rows                [][]int32 // by copy
}

func (w *worker) spreader(e *edge) *spreader {
	if w.spreaders == nil {
		w.spreaders = make([]*spreader, len(w.r.g.edges))
	}
	if w.spreaders[e.Number] == nil {
		s := &spreader{rows: make([][]int32, len(e.copies))}
		// Which batches share a chunk depends on the number of workers, and a batch step would see that.
		s.joins = !e.from.Endless() && !slices.ContainsFunc(w.r.job.Plan.Blocks, func(b plan.Block) bool { return b.Step != nil && b.Step.Kind == plan.StepBatch })
		if c := e.Spreading.Combiner; c != nil {
			s.combine = c.Combine()
		}
		w.spreaders[e.Number] = s
	}
	return w.spreaders[e.Number]
}

// spread sends rows of an edge's schema to the copies of its reader.
func (w *worker) spread(e *edge, sent *vector.Batch) error {
	s := w.spreader(e)
	waits := s.joins && sent.Len < frameRows/4
	if !waits || !s.few.takes(sent) {
		if err := w.spreadFew(e, s); err != nil {
			return err
		}
	}
	if !waits {
		return w.spreadBatch(e, s, sent)
	}
	return s.few.add(sent.Load(sent, nil), e.Original)
}

func (w *worker) spreadFew(e *edge, s *spreader) error {
	if s.few.rows.Len == 0 {
		return nil
	}
	defer s.few.rows.Clear()
	return w.spreadBatch(e, s, s.few.batch())
}

// spreadRest ends a chunk.
func (w *worker) spreadRest() error {
	for number, s := range w.spreaders {
		if s != nil {
			if err := w.spreadFew(w.r.g.edges[number], s); err != nil {
				return err
			}
		}
	}
	return nil
}

func (w *worker) spreadBatch(e *edge, s *spreader, sent *vector.Batch) error {
	e.Spreading.Input.Apply(&s.input, sent)
	if s.combine != nil {
		if partial := s.combine(&s.input); partial != nil {
			s.divide(partial.Cols[:len(e.Spreading.Keys)], partial.Len)
			return w.sendPartial(e, s, partial, sent.Len)
		}
	}
	switch e.Spread {
	case plan.SpreadKey:
		s.keys = s.loaded.Load(&s.input, e.Spreading.Keys).Columns(s.keys[:0], e.Spreading.Keys)
		s.divide(s.keys, sent.Len)
	case plan.SpreadEven:
		s.divide(s.placesOf(sent), sent.Len)
	default:
		sent.Load(sent, nil)
	}
	for i, to := range e.copies {
		some := sent
		if e.Spread == plan.SpreadKey || e.Spread == plan.SpreadEven {
			if len(s.rows[i]) == 0 {
				continue
			}
			some = s.some.Keep(sent, s.rows[i], nil)
		}
		if err := w.send(to, some.Load(some, nil)); err != nil {
			return err
		}
	}
	return nil
}

// divide finds the rows of each copy by their keys.
func (s *spreader) divide(keys []*vector.Vector, n int) {
	for i := range s.rows {
		s.rows[i] = s.rows[i][:0]
	}
	for row, hash := range s.probe.Hash(keys, n) {
		to := &s.rows[vector.Owner(vector.KeyGroup(hash), len(s.rows))]
		*to = append(*to, int32(row))
	}
}

// placesOf returns two columns that say where rows were read or made. Unlike turns, they do not depend on the workers.
func (s *spreader) placesOf(b *vector.Batch) []*vector.Vector {
	offsets, numbers := &s.places[0], &s.places[1]
	offsets.Reset(vector.Int, b.Len)
	numbers.Reset(vector.Int, b.Len)
	for i := range b.Len {
		if offsets.N[i], numbers.N[i] = b.Origin(i).Offset, 0; offsets.N[i] < 0 {
			offsets.N[i], numbers.N[i] = int64(b.From.Seq), int64(i)
		}
	}
	s.keys = append(s.keys[:0], offsets, numbers)
	return s.keys
}

// sendPartial sends each copy its part of the partial result of so many rows. The body of such a frame is that number,
// the number of rows that the copy is to count, and a block of package spill.
func (w *worker) sendPartial(e *edge, s *spreader, partial *vector.Batch, rows int) error {
	counted := rows
	for i, to := range e.copies {
		if len(s.rows[i]) == 0 {
			continue
		}
		x := w.r.exits[to.exit].(*edgeExit)
		h := x.base
		h.Kind, h.Flags, h.Schema, h.Rows = frame.Data, frame.Partial, x.hash, uint32(len(s.rows[i]))
		f := frame.AppendU64(frame.AppendU64(frame.Append(nil, h), uint64(rows)), uint64(counted))
		f, counted = spill.AppendBlock(f, partial, s.rows[i]), 0
		if err := cmp.Or(frame.Seal(f, 0), w.queue(to, f, len(s.rows[i]))); err != nil {
			return err
		}
	}
	return nil
}

// mergePartial gives a frame that sendPartial wrote to the step that reads an edge.
func (w *worker) mergePartial(e *edge, h frame.Header, body []byte) error {
	const head = 16
	c, ok := e.to.Op.(operator.Combiner)
	if !ok || !e.Partial || len(body) <= head {
		return errs.E(errs.Corrupt, "read edge", "%s sends partial results that %s does not take", e.From, e.To)
	}
	in := w.inst(e.to)
	if in.merge == nil {
		in.merge = c.Merge(w.number)
	}
	w.delta(e.to).in += int64(frame.U64(body, 1))
	spill.ReadBlock(&w.partial, body[head:], int(h.Rows))
	return in.merge(&w.partial, int(frame.U64(body, 0)), in)
}

// counted returns how many of some rows count as the input of the edge's reader. Rows that all copies get count once.
func (e *edge) counted(rows int) int64 {
	if e.Spread == plan.SpreadAll && e.ToCopy > 0 {
		return 0
	}
	return int64(rows)
}

// sharer is a Sender whose queue gets smaller if it is one of many.
type sharer interface{ Share(edges int) }

// shareMemory tells the edges out of the slice how many they are, and returns the number of those into it.
func (r *Run) shareMemory() (in int) {
	var out []Sender
	for _, e := range r.g.edges {
		if e.from == nil {
			in++
		} else if e.Remote {
			out = append(out, r.job.Send[e.ID])
		}
	}
	for _, to := range out {
		if to, ok := to.(sharer); ok {
			to.Share(len(out))
		}
	}
	return in
}
