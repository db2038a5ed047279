package vector

import (
	"math"
	"slices"
	"sync/atomic"

	"github.com/runink/runink/sdk"
)

// Batch is a sequence of rows in stream order. Its columns correspond to the fields of a schema, and unused columns
// are nil.
type Batch struct {
	Cols []*Vector
	Len  int
	// From describes the records that the rows came from, and Index maps each row to its record. If Index is nil,
	// row i came from record i.
	From  *Origins
	Index []int32

	ownedCols   []*Vector
	index       []int32
	isDivisible bool // see Fits
}

// Origins describes a group of records that a root block read together. Steps pass the Origins on unchanged, so
// tracking the origin of a valid row costs only one entry in Batch.Index.
type Origins struct {
	Source string // the block that read or produced the records
	Split  int
	Seq    uint64
	// List holds the origin of each record, and Raw holds the records' bytes. If List is nil, record i is at offset
	// First+i, or has no position in a source if First is negative.
	List  []sdk.Origin
	Raw   []byte
	First int64
	// Original appends the content of a record whose bytes are not in Raw. It may be nil.
	Original func(dst []byte, o sdk.Origin) ([]byte, error)
	// Stored is like Original, but needs only the offset and remains valid until the slice ends. It may be nil.
	// Store is the engine's ID for such stored records, or 0 if there are none.
	Stored func(dst []byte, o sdk.Origin) ([]byte, error)
	Store  int
	// Lines returns the line on which the record at an offset starts in its file, or 0 if that is unknown. It may be nil.
	// It is valid as long as Raw, and is not safe for concurrent use.
	Lines func(offset int64) int64
	// Marks holds, for each record, the latest event time among the earlier records of the same split. It is nil for
	// a stream without event time.
	Marks []int64
	// Retracts is true if each row takes back an equal, earlier row. It is set only in a changelog.
	Retracts bool
}

// Mark returns the entry of Origins.Marks for row i, or math.MinInt64 if the stream has no event time.
func (b *Batch) Mark(i int) int64 {
	switch {
	case b.From.Marks == nil:
		return math.MinInt64
	case b.Index != nil:
		return b.From.Marks[b.Index[i]]
	}
	return b.From.Marks[i]
}

// Origin returns the origin of row i. If the row has no position in a source, Pos is the index of its record.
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

// AppendOriginal appends the original content of a record, as it is stored in a dead letter.
func (s *Origins) AppendOriginal(dst []byte, o sdk.Origin) ([]byte, error) {
	if o.Len == 0 && s.Original != nil {
		return s.Original(dst, o)
	}
	if o.Len == 0 || uint64(o.Pos)+uint64(o.Len) > uint64(len(s.Raw)) {
		return dst, nil
	}
	return append(dst, s.Raw[o.Pos:o.Pos+o.Len]...), nil
}

// Detach copies the origins of the rows into two columns, for rows that outlive their batch. A record's original
// content is copied only if keepOriginals is set and the record cannot be read again. The high word of its offset then
// holds its line.
func (b *Batch) Detach(offsets, originals *Vector, keepOriginals bool) (err error) {
	offsets.Reset(Int, b.Len)
	originals.Reset(Text, b.Len)
	clear(originals.N)
	for i := range b.Len {
		o := b.Origin(i)
		offsets.N[i] = o.Offset
		if !keepOriginals || o.Len == 0 && b.From.Store != 0 {
			continue
		}
		if b.From.Lines != nil {
			offsets.SetHigh(i, b.From.Lines(o.Offset))
		}
		start := len(originals.Data)
		if originals.Data, err = b.From.AppendOriginal(originals.Data, o); err != nil {
			return err
		}
		originals.EndText(i, start)
	}
	return nil
}

// Attach restores the records that Detach saved. If originals is nil, the records have no content.
func (s *Origins) Attach(offsets, originals *Vector) {
	s.List, s.Raw, s.Lines = Sized(s.List, offsets.Len()), nil, nil
	for i, offset := range offsets.N {
		s.List[i] = sdk.Origin{Offset: offset}
	}
	if len(offsets.Hi) > 0 {
		s.Lines = offsets.lineAt
	}
	if originals == nil {
		return
	}
	s.Raw = originals.Data
	for i, w := range originals.N {
		s.List[i].Pos, s.List[i].Len = uint32(w>>lengthBits), uint32(w&MaxText)
	}
}

// lineAt is Origins.Lines for the offsets that Detach saved. They ascend, unless several branches have been merged.
func (v *Vector) lineAt(offset int64) int64 {
	i, found := slices.BinarySearch(v.N, offset)
	if !found {
		i = slices.Index(v.N, offset)
	}
	if i < 0 {
		return 0
	}
	return v.Hi[i]
}

// Reset gives the batch n rows and the given number of columns, all nil. It keeps the vectors that Own allocated for
// reuse.
func (b *Batch) Reset(columns, n int) {
	b.Cols, b.Len = Grown(b.Cols[:0], columns), n
}

// Own sets column i to a vector that the batch owns, and returns that vector with its previous contents.
func (b *Batch) Own(i int) *Vector {
	b.Cols[i] = b.ownedVector(i)
	return b.Cols[i]
}

func (b *Batch) ownedVector(i int) *Vector {
	if i >= len(b.ownedCols) {
		b.ownedCols = Grown(b.ownedCols, len(b.Cols))
	}
	if b.ownedCols[i] == nil {
		b.ownedCols[i] = &Vector{}
	}
	return b.ownedCols[i]
}

// ResetFrom resets the batch to have the length and origins of src, with all columns nil.
func (b *Batch) ResetFrom(src *Batch, columns int) {
	b.Reset(columns, src.Len)
	b.From, b.Index = src.From, src.Index
}

// ResetFromRows resets the batch to have the origins of the given rows of src, with all columns nil.
// The batch may retain rows.
func (b *Batch) ResetFromRows(src *Batch, rows []int32, columns int) {
	b.Reset(columns, len(rows))
	b.From, b.Index = src.From, rows
	if src.Index != nil {
		b.index = Gather(b.index, src.Index, rows)
		b.Index = b.index
	}
}

// Pick sets the batch to the given rows of src. It includes each column i for which used[i] is true, or all columns
// if used is nil.
func (b *Batch) Pick(src *Batch, rows []int32, used []bool) {
	b.ResetFromRows(src, rows, len(src.Cols))
	for i, c := range src.Cols {
		if c != nil && (used == nil || used[i]) {
			b.PickColumn(i, c, rows)
		}
	}
}

// PickColumn sets column i to the given rows of src, which must be a column of the batch that was passed to
// ResetFromRows.
func (b *Batch) PickColumn(i int, src *Vector, rows []int32) {
	if src.Deferred != nil {
		b.Cols[i] = src
	} else {
		b.Own(i).Pick(src, rows)
	}
}

// Keep returns the given rows of src, which must be in ascending order. It returns src itself if all rows are kept.
// Otherwise it calls Pick and returns b.
func (b *Batch) Keep(src *Batch, rows []int32, used []bool) *Batch {
	if len(rows) == src.Len {
		return src
	}
	b.Pick(src, rows, used)
	return b
}

// Slice makes the batch a view of the rows [from, to) of src.
func (b *Batch) Slice(src *Batch, from, to int) {
	b.ResetFromRows(src, Rows(to)[from:], len(src.Cols))
	b.sliceColumns(src, from, to)
}

func (b *Batch) sliceColumns(src *Batch, from, to int) {
	for i, c := range src.Cols {
		if c != nil {
			b.Own(i).Slice(c, from, to)
		}
	}
}

// Append copies the given rows of src, or all rows if rows is nil, without their origins. The batch must be empty or
// cleared before the first call.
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

// Clear empties the batch so that Append starts over.
func (b *Batch) Clear() { b.Reset(0, 0) }

// Size returns the total size of the columns in bytes.
func (b *Batch) Size() (n int64) {
	for _, c := range b.Cols {
		if c != nil {
			n += c.Size()
		}
	}
	return n
}

// Columns appends the given columns of the batch to dst.
func (b *Batch) Columns(dst []*Vector, columns []int) []*Vector {
	for _, i := range columns {
		dst = append(dst, b.Cols[i])
	}
	return dst
}

var sharedRows atomic.Pointer[[]int32]

// Rows returns the numbers from 0 to n-1. The slice is shared and must not be modified.
func Rows(n int) []int32 {
	if all := sharedRows.Load(); all != nil && len(*all) >= n {
		return (*all)[:n:n]
	}
	all := make([]int32, n+n/2+64)
	for i := range all {
		all[i] = int32(i)
	}
	sharedRows.Store(&all)
	return all[:n:n]
}

// Without returns the elements of rows that are not in subset. Both lists must be ascending, and rows must contain
// every element of subset.
func Without(dst, rows, subset []int32) []int32 {
	// Marking is three times as fast as merging the lists, in which each step must wait for the previous one.
	const window = 4096
	dst = Sized(dst, len(rows))
	n := 0
	for len(rows) > 0 {
		var inSubset [window]uint8
		first := rows[0]
		for ; len(subset) > 0 && subset[0]-first < window; subset = subset[1:] {
			inSubset[uint32(subset[0]-first)%window] = 1
		}
		end, _ := slices.BinarySearch(rows, first+window)
		for _, row := range rows[:end] {
			dst[n] = row
			n += 1 - int(inSubset[uint32(row-first)%window])
		}
		rows = rows[end:]
	}
	return dst[:n]
}
