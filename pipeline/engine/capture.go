package engine

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// A task captures the rows that a step in a later task needs, in the form in which the step would have received
// them. Rows that may still be rejected keep their origins: two more columns hold their offsets and original
// records, and the batch's label describes their file.

const originColumns = 2

// originLabel is the label of a batch with origins.
type originLabel struct {
	Source string
	File   *files.FileOrigin `json:",omitempty"` // nil for rows that a step generated
}

// captureExit is the exit for a channel of rows.
type captureExit struct {
	task    *taskRun
	channel Channel
	to      shuffle.Appender

	origins, originals bool
	// keys is set for the first input of a swapped join. It receives the key columns.
	keys operator.Sink
	// newFilter is set for the second input of a swapped join; see operator.Matcher.FilterByKeys.
	newFilter  func() func(*vector.Batch) []int32
	keyColumns []int

	block []byte
	size  shuffle.Size
}

// capture directs the rows of an edge to their channel.
func (t *taskRun) capture(ctx context.Context, e *edge) error {
	c := channelOf(e)
	if i := slices.IndexFunc(t.exits, func(x exit) bool { other, ok := x.(*captureExit); return ok && other.channel == c }); i >= 0 {
		e.capture = i + 1
		return nil
	}
	x := &captureExit{task: t, channel: c, to: t.appender(c), originals: e.NeedsOriginal}
	e.capture, t.flushes = t.addExit(cmp.Or(e.to, e.from), x)+1, append(t.flushes, x.flush)
	if e.to == nil {
		x.origins = e.Input == 0 || e.NeedsOriginal
		return nil
	}
	x.origins = e.Input == 0 && !e.to.CountsKeys()
	join, ok := e.to.Op.(operator.Matcher)
	if !ok {
		return nil
	}
	keys := ChannelKeys.Of(e.to.Number)
	x.keyColumns = join.Keys(e.Input)
	if e.swapped {
		x.keys = t.rowSink(keys)
	}
	if e.Input == 0 {
		return nil
	}
	filter, err := t.io.Shared(keys, func(r *shuffle.Reader) (any, error) {
		all, err := r.ReadAll()
		if err != nil {
			return nil, err
		}
		return join.FilterByKeys(ctx, all)
	})
	if filter != nil && err == nil {
		x.newFilter = filter.(func() func(*vector.Batch) []int32)
	}
	return err
}

// capture adds rows to the current chunk's output for an edge that is directed to a channel.
func (w *worker) capture(e *edge, rows *vector.Batch) error {
	return w.r.exits[e.capture-1].(*captureExit).add(w, w.slot(e.capture-1).(*captureSlot), rows)
}

// captureSlot collects the rows of one chunk.
type captureSlot struct {
	block []byte
	size  shuffle.Size
	// pending collects small batches that have the same label.
	pending vector.Batch
	label   []byte

	labelled          originLabel // what label encodes
	filter            func(*vector.Batch) []int32
	loaded, kept, all vector.Batch
}

func (s *captureSlot) Reset() { s.block, s.size = s.block[:0], shuffle.Size{} }

func (s *captureSlot) encodePending() {
	if s.pending.Len > 0 {
		s.block = shuffle.AppendBatch(s.block, s.label, &s.pending, vector.Rows(s.pending.Len))
		s.pending.Clear()
	}
}

func (x *captureExit) slot() slot {
	s := &captureSlot{}
	if x.newFilter != nil {
		s.filter = x.newFilter()
	}
	return s
}

// add adds rows to the current chunk's slot.
func (x *captureExit) add(w *worker, s *captureSlot, rows *vector.Batch) error {
	if s.filter != nil {
		rows = s.loaded.Load(rows, x.keyColumns)
		if rows = s.kept.Keep(rows, s.filter(rows), nil); rows.Len == 0 {
			return nil
		}
	}
	rows = rows.Load(rows, nil)
	if x.keys != nil {
		if err := x.keys(&vector.Batch{Cols: rows.Columns(nil, x.keyColumns), Len: rows.Len}); err != nil {
			return err
		}
	}
	before := len(s.block)
	if x.origins {
		if err := x.setLabel(s, rows); err != nil {
			return err
		}
		n := len(rows.Cols)
		s.all.Reset(n+originColumns, rows.Len)
		copy(s.all.Cols, rows.Cols)
		from, rereadable := *rows.From, s.labelled.File != nil && s.labelled.File.Split != nil
		from.Store = 0 // no other process has the store
		origins := vector.Batch{Len: rows.Len, From: &from, Index: rows.Index}
		if err := origins.Detach(s.all.Own(n), s.all.Own(n+1), x.originals && !rereadable); err != nil {
			return err
		}
		if !x.originals || rereadable {
			s.all.Cols[n+1] = nil
		}
		rows = &s.all
	}
	s.size.Add(rows, vector.Rows(rows.Len))
	if limit := min(shuffle.BatchRows, w.r.batchRows); rows.Len < limit/4 {
		if s.pending.Append(rows, nil); s.pending.Len >= limit*3/4 || s.pending.Size() >= shuffle.BlockBytes {
			s.encodePending()
		}
	} else {
		s.encodePending()
		s.block = shuffle.AppendBatch(s.block, s.label, rows, vector.Rows(rows.Len))
	}
	return w.limiter.add(w.res, len(s.block)-before)
}

// setLabel makes the slot's label describe the origins of rows, which all come from one file.
func (x *captureExit) setLabel(s *captureSlot, rows *vector.Batch) (err error) {
	label := originLabel{Source: rows.From.Source}
	var file files.FileOrigin
	if b, offset := x.task.g.Plan.Find(label.Source), rows.Origin(0).Offset; b != nil && b.Kind == plan.KindSource && offset >= 0 {
		in, err := x.task.inputOf(b.Name)
		if err != nil {
			return err
		}
		file, label.File = in.OriginAt(offset, x.originals && rows.From.Store != 0), &file
	}
	if old := s.labelled.File; s.label != nil && s.labelled.Source == label.Source && (old == nil && label.File == nil || old != nil && label.File != nil && *old == file) {
		return nil
	}
	s.encodePending()
	s.labelled = label
	s.label, err = json.Marshal(label)
	return err
}

func (x *captureExit) commit(_ context.Context, filled slot) error {
	s := filled.(*captureSlot)
	s.encodePending()
	if len(x.block) == 0 && len(s.block) >= shuffle.BlockBytes {
		return x.to(0, s.block, s.size)
	}
	if x.block, x.size = append(x.block, s.block...), x.size.Plus(s.size); len(x.block) < shuffle.BlockBytes {
		return nil
	}
	return x.flush()
}

func (x *captureExit) flush() error {
	if len(x.block) == 0 {
		return nil
	}
	block, size := x.block, x.size
	x.block, x.size = x.block[:0], shuffle.Size{}
	return x.to(0, block, size)
}

// outputExit is the exit for a sink or dlq in a task. A block of its channel holds encoded records, followed by a
// number of rows in eight bytes. Only the sum of these numbers is exact, because encoding can delay the records.
type outputExit struct {
	enc   files.Encoder
	early *files.EarlyEncoder // passes its output to add; may be nil
	to    shuffle.Appender
	byteSlot
}

// Encoder returns the encoder of the sink.
func (x *outputExit) Encoder() files.Encoder { return x.enc }

func (x *outputExit) slot() slot { return &byteSlot{} }

func (x *outputExit) commit(_ context.Context, filled slot) error {
	s := filled.(*byteSlot)
	x.rows += s.rows
	if x.early == nil {
		return x.add(s.buf)
	}
	_, err := x.early.Write(s.buf)
	return err
}

func (x *outputExit) add(records []byte) error {
	x.buf = append(x.buf, records...)
	if len(x.buf) < shuffle.BlockBytes {
		return nil
	}
	return x.flush()
}

func (x *outputExit) flush() error {
	if len(x.buf) == 0 {
		return nil
	}
	defer x.Reset()
	x.buf = binary.LittleEndian.AppendUint64(x.buf, uint64(x.rows))
	return x.to(0, x.buf, shuffle.Size{Rows: x.rows, Bytes: int64(len(x.buf))})
}

// splitOutputBlock returns the records of a block that an outputExit wrote, and their number.
func splitOutputBlock(block []byte) (records []byte, rows int64) {
	end := len(block) - 8
	return block[:end], int64(binary.LittleEndian.Uint64(block[end:]))
}

// load passes the rows of an input channel to step b, using all workers.
func (t *taskRun) load(ctx context.Context, b *block, c Channel) error {
	r, err := t.open(c)
	if err != nil {
		return err
	}
	return t.loadFrom(ctx, b, c, r)
}

func (t *taskRun) loadFrom(ctx context.Context, b *block, c Channel, r *shuffle.Reader) error {
	reader := &channelReader{ctx: ctx, task: t, b: b, kind: c.Kind(), from: r, workers: make([]channelWorker, t.job.Workers)}
	if c.Kind() == ChannelMerged {
		reader.importer(&reader.workers[0], 0) // see operator.Merger.ImportMerged
	}
	return t.runStage(ctx, &stage{holder: b}, reader)
}

// openEdge returns the reader for an edge from another slice.
func (t *taskRun) openEdge(ctx context.Context, e *edge) (chunkReader, error) {
	r, err := t.open(ChannelEdge.Of(e.ID))
	return &channelReader{ctx: ctx, task: t, b: e.to, edge: e, kind: ChannelEdge, from: r, workers: make([]channelWorker, t.job.Workers)}, err
}

// channelReader is the chunkReader of a channel. Unless it is a ChannelEdge, its rows were counted when they were
// captured.
type channelReader struct {
	ctx     context.Context
	task    *taskRun
	b       *block
	edge    *edge // set for a ChannelEdge
	kind    ChannelKind
	from    *shuffle.Reader
	workers []channelWorker
}

type channelWorker struct {
	decoded, rows vector.Batch
	origins       vector.Origins
	label         []byte // the label that origins was set up for
	importState   operator.Sink
}

func (c *channelReader) next(context.Context) (chunk, error) {
	block, err := c.from.Next()
	return chunk{block: block}, err
}

func (c *channelReader) close() error {
	c.from.Close()
	return nil
}

func (c *channelReader) load(w *worker, ch chunk) error {
	defer c.from.Release(ch.block)
	cw := &c.workers[w.number]
	return shuffle.EachBatch(ch.block.Data, &cw.decoded, func(label []byte) error {
		if c.kind == ChannelState || c.kind == ChannelMerged {
			return c.importer(cw, w.number)(&cw.decoded)
		}
		cw.rows.Cols, cw.rows.Len, cw.rows.From = cw.decoded.Cols, cw.decoded.Len, &cw.origins
		if len(label) == 0 {
			cw.origins.First = -1
		} else if err := c.attachOrigins(cw, label); err != nil {
			return err
		}
		w.enter(c.b)
		if c.edge != nil {
			return w.deliver(c.edge, &cw.rows)
		}
		return w.instance(c.b).receive(vector.Bit(c.kind == ChannelRight), &cw.rows)
	})
}

func (c *channelReader) importer(cw *channelWorker, number int) operator.Sink {
	switch {
	case cw.importState != nil:
	case c.kind == ChannelMerged:
		cw.importState = c.b.Op.(operator.Merger).ImportMerged()
	default:
		cw.importState = c.b.Op.(operator.Splitter).Import(number)
	}
	return cw.importState
}

// attachOrigins moves the origin columns of the worker's rows to their origins.
func (c *channelReader) attachOrigins(cw *channelWorker, encoded []byte) error {
	if !bytes.Equal(encoded, cw.label) {
		var label originLabel
		if err := json.Unmarshal(encoded, &label); err != nil {
			return errs.E(errs.Corrupt, "read row origins", "%w", err)
		}
		cw.origins = vector.Origins{Source: label.Source, List: cw.origins.List}
		if label.File != nil {
			in, err := c.task.inputOf(label.Source)
			if err != nil {
				return err
			}
			if records, store := in.Adopt(c.ctx, *label.File); label.File.Split != nil {
				cw.origins.Original, cw.origins.Stored, cw.origins.Store = records.Original, records.Original, store
			}
		}
		cw.label = append(cw.label[:0], encoded...)
	}
	n := len(cw.rows.Cols) - originColumns
	cw.origins.Attach(cw.rows.Cols[n], cw.rows.Cols[n+1])
	cw.rows.Cols = cw.rows.Cols[:n]
	return nil
}
