package shuffle

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/vector"
)

// Ref locates an output. Holder identifies the process that stores it, in the caller's numbering.
type Ref struct {
	ID
	Holder int
}

// Fetch returns the result of Store.Open in the holder's process. Reading must fail once ctx is done.
type Fetch func(ctx context.Context, holder int, ids []ID, partition int) (io.ReadCloser, error)

// LostError reports an output that cannot be read. Repeating the task that wrote it replaces it.
type LostError struct {
	Ref
	// Unreachable is true if the holder did not deliver the output, and false if the output is missing or damaged.
	Unreachable bool
	Err         error
}

// Error describes the output and the cause.
func (e *LostError) Error() string {
	return fmt.Sprintf("read the output of task %d of stage %d: %v", e.Task+1, e.Stage+1, e.Err)
}

// Unwrap returns the cause.
func (e *LostError) Unwrap() error { return e.Err }

// A Reader requests a window of consecutive outputs at a time, with one request for each of their holders.
const (
	windowOutputs = 4096
	windowHolders = 32
)

// Reader reads one partition of a list of outputs, in the order of the list. It is not safe for concurrent use,
// except for Release.
type Reader struct {
	ctx       context.Context
	fetch     Fetch
	partition int
	refs      []Ref // the outputs that remain
	requested int   // number of leading refs that streams covers
	streams   map[int]io.ReadCloser
	blocks    uint32 // blocks read from refs[0]
	buffers   sync.Pool

	selected RowRange
	rowsRead int64 // counted only if rows are selected
}

// Block is a block that Next returned. Data is aligned to 8 bytes.
type Block struct {
	Ref
	Data []byte
}

// NewReader returns a Reader for refs. The caller must close it.
func NewReader(ctx context.Context, fetch Fetch, refs []Ref, partition int) *Reader {
	return &Reader{ctx: ctx, fetch: fetch, refs: refs, partition: partition, streams: map[int]io.ReadCloser{}}
}

// nextStored is like Next, but ignores Select.
func (r *Reader) nextStored() (Block, error) {
	for len(r.refs) > 0 {
		if r.ctx.Err() != nil { // a local stream does not notice
			return Block{}, context.Cause(r.ctx)
		}
		if r.requested == 0 {
			if err := r.request(); err != nil {
				return Block{}, err
			}
		}
		ref := r.refs[0]
		data, err := r.read(ref)
		if err != nil || data != nil {
			r.blocks++
			return Block{ref, data}, err
		}
		r.refs, r.requested, r.blocks = r.refs[1:], r.requested-1, 0
	}
	return Block{}, io.EOF
}

// Release lets the Reader reuse the memory of a block.
func (r *Reader) Release(b Block) { r.buffers.Put(&b.Data) }

// request opens the streams for the next window concurrently, so that a slow holder delays the others only once.
func (r *Reader) request() error {
	r.Close()
	byHolder := map[int][]ID{}
	for _, ref := range r.refs[:min(len(r.refs), windowOutputs)] {
		if byHolder[ref.Holder] == nil && len(byHolder) == windowHolders {
			break
		}
		byHolder[ref.Holder], r.requested = append(byHolder[ref.Holder], ref.ID), r.requested+1
	}
	var (
		wg      sync.WaitGroup
		mu      sync.Mutex
		lastErr error
	)
	for holder, ids := range byHolder {
		wg.Go(func() {
			stream, err := r.fetch(r.ctx, holder, ids, r.partition)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				lastErr = r.undelivered(Ref{ids[0], holder}, err)
			} else {
				r.streams[holder] = stream
			}
		})
	}
	wg.Wait()
	return lastErr
}

// read returns the next block of an output, or nil at its end.
func (r *Reader) read(ref Ref) ([]byte, error) {
	damaged := func(text string) error { return &LostError{Ref: ref, Err: errs.E(errs.Corrupt, "", "%s", text)} }
	stream := r.streams[ref.Holder]
	var header [headerSize]byte
	if _, err := io.ReadFull(stream, header[:]); err != nil {
		return nil, r.undelivered(ref, err)
	}
	length, sum := binary.LittleEndian.Uint32(header[:]), binary.LittleEndian.Uint32(header[4:])
	switch {
	case length == lengthMissing:
		return nil, damaged("its slice does not have it")
	case length == lengthEnd && sum == ^r.blocks:
		return nil, nil
	case length == lengthEnd || length > maxBlock:
		return nil, damaged("the shuffle file has an invalid block header")
	}
	data := r.buffer(int(length))
	if _, err := io.ReadFull(stream, data); errors.Is(err, io.ErrUnexpectedEOF) && r.ctx.Err() == nil {
		return nil, damaged("a block of the shuffle file is incomplete")
	} else if err != nil {
		return nil, r.undelivered(ref, err)
	}
	if checksum(data) != sum {
		return nil, damaged("a block of the shuffle file does not match its checksum")
	}
	return data, nil
}

func (r *Reader) buffer(size int) []byte {
	if old, ok := r.buffers.Get().(*[]byte); ok && cap(*old) >= size {
		return (*old)[:size]
	}
	return vector.Cast[byte](make([]int64, size/8+size/32+1))[:size]
}

func (r *Reader) undelivered(ref Ref, err error) error {
	if r.ctx.Err() != nil {
		return context.Cause(r.ctx)
	}
	if errors.Is(err, io.EOF) { // callers take io.EOF for the end of the input
		err = io.ErrUnexpectedEOF
	}
	return &LostError{Ref: ref, Unreachable: !errors.Is(err, errs.Corrupt), Err: err}
}

// Close ends the open requests.
func (r *Reader) Close() {
	for holder, stream := range r.streams {
		_ = stream.Close() // Everything that was read has been verified.
		delete(r.streams, holder)
	}
}
