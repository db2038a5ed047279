package streaming

import (
	"context"
	"io"
	"log/slog"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/pipeline/engine/exchange"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/spill"
)

// Engine is the part of a slice that processes rows. A Runner decides what the engine reads and when, and calls it
// from one goroutine. No worker is running when a method returns.
type Engine interface {
	// Begin is called once, before the state is restored. The bounded stages have run by then.
	Begin(ctx context.Context) error
	// Refresh is called at the start of each round. It reloads the bounded tables if their refresh interval has
	// elapsed.
	Refresh(ctx context.Context) error

	// RunSource, RunEdge and RunTask push rows through the blocks downstream of a source, an incoming edge and a keyed
	// step. They call next from one goroutine at a time, until it returns io.EOF.
	RunSource(ctx context.Context, source *planner.Block, next func(context.Context) (Chunk, error)) error
	RunEdge(ctx context.Context, e *planner.Edge, next func(context.Context) ([]byte, error)) error
	RunTask(ctx context.Context, step *planner.Block, results operator.Results) error

	// HandleRefused counts the rows that the external system of an at-least-once sink rejected. If the sink has a
	// dlq, it calls write to produce their dead letters.
	HandleRefused(ctx context.Context, sink *planner.Block, rows int64, write func(io.Writer) (checkpoint.Count, error)) error

	// Rows returns a number that increases whenever any block receives or emits a row.
	Rows() int64
	// Busy returns the average time that a worker has spent on rows.
	Busy() time.Duration
	// HasNewTables reports whether bounded tables have quality measurements that TakeCounts has not returned yet.
	HasNewTables() bool
	// TakeCounts returns the counts since the last call, by block, and the measurements of the bounded tables.
	TakeCounts() (map[string]checkpoint.Count, checkpoint.Tables)
}

// Chunk is a chunk of an unbounded source.
type Chunk struct {
	files.Chunk
	Split     *Split
	Unordered bool // as in connector.Piece
}

// Config describes the slice that a Runner runs.
type Config struct {
	Stream *Stream
	Slice  *planner.Slice
	Engine Engine
	Pause  *Pause                       // the Pause that the slice's steps were bound with
	Expand func(string) (string, error) // expands the run's parameters
	Log    *slog.Logger
	Budget *spill.Budget // for the sources' row stores
	// RedactErrors keeps the values of rows out of errors.
	RedactErrors bool
}

// block is a block of the slice.
type block struct {
	*planner.Block
	keyed  *operator.Keyed // set if the step keeps state by key and time
	inputs []*planner.Edge // the unbounded edges to the block

	cancelsFailures bool           // the block is a source whose rejected rows are held; see rejected.go
	copied          *copiedChanges // set if they are held by key
}

// NewRunner returns the Runner of a slice. Before calling Run, add the slice's unbounded sources and edges, and all its
// outputs.
func NewRunner(cfg Config) *Runner {
	s := &Runner{
		Stream: cfg.Stream, slice: cfg.Slice, engine: cfg.Engine, pause: cfg.Pause, expand: cfg.Expand, log: cfg.Log, budget: cfg.Budget,
		byName: map[string]*block{}, wake: make(chan struct{}, 1), progress: make([]progress, len(cfg.Slice.Blocks)),
		incoming: make([]*edgeInput, len(cfg.Slice.Edges)), redactErrors: cfg.RedactErrors,
	}
	s.n, s.pacer, s.pause.s = s.Start.N, newPacer(cfg.Slice.Plan), s
	for _, planned := range cfg.Slice.Blocks {
		b := &block{Block: planned}
		if op, ok := b.Op.(operator.Stateful); ok {
			b.keyed = op.State()
		}
		s.blocks, s.byName[b.Name] = append(s.blocks, b), b
		if b.keyed != nil && b.IsStreaming() {
			s.steps = append(s.steps, b)
		}
	}
	for _, e := range cfg.Slice.Edges {
		if e.Dst != nil && cfg.Slice.Unbounded(e) {
			to := s.blocks[e.Dst.Number]
			to.inputs = append(to.inputs, e)
		}
	}
	return s
}

// AddSource adds an unbounded source.
func (s *Runner) AddSource(in *files.Input) { s.sources = append(s.sources, newStreamSource(s, in)) }

// AddIncoming adds an unbounded edge from another slice.
func (s *Runner) AddIncoming(e *planner.Edge, from *exchange.Inbound) {
	in := &edgeInput{s: s, e: e, from: from, frames: make(chan []byte, 8), progress: progress{time: operator.NoTime}}
	s.edges, s.incoming[e.Number] = append(s.edges, in), in
}

// AddOutgoing adds an unbounded edge to another slice.
func (s *Runner) AddOutgoing(e *planner.Edge, to *exchange.Outbound) {
	s.outgoing = append(s.outgoing, &edgeOutput{Outbound: to, from: s.blocks[e.Src.Number], sent: progress{time: operator.NoTime}})
}

func (s *Runner) blockError(b *block, err error) error {
	return operator.ErrorIn(b.Block.Block, s.slice.Plan, err)
}
