package engine

import (
	"bytes"
	"context"
	"io"
	"slices"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/pipeline/engine/streaming"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/sdk"
)

// streamEngine implements streaming.Engine. A streaming.Runner calls it to run the unbounded stages of a slice.
type streamEngine struct {
	r           *Run
	refreshedAt time.Time // when the bounded stages last ran
	tables      checkpoint.Tables
	lastCounts  map[string]Count // the totals at the last snapshot
}

func (r *Run) newStreamRunner(pause *streaming.Pause, budget *spill.Budget) *streaming.Runner {
	runner := streaming.NewRunner(streaming.Config{
		Stream: r.job.Stream, Slice: r.g.Slice, Engine: &streamEngine{r: r}, Pause: pause, Expand: r.job.Env.Expand, Log: r.job.Env.Ctx.Log(),
		Budget: budget, RedactErrors: r.job.RedactErrors,
	})
	for _, t := range r.g.unbounded {
		if t.source != nil {
			runner.AddSource(t.source.input)
		}
	}
	return runner
}

// Begin implements streaming.Engine.
func (s *streamEngine) Begin(ctx context.Context) error {
	for i := range s.r.g.unbounded {
		t := &s.r.g.unbounded[i]
		t.reach = s.r.g.reach(t)
	}
	return errs.Join(s.sealJoins(ctx), s.releaseTables())
}

// RunSource implements streaming.Engine.
func (s *streamEngine) RunSource(ctx context.Context, source *planner.Block, next func(context.Context) (streaming.Chunk, error)) error {
	g := s.r.g
	b := g.blocks[source.Number]
	at := slices.IndexFunc(g.unbounded, func(t stage) bool { return t.source == b })
	return s.runAvailable(ctx, &g.unbounded[at], &roundReader{b: b, nextChunk: next})
}

// RunEdge implements streaming.Engine.
func (s *streamEngine) RunEdge(ctx context.Context, incoming *planner.Edge, next func(context.Context) ([]byte, error)) error {
	g := s.r.g
	e := g.edges[incoming.Number]
	at := slices.IndexFunc(g.unbounded, func(t stage) bool { return t.in == e })
	return s.runAvailable(ctx, &g.unbounded[at], &frameReader{e: e, nextFrame: next})
}

// RunTask implements streaming.Engine.
func (s *streamEngine) RunTask(ctx context.Context, step *planner.Block, results operator.Results) error {
	b := s.r.g.blocks[step.Number]
	if b.results == nil {
		b.results = &stage{holder: b}
		b.results.reach = s.r.g.reach(b.results)
	}
	return s.runAvailable(ctx, b.results, &resultsReader{b: b, results: results})
}

// runAvailable runs a stage on the data that is currently available from its reader. It then drains the stage's
// joins. This is needed because a join whose right side has spilled to disk holds its rows back until it is drained.
func (s *streamEngine) runAvailable(ctx context.Context, t *stage, from chunkReader) error {
	err := s.r.runStage(ctx, t, from)
	for _, b := range t.reach.steps {
		if b.holder != nil && b.keyed == nil && err == nil {
			err = s.r.drain(ctx, nil, b, 0, false)
		}
	}
	return err
}

// roundReader is the chunkReader of an unbounded source for one round.
type roundReader struct {
	b         *block
	nextChunk func(context.Context) (streaming.Chunk, error)
}

func (s *roundReader) next(ctx context.Context) (chunk, error) {
	c, err := s.nextChunk(ctx)
	return chunk{source: c.Chunk, split: c.Split, unordered: c.Unordered}, err
}

func (s *roundReader) load(w *worker, c chunk) error {
	w.split, w.unordered = c.split, c.unordered
	return w.loadSource(s.b, &c)
}

func (s *roundReader) close() error { return nil }

// HandleRefused implements streaming.Engine.
func (s *streamEngine) HandleRefused(ctx context.Context, sink *planner.Block, rows int64, write func(io.Writer) (checkpoint.Count, error)) error {
	r := s.r
	deltas := make([]countDelta, len(r.g.blocks))
	deltas[sink.Number].out, deltas[sink.Number].rejected[kindIndex(sdk.KindRefused)] = -rows, rows
	defer r.counts.add(deltas, nil, time.Now())
	if sink.DLQ == "" {
		return nil
	}
	dlq := r.g.byName[sink.DLQ]
	if dlq == nil {
		return errs.E(errs.Invalid, "store refused rows", "%s is in another slice", sink.DLQ).WithHint("remove @requires and @affinity from it")
	}
	var lines bytes.Buffer
	c, err := write(&lines)
	if err != nil {
		return err
	}
	deltas[dlq.Number] = countDelta{in: rows, out: rows, bytes: c.Bytes}
	return r.exits[dlq.exit].commit(ctx, &byteSlot{buf: lines.Bytes(), rows: rows})
}

// Rows implements streaming.Engine.
func (s *streamEngine) Rows() int64 { return s.r.counts.rows() }

// Busy implements streaming.Engine.
func (s *streamEngine) Busy() (busy time.Duration) {
	for _, u := range s.r.Usage() {
		busy += u.Busy / time.Duration(s.r.job.Workers)
	}
	return busy
}

// HasNewTables implements streaming.Engine.
func (s *streamEngine) HasNewTables() bool { return s.tables.New }

// TakeCounts implements streaming.Engine.
func (s *streamEngine) TakeCounts() (map[string]checkpoint.Count, checkpoint.Tables) {
	totals, deltas := s.r.Counts(), map[string]checkpoint.Count{}
	s.r.counts.clearMeasures()
	for name, c := range totals {
		old := s.lastCounts[name]
		d := checkpoint.Count{In: c.In - old.In, Out: c.Out - old.Out, Bytes: c.Bytes - old.Bytes, TopReason: c.Why, TopReasonRows: c.WhyRows, Measures: c.Measures}
		for kind, n := range c.Rejected {
			mapsx.Set(&d.Rejected, kind, n-old.Rejected[kind])
		}
		if b := s.r.g.byName[name]; b != nil && b.input != nil {
			d.Snapshot = b.input.Snapshot()
		}
		if d.In+d.Out > 0 {
			deltas[name] = d
		}
	}
	tables := s.tables
	s.lastCounts, s.tables.New = totals, false
	return deltas, tables
}
