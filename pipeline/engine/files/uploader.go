package files

import (
	"context"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/parallel"
	"github.com/runink/runink/sdk/connector"
)

// StageFunc passes chunks to the connector of a staged sink, like connector.Stager.Stage. It is safe for concurrent use.
type StageFunc func(ctx context.Context, sink *plan.Block, chunks []connector.Chunk) ([]connector.Receipt, error)

// maxOptionalTries is how often a process tries to stage the same chunks of a sink that keeps a copy.
const maxOptionalTries = 3

// GivingUp returns a function that repeats a failed call for a sink that keeps a copy. If that does not help, all later
// calls for the sink fail at once, so that the tasks of a process do not each wait for an unavailable system.
func (stage StageFunc) GivingUp() StageFunc {
	var failures sync.Map // by sink name
	return func(ctx context.Context, sink *plan.Block, chunks []connector.Chunk) ([]connector.Receipt, error) {
		for try := 1; ; try++ {
			if err, ok := failures.Load(sink.Name); ok {
				return nil, err.(error)
			}
			receipts, err := stage(ctx, sink, chunks)
			if err == nil || !sink.KeepsCopy() || ctx.Err() != nil {
				return receipts, err
			}
			if try == maxOptionalTries {
				failures.Store(sink.Name, err)
			}
		}
	}
}

// Staged describes what has been staged for a sink.
type Staged struct {
	Receipts []connector.Receipt `json:",omitempty"`
	Bytes    int64               `json:",omitempty"`
	// Failure is why a sink that keeps a copy has not staged all its chunks. The copy is published instead.
	Failure string `json:",omitempty"`
}

// maxBatchChunks limits the chunks of one request, which the connector uploads concurrently.
const maxBatchChunks = 64

// uploader stages chunks in batches. One batch is on its way while the next is being filled. The chunks of a file
// must be consecutive and in order.
type uploader struct {
	sink   *StagedSink
	ctx    context.Context
	cancel context.CancelFunc

	batch      []connector.Chunk
	batchBytes int64            // the memory of batch
	sending    *parallel.Future // nil if no batch is on its way; its sender owns staged until it has answered
	staged     Staged
}

func newUploader(ctx context.Context, sink *StagedSink) *uploader {
	u := &uploader{sink: sink}
	u.ctx, u.cancel = context.WithCancel(ctx)
	return u
}

// add queues a chunk, and keeps its data.
func (u *uploader) add(c connector.Chunk) error {
	u.batch = append(u.batch, c)
	u.batchBytes += int64(cap(c.Data))
	if u.batchBytes < u.sink.batchBytes() && len(u.batch) < maxBatchChunks {
		return nil
	}
	return u.send()
}

func (u *uploader) send() error {
	if err := u.wait(); err != nil || len(u.batch) == 0 {
		return err
	}
	batch := u.batch
	u.batch, u.batchBytes = nil, 0
	if u.staged.Failure != "" {
		return nil
	}
	if first := batch[0]; first.Number > 1 && first.Upload == "" {
		upload := u.staged.Receipts[len(u.staged.Receipts)-1].Upload
		for i := 0; i < len(batch) && batch[i].URI == first.URI; i++ {
			batch[i].Upload = upload
		}
	}
	u.sending = parallel.Go(func() error { return u.stage(batch) })
	return nil
}

func (u *uploader) stage(batch []connector.Chunk) error {
	receipts, err := u.sink.Stage(u.ctx, u.sink.Block, batch)
	var size int64
	for _, c := range batch {
		size += int64(len(c.Data))
		if len(c.Data) >= smallChunkBytes {
			idleChunks.Put(&c.Data)
		}
	}
	if err != nil && u.sink.Block.KeepsCopy() && u.ctx.Err() == nil {
		u.staged.Failure = err.Error()
		return nil
	}
	if err != nil {
		return err
	}
	if len(receipts) != len(batch) {
		return errs.E(errs.Internal, "stage output", "got %d receipts for %d chunks", len(receipts), len(batch))
	}
	u.staged.Receipts = append(u.staged.Receipts, receipts...)
	u.staged.Bytes += size
	return nil
}

func (u *uploader) wait() error {
	if u.sending == nil {
		return nil
	}
	err := u.sending.Wait()
	u.sending = nil
	return err
}

// finish stages the remaining chunks.
func (u *uploader) finish() (Staged, error) {
	defer u.cancel()
	if err := u.send(); err != nil {
		return Staged{}, err
	}
	if err := u.wait(); err != nil {
		return Staged{}, err
	}
	return u.staged, nil
}

// discard interrupts the batch that is on its way.
func (u *uploader) discard() {
	u.cancel()
	_ = u.wait() // the caller has an error of its own
}

// smallChunkBytes is the size up to which a chunk has a buffer of its own, so that many small files fit in one batch.
const smallChunkBytes = 1 << 20

// idleChunks holds the buffers of large chunks that have been staged.
var idleChunks sync.Pool

// GrowChunk returns the data of a chunk with capacity for n more bytes. full is the expected size of a large chunk.
func GrowChunk(data []byte, n, full int) []byte {
	needed := len(data) + n
	switch {
	case needed <= cap(data):
		return data
	case needed < smallChunkBytes:
		return slices.Grow(data, max(n, len(data)))
	}
	if idle, ok := idleChunks.Get().(*[]byte); ok && cap(*idle) >= needed {
		return append((*idle)[:0], data...)
	}
	return append(make([]byte, 0, max(needed, full, 2*len(data))), data...)
}

// chunkCutter is the io.Writer for the content of one file. It cuts the content into chunks.
type chunkCutter struct {
	to     *uploader
	uri    string
	chunks int   // number of chunks so far
	size   int64 // of the content so far
	buf    []byte
	// copy receives each chunk too. It may be nil.
	copy *fragmentEmitter
}

// chunkSizeSteps is how many times the size of a file's chunks can double. Small chunks need little memory, but only
// large ones keep a huge file within the connector's limit.
const chunkSizeSteps = 9

// Write implements io.Writer.
func (c *chunkCutter) Write(p []byte) (int, error) {
	c.size += int64(len(p))
	if c.to.sink.Block.IsStagedTable() {
		c.buf = append(GrowChunk(c.buf, len(p), minTableFileBytes), p...)
		return len(p), nil
	}
	limits := c.to.sink.Block.Connector.Staging
	for rest := p; len(rest) > 0; {
		full := int(max(limits.MinChunkBytes, 1))
		if !limits.EqualChunks {
			full <<= c.chunks * chunkSizeSteps / limits.MaxChunks
		}
		if len(c.buf) == full {
			if err := c.cut(); err != nil {
				return 0, err
			}
			continue
		}
		n := min(len(rest), full-len(c.buf))
		c.buf, rest = append(GrowChunk(c.buf, n, full), rest[:n]...), rest[n:]
	}
	return len(p), nil
}

// cut ends the current chunk.
func (c *chunkCutter) cut() error {
	c.chunks++
	if c.chunks > c.to.sink.Block.Connector.Staging.MaxChunks {
		return errs.E(errs.Invalid, "stage output", "%s is too large for one file", c.uri).
			WithHint("add %s to the sink's URI, to write numbered files", plan.FileNumber)
	}
	data := c.buf
	c.buf = nil
	if c.copy != nil {
		if err := c.copy.emitContent(c.uri, data); err != nil {
			return err
		}
	}
	return c.to.add(connector.Chunk{URI: c.uri, Number: c.chunks, Data: data})
}
