package engine

import (
	"io"

	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/sdk"
	"github.com/runink/runink/sdk/frame"
)

// Batch is the type-erased view of *sdk.Batch[T].
type Batch interface {
	Len() int
	Meta() *sdk.Head
	Reset()
	DropLast()
}

// Type is what the engine must be able to do with the rows of one schema without knowing
// their type. Implementations are safe for concurrent use.
type Type interface {
	// Name and Hash are the schema's name and the first 8 bytes of its digest.
	Name() string
	Hash() uint64
	// New makes an empty batch.
	New() Batch
	// Take appends to dst the rows of src whose sel is true, with their origins. The rows
	// may share memory with src.
	Take(dst, src Batch, sel []bool)
	// Pick is Take of the rows with these numbers.
	Pick(dst, src Batch, rows []int)
	// Keep appends to dst the rows of src, which stay valid when src is used again.
	Keep(dst, src Batch)
	// Encode appends the rows' columns in the form of package frame; Decode appends rows
	// from columns and leaves their origins to the caller.
	Encode(dst []byte, b Batch) []byte
	Decode(c *frame.Cols, b Batch)
	// AppendJSON appends row i as one JSON object.
	AppendJSON(dst []byte, b Batch, i int) ([]byte, error)
	// JSON makes a decoder of JSON lines for one worker.
	JSON() ChunkDecoder
}

// ChunkDecoder turns the bytes of a chunk into rows: it appends the good ones to b with
// their origins and the others to b's rejects. It returns how many bytes it used: all of
// them, or those of whole records once b has limit rows. One worker uses one decoder.
type ChunkDecoder interface {
	DecodeChunk(data []byte, limit int, b Batch) (n int, err error)
}

// Encoder writes rows in the format of a sink. Rows that cannot be written go to the
// batch's rejects.
type Encoder interface {
	Type() Type
	// Header is written once, before the first row; nil if the format has none.
	Header() []byte
	Encode(dst []byte, b Batch) (out []byte, written int)
}

// Packer is an Encoder whose file is more than its rows one after the other.
type Packer interface {
	Encoder
	// Pack begins the file. What Encode returned is written to the result in order, one chunk's a
	// call; Close writes the end of the file and leaves w open.
	Pack(w io.Writer) (io.WriteCloser, error)
}

// Step is what a step block does: a Stage, an Aggregator or a Joiner.
type Step interface {
	In() Type
	Out() Type
}

// Stage is a step that handles each batch by itself.
type Stage interface {
	Step
	// Runner makes what one worker uses.
	Runner() Runner
}

// Runner appends the results of in to out (which is empty and has in's origins' bytes)
// and rejected rows to out's rejects. An error ends the run.
type Runner interface {
	Run(in, out Batch) error
}

// Aggregator is a step whose output starts when its input ended.
type Aggregator interface {
	Step
	// Partial makes the state of one chunk.
	Partial() Partial
	// Total makes the state all chunks are merged into, in order.
	Total(room Room) Total
}

// Room is what the state of a step may take. The result does not depend on it.
type Room struct {
	// Scratch takes what does not fit the memory. Nil: there is no disk, and everything stays in
	// memory.
	Scratch scratch.Space
	Memory  int64 // bytes that the slice may give to such a state; 0 is a default
	// Workers is how many goroutines may work on a state once it is complete; 0 is one.
	Workers int
}

// Partial is the state of one chunk, used by one worker at a time.
type Partial interface {
	Reset()
	// Add takes the rows of a batch; rejected ones are appended to in's rejects.
	Add(in Batch) error
}

// Total is the merged state. Merge is called by one goroutine at a time; after the last
// one Len and Fill may be called by several. Where a Total is an io.Closer, too, it is
// closed when the slice has ended.
type Total interface {
	Merge(p Partial) error
	Len() int
	// Fill appends the results [from, to), in the order of the step: that of its keys' first
	// rows, where nothing else is said. It is called once for each part of the results; all
	// but the last have the same length, so that a state on disk can be read in one go.
	Fill(out Batch, from, to int) error
}

// Preparer is a Total that does a part of Merge's work outside the order of the chunks.
type Preparer interface {
	// Prepare is called by the worker that has made the state of a chunk; several may call it at
	// once, and beside Merge.
	Prepare(p Partial)
}

// Joiner is a step whose right side is loaded first.
type Joiner interface {
	Step
	Right() Type
	// Build makes an empty right side. It goes to disk where it does not fit the room; without a
	// disk it refuses to grow.
	Build(room Room) Build
}

// Build is a loaded right side. Add is called by one goroutine at a time and in order,
// with batches whose memory may be kept; after the last one Runner may be called.
type Build interface {
	Add(right Batch) error
	Runner() JoinRunner
	// Disk is the right side on disk, nil where it is in memory. Workers may ask at any time: once
	// it is there, they write rows for it with Scatter, which saves Add the work.
	Disk() *rightSide
	Scatter(right Batch, into *scatteredRows)
	// Close gives temporary files back.
	Close() error
}

// JoinRunner is a Runner that says which rows of the last input found no partner. The
// engine decides what becomes of them; they are not in the rejects.
type JoinRunner interface {
	Runner
	Misses() []bool
	// Hashes appends a hash of each row's key, 0 for a row without one. Rows of the right side are
	// on disk by the same hash.
	Hashes(left Batch, dst []uint64) []uint64
	// RunWith is Run with rows from disk: some of them have the key of the left row that their
	// number counts from 0.
	RunWith(left Batch, partners []record, out Batch) error
}

// Cond evaluates an edge's condition: hit[i] becomes whether row i is taken. Where it
// cannot be evaluated it sets fails[i] and returns true; such a row is rejected.
type Cond func(b Batch, hit []bool, fails []error) bool

// Checker removes the rows that break a contract and appends them to b's rejects.
type Checker func(b Batch)

// Projector appends the rows of src to dst, which has another type, with their origins.
type Projector func(dst, src Batch)

// Table holds the stages of a plan. Its makers are called once for each worker.
type Table struct {
	Types    map[string]Type           // by schema
	Sources  map[string]Decoder        // by source block: a TextDecoder or what ColumnsOf made
	Steps    map[string]Step           // by step block
	Checks   map[string]func() Checker // by block with a contract
	Conds    map[int]func() Cond       // by edge with a condition
	Projects map[[2]string]Projector   // by schema from and to
	Sinks    map[string]Encoder        // by sink block
	Measures map[RuleOf]func() Measure // by quality rule that reads rows
	Keys     map[KeysOf]KeyHasher      // by edge to a step that counts keys
	Masks    map[string]Projector      // by sink that has pii columns: to rows of the same type
}

// NewTable returns a table with empty maps.
func NewTable() *Table {
	return &Table{
		Types: map[string]Type{}, Sources: map[string]Decoder{}, Steps: map[string]Step{},
		Checks: map[string]func() Checker{}, Conds: map[int]func() Cond{},
		Projects: map[[2]string]Projector{}, Sinks: map[string]Encoder{}, Measures: map[RuleOf]func() Measure{},
		Keys: map[KeysOf]KeyHasher{}, Masks: map[string]Projector{},
	}
}

// Builder makes the table of a run, whose parameters and secrets env holds.
type Builder func(env *Env) (*Table, error)
