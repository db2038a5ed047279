package vector

import (
	"math"
	"sync/atomic"

	"github.com/runink/runink/sdk"
)

// Batch is some rows in the order of their stream. Its columns are those of a schema; one that nobody reads is nil.
type Batch struct {
	Cols []*Vector
	Len  int
	// From says where the rows come from, and Index which of its records each was made of. Without an Index, row i was
	// made of record i.
	From  *Origins
	Index []int32

	own   []*Vector
	index []int32
}

// Origins are the records that a root has read at once. Steps pass them on untouched, so a good row pays only for its
// place in an Index.
type Origins struct {
	Source string // the block that read or made the records
	Split  int
	Seq    uint64
	// List has the origin of each record, with bytes in Raw. Without a List, record i is at offset First+i, or has no
	// place in a source if First is negative.
	List  []sdk.Origin
	Raw   []byte
	First int64
	// Original appends the content of a record without bytes in Raw. It may be nil.
	Original func(dst []byte, o sdk.Origin) ([]byte, error)
	// Stored is like Original, and works by the offset alone until the slice ends. It may be nil. Store is the engine's
	// number for those records, or else 0.
	Stored func(dst []byte, o sdk.Origin) ([]byte, error)
	Store  int
	// Marks has, for each record, the greatest time that its split had before it. It is nil in a stream without event time.
	Marks []int64
}

// Mark returns that of a row's record, or the least int64.
func (b *Batch) Mark(i int) int64 {
	switch {
	case b.From.Marks == nil:
		return math.MinInt64
	case b.Index != nil:
		return b.From.Marks[b.Index[i]]
	}
	return b.From.Marks[i]
}

// Origin returns the origin of a row. Without a place in a source, Pos is the number of its record.
func (b *Batch) Origin(i int) sdk.Origin {
	if b.Index != nil {
		i = int(b.Index[i])
	}
	switch {
	case b.From.List != nil:
		return b.From.List[i]
	case b.From.First < 0:
		return sdk.Origin{Offset: -1, Pos: uint32(i)}
	}
	return sdk.Origin{Offset: b.From.First + int64(i)}
}

// AppendOriginal appends what a dead letter keeps of a record.
func (s *Origins) AppendOriginal(dst []byte, o sdk.Origin) ([]byte, error) {
	if o.Len == 0 && s.Original != nil {
		return s.Original(dst, o)
	}
	if o.Len == 0 || uint64(o.Pos)+uint64(o.Len) > uint64(len(s.Raw)) {
		return dst, nil
	}
	return append(dst, s.Raw[o.Pos:o.Pos+o.Len]...), nil
}

// Detach copies the origins of the rows into two columns, for rows that outlive their batch. Originals stay empty
// unless they are wanted and cannot be read again.
func (b *Batch) Detach(offsets, originals *Vector, wanted bool) (err error) {
	offsets.Reset(Int, b.Len)
	originals.Reset(Text, b.Len)
	clear(originals.N)
	for i := range b.Len {
		o := b.Origin(i)
		if offsets.N[i] = o.Offset; !wanted || o.Len == 0 && b.From.Store != 0 {
			continue
		}
		at := len(originals.Data)
		if originals.Data, err = b.From.AppendOriginal(originals.Data, o); err != nil {
			return err
		}
		originals.EndText(i, at)
	}
	return nil
}

// Attach makes the records those that Detach wrote. Without originals the records have no bytes.
func (s *Origins) Attach(offsets []int64, originals *Vector) {
	s.List, s.Raw = Sized(s.List, len(offsets)), nil
	for i, offset := range offsets {
		s.List[i] = sdk.Origin{Offset: offset}
	}
	if originals == nil {
		return
	}
	s.Raw = originals.Data
	for i, w := range originals.N {
		s.List[i].Pos, s.List[i].Len = uint32(w>>lengthBits), uint32(w&MaxText)
	}
}

// Reset gives the batch n rows and so many columns, all nil. It keeps the vectors that Own has made.
func (b *Batch) Reset(columns, n int) {
	b.Cols, b.Len = Grown(b.Cols[:0], columns), n
}

// Own makes column i a vector of the batch's own, and returns it with what it held last.
func (b *Batch) Own(i int) *Vector {
	b.Cols[i] = b.spare(i)
	return b.Cols[i]
}

func (b *Batch) spare(i int) *Vector {
	if i >= len(b.own) {
		b.own = Grown(b.own, len(b.Cols))
	}
	if b.own[i] == nil {
		b.own[i] = &Vector{}
	}
	return b.own[i]
}

// Like resets the batch to the rows of src, without columns.
func (b *Batch) Like(src *Batch, columns int) {
	b.Reset(columns, src.Len)
	b.From, b.Index = src.From, src.Index
}

// LikeRows resets the batch to some rows of src, without columns. It may keep rows.
func (b *Batch) LikeRows(src *Batch, rows []int32, columns int) {
	b.Reset(columns, len(rows))
	if b.From, b.Index = src.From, rows; src.Index != nil {
		b.index = Gather(b.index, src.Index, rows)
		b.Index = b.index
	}
}

// Pick makes the batch some rows of src, with the columns in use; nil stands for all that src has.
func (b *Batch) Pick(src *Batch, rows []int32, use []bool) {
	b.LikeRows(src, rows, len(src.Cols))
	for i, c := range src.Cols {
		if c != nil && (use == nil || use[i]) {
			b.PickColumn(i, c, rows)
		}
	}
}

// PickColumn makes column i some rows of a column of the batch that LikeRows was called with.
func (b *Batch) PickColumn(i int, src *Vector, rows []int32) {
	if src.Deferred != nil {
		b.Cols[i] = src
	} else {
		b.Own(i).Pick(src, rows)
	}
}

// Keep returns the rows of src that an ascending list has: src itself if those are all, and else b after a Pick.
func (b *Batch) Keep(src *Batch, rows []int32, use []bool) *Batch {
	if len(rows) == src.Len {
		return src
	}
	b.Pick(src, rows, use)
	return b
}

// Slice makes the batch a view of the rows from..to (exclusive) of src.
func (b *Batch) Slice(src *Batch, from, to int) {
	b.LikeRows(src, Rows(to)[from:], len(src.Cols))
	for i, c := range src.Cols {
		if c != nil {
			b.Own(i).Slice(c, from, to)
		}
	}
}

// Append copies some rows of src, without their origins; nil stands for all. The batch must have been empty or cleared
// before the first call.
func (b *Batch) Append(src *Batch, rows []int32) {
	if b.Len == 0 {
		b.Reset(len(src.Cols), 0)
		for i, c := range src.Cols {
			if c != nil {
				b.Own(i).Reset(c.Kind, 0)
			}
		}
	}
	for i, c := range b.Cols {
		if c != nil {
			c.Append(src.Cols[i], rows)
		}
	}
	if rows == nil {
		b.Len += src.Len
	}
	b.Len += len(rows)
}

// Clear lets Append begin again.
func (b *Batch) Clear() { b.Reset(0, 0) }

// Size returns the bytes of the columns.
func (b *Batch) Size() (n int64) {
	for _, c := range b.Cols {
		if c != nil {
			n += c.Size()
		}
	}
	return n
}

// Columns appends some of the batch's columns to dst.
func (b *Batch) Columns(dst []*Vector, columns []int) []*Vector {
	for _, i := range columns {
		dst = append(dst, b.Cols[i])
	}
	return dst
}

var counted atomic.Pointer[[]int32]

// Rows returns the numbers from 0 to n-1, which nobody may change.
func Rows(n int) []int32 {
	if all := counted.Load(); all != nil && len(*all) >= n {
		return (*all)[:n:n]
	}
	all := make([]int32, n+n/2+64)
	for i := range all {
		all[i] = int32(i)
	}
	counted.Store(&all)
	return all[:n:n]
}

// Without returns the rows of an ascending list that are not in a part of it.
func Without(dst, rows, part []int32) []int32 {
	dst = Sized(dst, len(rows)+1)
	n, k := 0, 0
	for i, row := range rows {
		if k == len(part) {
			n += copy(dst[n:], rows[i:])
			break
		}
		in := Bit(part[k] == row)
		dst[n] = row
		n, k = n+1-in, k+in
	}
	return dst[:n]
}
