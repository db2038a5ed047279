package exchange

import "github.com/runink/runink/pipeline/vector"

// targetFrameRows is the number of rows at which a batch is large enough to be partitioned among the copies of a
// step, with one frame for each copy. Small frames are costly, because the reader treats each frame as a chunk and
// partitions it again.
const targetFrameRows = 2048

// maxCoalescedBytes is the size at which no more batches are merged.
const maxCoalescedBytes = 1 << 20

// batchCoalescer merges the small batches of one chunk into one batch, and preserves the origins of their rows.
type batchCoalescer struct {
	rows               vector.Batch
	from               vector.Origins
	offsets, originals vector.Vector
	detached           [2]vector.Vector
}

// accepts reports whether b can be merged with the buffered rows.
func (f *batchCoalescer) accepts(b *vector.Batch) bool {
	return f.rows.Len < targetFrameRows && f.rows.Size()+f.originals.Size() < maxCoalescedBytes &&
		b.From.Source == f.from.Source && b.From.Split == f.from.Split && b.From.Store == f.from.Store
}

// add copies the rows of b into the buffer. needsOriginal means that a downstream block may need the original
// records.
func (f *batchCoalescer) add(b *vector.Batch, needsOriginal bool) error {
	if f.rows.Len == 0 {
		from := b.From
		f.from = vector.Origins{Source: from.Source, Split: from.Split, Seq: from.Seq, Store: from.Store, Original: from.Stored, Stored: from.Stored, List: f.from.List}
		f.offsets.Reset(vector.Int, 0)
		f.originals.Reset(vector.Text, 0)
	}
	if err := b.Detach(&f.detached[0], &f.detached[1], needsOriginal); err != nil {
		return err
	}
	f.rows.Append(b, nil)
	f.offsets.Append(&f.detached[0], nil)
	f.originals.Append(&f.detached[1], nil)
	return nil
}

// batch returns the buffered rows.
func (f *batchCoalescer) batch() *vector.Batch {
	f.from.Attach(&f.offsets, &f.originals)
	f.rows.From, f.rows.Index = &f.from, nil
	return &f.rows
}
