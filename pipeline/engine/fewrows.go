package engine

import "github.com/runink/runink/pipeline/vector"

// frameRows is how many rows are worth the frames to all copies of a step. Each frame is a chunk for its reader, which
// divides it again.
const frameRows = 2048

// fewRows joins small batches of one chunk, and keeps their origins.
type fewRows struct {
	rows               vector.Batch
	from               vector.Origins
	offsets, originals vector.Vector
	detached           [2]vector.Vector
}

// takes reports whether a batch can join those at hand.
func (f *fewRows) takes(b *vector.Batch) bool {
	return f.rows.Len < frameRows && f.rows.Size()+f.originals.Size() < portBytes &&
		b.From.Source == f.from.Source && b.From.Split == f.from.Split && b.From.Store == f.from.Store
}

// add copies the rows of a batch. original says that a later block may need the content of their records.
func (f *fewRows) add(b *vector.Batch, original bool) error {
	if f.rows.Len == 0 {
		from := b.From
		f.from = vector.Origins{Source: from.Source, Split: from.Split, Seq: from.Seq, Store: from.Store, Original: from.Stored, Stored: from.Stored, List: f.from.List}
		f.offsets.Reset(vector.Int, 0)
		f.originals.Reset(vector.Text, 0)
	}
	if err := b.Detach(&f.detached[0], &f.detached[1], original); err != nil {
		return err
	}
	f.rows.Append(b, nil)
	f.offsets.Append(&f.detached[0], nil)
	f.originals.Append(&f.detached[1], nil)
	return nil
}

// batch returns the rows at hand.
func (f *fewRows) batch() *vector.Batch {
	f.from.Attach(f.offsets.N, &f.originals)
	f.rows.From, f.rows.Index = &f.from, nil
	return &f.rows
}
