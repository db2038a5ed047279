package engine

import (
	"context"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/shuffle"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/sdk/connector"
)

// The tasks of a run write a staged sink in one of two ways. If its files are independent, each task that produces
// rows stages its own files at once. Otherwise a file needs the rows of all tasks, in order. The tasks then store their
// records in ChannelRecords, in buckets by file name, for a later TaskWrite, or for a TaskEncode and a TaskUpload.
//
// If the sink keeps a copy, the TaskWrites and TaskEncodes also write ChannelFragments; see files.Output.SharesEncoding.
// For other such sinks, the tasks that produce the records also write ChannelOutput.
//
// Those three kinds of task open their inputs as the channels numbered 0, 1 and so on of one kind.

// SinkResult is what a task has done for an output.
type SinkResult struct {
	files.Staged
	// Buckets holds the bytes in each partition of ChannelRecords that has any.
	Buckets map[int]int64 `json:",omitempty"`
	// Segments describes the partitions of ChannelEncoded.
	Segments []files.Segment `json:",omitempty"`
	// IsStale is true if a TaskUpload has staged nothing, because its segments have been encoded again with other bytes.
	IsStale bool `json:",omitempty"`
	// Part is the result of a TaskStore. It has no row count.
	Part *files.Part `json:",omitempty"`
}

// ChunkPlan is the chunk that a TaskUpload stages.
type ChunkPlan struct {
	URI    string
	Number int
	Upload string `json:",omitempty"`
	IsLast bool   `json:",omitempty"`
	// Segments describes the task's inputs. The last chunk of a file also has all of the file's indexes.
	Segments []files.Segment
}

// StagedSinkInfo describes a staged sink of a slice.
type StagedSinkInfo struct {
	StepInfo
	Plan *plan.Block
	// HasSegments is true if several tasks can encode one file.
	HasSegments bool
}

// StagedSinks returns the staged sinks of the slice.
func (d *Division) StagedSinks() (sinks []StagedSinkInfo, _ error) {
	for _, b := range d.run.g.blocks {
		if !b.IsStaged() {
			continue
		}
		sink, err := d.run.stagedSink(b)
		if err != nil {
			return nil, d.run.blockError(b, err)
		}
		sinks = append(sinks, StagedSinkInfo{stepInfo(b), sink.Block, sink.HasSegments()})
	}
	return sinks, nil
}

// outputChannels returns the channels to which tasks may write the records of an output.
func outputChannels(b *block) (channels []Channel) {
	if b.IsStaged() {
		channels = append(channels, ChannelRecords.Of(b.Number))
	}
	if !b.IsOnlyStaged() {
		channels = append(channels, ChannelOutput.Of(b.Number))
	}
	return channels
}

func (r *Run) stagedSink(b *block) (*files.StagedSink, error) {
	if r.job.Stage == nil {
		return nil, errMissingIO("connector", b.Name)
	}
	out, err := r.outputOf(b)
	return &files.StagedSink{Output: out, Stage: r.job.Stage, Memory: r.job.Memory}, err
}

func (r *Run) outputOf(b *block) (files.Output, error) {
	enc, err := r.encoderOf(b.Block)
	if err != nil {
		return files.Output{}, err
	}
	uri, err := r.job.Env.URI(b.Block.Block)
	out := files.Output{Block: b.Block.Block, URI: uri, Encoder: enc, Scratch: r.job.Scratch}
	if r.task != nil {
		out.Account = &spill.Account{Budget: r.task.budget}
	}
	return out, err
}

func (t *taskRun) setSinkResult(b *block, result SinkResult) {
	mapsx.Set(&t.result.Sinks, b.Number, result)
}

// handOverFunc writes records, and may keep their memory. It returns an empty buffer that the caller owns instead.
type handOverFunc func(records []byte) (spare []byte, _ error)

// stagedExit is the exit for a staged sink in a task.
type stagedExit struct {
	sink  *files.StagedSink
	write handOverFunc
	copy  *outputExit // may be nil
}

// Encoder returns the encoder of the sink.
func (x *stagedExit) Encoder() files.Encoder { return x.sink.Encoder }

func (x *stagedExit) slot() slot { return &byteSlot{} }

func (x *stagedExit) commit(ctx context.Context, filled slot) (err error) {
	if x.copy != nil {
		if err := x.copy.commit(ctx, filled); err != nil {
			return err
		}
	}
	s := filled.(*byteSlot)
	s.buf, err = x.write(s.buf)
	return err
}

// captureStaged directs the records of a staged sink to its connector or to its channel.
func (t *taskRun) captureStaged(ctx context.Context, b *block) error {
	if err := t.checkMask(b); err != nil {
		return err
	}
	sink, err := t.stagedSink(b)
	if err != nil {
		return err
	}
	x := &stagedExit{sink: sink}
	b.exit = t.addExit(b, x)
	if b.KeepsCopy() && !sink.SharesEncoding() {
		x.copy = t.newOutputExit(b, &sink.Output)
	}
	if b.HasIndependentFiles() {
		x.write = t.newStagedWriter(ctx, b, sink, false).HandOver
		return nil
	}
	x.write = t.encodeEarly(b, &sink.Output)
	return nil
}

// encodeEarly is like bucketRecords, but encodes the records first if it can; see files.EarlyEncoder.
func (t *taskRun) encodeEarly(b *block, out *files.Output) handOverFunc {
	var toBuckets func(records []byte) error
	enc := t.newEarlyEncoder(b, out, func(records []byte) error { return toBuckets(records) })
	toBuckets = t.bucketRecords(b, out, t.Buckets) // Its flush must come later.
	if enc == nil {
		return func(records []byte) ([]byte, error) { return records[:0], toBuckets(records) }
	}
	return enc.HandOver
}

// newEarlyEncoder is like files.Output.NewEarlyEncoder. The encoder ends with the task.
func (t *taskRun) newEarlyEncoder(b *block, out *files.Output, to func(records []byte) error) *files.EarlyEncoder {
	enc := out.NewEarlyEncoder(to)
	if enc != nil {
		t.discards = append(t.discards, enc.Discard)
		t.flushes = append(t.flushes, func() error { return t.blockError(b, enc.Finish()) })
	}
	return enc
}

// bucketRecords returns a function that divides records among n partitions of ChannelRecords.
func (t *taskRun) bucketRecords(b *block, out *files.Output, n int) func(records []byte) error {
	buckets := &bucketWriter{to: t.appender(ChannelRecords.Of(b.Number)), pending: map[int][]byte{}, sizes: map[int]int64{}}
	t.flushes = append(t.flushes, func() error {
		t.setSinkResult(b, SinkResult{Buckets: buckets.sizes})
		return buckets.flush()
	})
	return func(records []byte) error { return out.RecordsByBucket(records, n, buckets.add) }
}

// newStagedWriter returns a writer that ends with the task.
func (t *taskRun) newStagedWriter(ctx context.Context, b *block, sink *files.StagedSink, isOnly bool) *files.StagedWriter {
	w := sink.NewWriter(ctx, t.Ordinal)
	if sink.SharesEncoding() {
		w.CopyTo(t.byteSink(ChannelFragments.Of(b.Number)))
	}
	t.discards = append(t.discards, w.Discard)
	t.flushes = append(t.flushes, func() error {
		staged, err := w.Finish(isOnly)
		t.setSinkResult(b, SinkResult{Staged: staged})
		return t.blockError(b, err)
	})
	return w
}

// maxBucketedBytes limits the records that a task buffers for all buckets of a sink.
const maxBucketedBytes = 4 << 20

// bucketWriter combines the records of each bucket into blocks.
type bucketWriter struct {
	to       shuffle.Appender
	pending  map[int][]byte
	buffered int
	sizes    map[int]int64
}

func (w *bucketWriter) add(bucket int, records []byte) error {
	if len(records) == 0 {
		return nil
	}
	w.sizes[bucket] += int64(len(records))
	if len(w.pending[bucket]) == 0 && len(records) >= shuffle.BlockBytes {
		return w.to(bucket, records, shuffle.Size{Bytes: int64(len(records))})
	}
	w.pending[bucket] = append(w.pending[bucket], records...)
	w.buffered += len(records)
	if w.buffered >= maxBucketedBytes {
		return w.flush()
	}
	if len(w.pending[bucket]) >= shuffle.BlockBytes {
		return w.flushBucket(bucket)
	}
	return nil
}

func (w *bucketWriter) flushBucket(bucket int) error {
	block := w.pending[bucket]
	if len(block) == 0 {
		return nil
	}
	w.pending[bucket] = block[:0]
	w.buffered -= len(block)
	return w.to(bucket, block, shuffle.Size{Bytes: int64(len(block))})
}

// flush writes all buckets, and frees their buffers.
func (w *bucketWriter) flush() error {
	for _, bucket := range slices.Sorted(maps.Keys(w.pending)) {
		if err := w.flushBucket(bucket); err != nil {
			return err
		}
	}
	clear(w.pending)
	return nil
}

// runSinkTask runs a TaskWrite, a TaskEncode or a TaskUpload.
func (t *taskRun) runSinkTask(ctx context.Context, b *block) error {
	sink, err := t.stagedSink(b)
	if err != nil {
		return err
	}
	return t.runBetweenStages(b, func(*countDelta) error {
		switch t.Kind {
		case TaskWrite:
			return t.copyRecords(t.newStagedWriter(ctx, b, sink, true))
		case TaskEncode:
			return t.encodeSegments(b, sink)
		}
		return t.uploadChunk(ctx, b, sink)
	})
}

func (t *taskRun) copyRecords(to io.Writer) error {
	for i := 0; ; i++ {
		from := t.io.Open(ChannelRecords.Of(i))
		if from == nil {
			return nil
		}
		err := eachBlock(from, func(data []byte) error {
			_, err := to.Write(data)
			return err
		})
		if err != nil {
			return err
		}
	}
}

// eachBlock passes the blocks of a reader to f, which must not retain them, and closes the reader.
func eachBlock(from *shuffle.Reader, f func(data []byte) error) error {
	defer from.Close()
	for {
		block, err := from.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		if err := f(block.Data); err != nil {
			return err
		}
		from.Release(block)
	}
}

func (t *taskRun) encodeSegments(b *block, sink *files.StagedSink) error {
	to := t.appender(ChannelEncoded.Of(b.Number))
	w := sink.NewSegmentWriter(func(number int, data []byte) error {
		return to(number, data, shuffle.Size{Bytes: int64(len(data))})
	})
	if sink.SharesEncoding() {
		w.CopyTo(t.byteSink(ChannelFragments.Of(b.Number)))
	}
	if err := t.copyRecords(w); err != nil {
		w.Discard()
		return err
	}
	segments, err := w.Finish()
	t.setSinkResult(b, SinkResult{Segments: segments})
	return err
}

func (t *taskRun) uploadChunk(ctx context.Context, b *block, sink *files.StagedSink) (err error) {
	chunk := connector.Chunk{URI: t.Chunk.URI, Number: t.Chunk.Number, Upload: t.Chunk.Upload}
	if chunk.Number == 1 {
		if chunk.Data, err = sink.FileHeader(); err != nil {
			return err
		}
	}
	var size int
	for _, segment := range t.Chunk.Segments {
		size += int(segment.Bytes)
	}
	chunk.Data = files.GrowChunk(chunk.Data, size, size+size/4)
	var index []byte
	for i, segment := range t.Chunk.Segments {
		to := &chunk.Data
		if segment.IsIndex {
			to = &index
		}
		start := len(*to)
		if *to, err = t.appendInput(*to, ChannelEncoded.Of(i)); err != nil {
			return err
		}
		if !segment.Holds((*to)[start:]) {
			t.setSinkResult(b, SinkResult{IsStale: true})
			return nil
		}
	}
	if t.Chunk.IsLast {
		footer, err := sink.FileFooter(index)
		if err != nil {
			return err
		}
		chunk.Data = append(chunk.Data, footer...)
	}
	staged, err := sink.StageChunk(ctx, chunk)
	t.setSinkResult(b, SinkResult{Staged: staged})
	return err
}

// appendInput appends the blocks of an input to dst.
func (t *taskRun) appendInput(dst []byte, c Channel) ([]byte, error) {
	from, err := t.open(c)
	if err != nil {
		return nil, err
	}
	err = eachBlock(from, func(data []byte) error {
		dst = append(dst, data...)
		return nil
	})
	return dst, err
}
