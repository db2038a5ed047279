package vector

import "slices"

// Deferred refers to column values that have not been loaded yet and are still in a page of a file. They are indexed
// by record rather than by row, so a step that selects rows can pass the column on unchanged. Only the values of the
// selected rows are ever copied.
type Deferred struct {
	// Words, Hi and Null hold the values, as in a Vector. Strings may use Offsets instead of Words: string i is then
	// Data[Offsets[i]:Offsets[i+1]] of the vector.
	Words, Hi []int64
	Null      []bool
	Offsets   []uint32
	// Codes maps each record to the index of its value. If it is nil, record i has value i.
	Codes []int32
	// Dictionary identifies the values of a column with Codes. Two columns have the same Dictionary only if they
	// have the same values.
	Dictionary any

	// Nested takes the place of the fields above for lists, structs and maps. Slots maps each record to the index of
	// its value, or to -1 for a null.
	Nested *Nested
	Slots  []int32

	// Pending is set while the page has not been read, and the fields above are not; see Vector.Fetch.
	Pending Pending
	Place   Place

	indexBuffer []int32
}

// Pending decodes the columns of a file on demand. It reports a failure by a panic with a *FetchError.
type Pending interface {
	// FillAll sets out to all records.
	FillAll(out *Vector, at Place)
}

// Selector is a Pending that can decode single records.
type Selector interface {
	// FillSelected sets dst to some ascending records, of which there are at most Place.MaxSelected.
	FillSelected(dst *Vector, at Place, records []int32)
}

// Place locates the records of a pending column.
type Place struct {
	Column, From, To int
	MaxSelected      int // for a Selector: decoding more records one by one would cost more than decoding all
}

// FetchError is the value of a panic that reports a deferred column as unreadable. Loading returns no error, because
// it happens deep inside expressions. The code that pushed the batch recovers.
type FetchError struct{ Err error }

// Error implements error.
func (e *FetchError) Error() string { return e.Err.Error() }

// Fetch returns v.Deferred, after reading the values if they are pending.
func (v *Vector) Fetch() *Deferred {
	if v.Deferred == nil || v.Deferred.Pending == nil {
		return v.Deferred
	}
	if v.Deferred.Pending.FillAll(v, v.Deferred.Place); v.Deferred == nil { // batches that share the vector still index it by record
		v.Defer(v.Kind, Deferred{Words: v.N, Hi: v.Hi, Null: v.Null}, v.Data)
	}
	return v.Deferred
}

// Selects reports whether so few records of the column are loaded without fetching all of them.
func (v *Vector) Selects(records int) bool {
	return v.Deferred != nil && records > 0 && records <= v.Deferred.Place.MaxSelected
}

// Dictionary returns the deferred form of a column if it has Codes, or else nil. It also returns nil if the given number
// of records is cheaper to load than the codes of all.
func (v *Vector) Dictionary(records int) *Deferred {
	if v.Selects(records) {
		return nil
	}
	if d := v.Fetch(); d != nil && d.Codes != nil {
		return d
	}
	return nil
}

// IndexBuffer returns memory for the Codes or Slots of the next call to Defer.
func (v *Vector) IndexBuffer(n int) []int32 {
	if v.ownDeferred == nil {
		v.ownDeferred = &Deferred{}
	}
	v.ownDeferred.indexBuffer = Sized(v.ownDeferred.indexBuffer, n)
	return v.ownDeferred.indexBuffer
}

// Reindex sets the vector to the given records of the deferred column src, for a batch in which row i is record i. A
// dictionary-encoded or nested column stays deferred.
func (v *Vector) Reindex(src *Vector, records []int32) {
	switch d := *src.Fetch(); {
	case d.Nested != nil:
		d.Slots = Gather(v.IndexBuffer(len(records)), d.Slots, records)
		v.Defer(Text, d, nil)
	case d.Codes != nil:
		d.Codes = Gather(v.IndexBuffer(len(records)), d.Codes, records)
		v.Defer(src.Kind, d, src.Data)
	default:
		v.Load(src, records)
	}
}

// Len returns the number of values.
func (d *Deferred) Len() int { return max(len(d.Words), len(d.Offsets)-1) }

// Defer makes the vector a deferred column. data holds its string data.
func (v *Vector) Defer(kind Kind, d Deferred, data []byte) {
	v.Reset(kind, 0)
	v.BorrowData(data)
	d.indexBuffer = v.IndexBuffer(0)
	v.Deferred, *v.ownDeferred = v.ownDeferred, d
}

// Entries sets the vector to all values of the deferred column src, such as its dictionary entries.
func (v *Vector) Entries(src *Vector) { v.gatherDeferred(src, nil, nil) }

// Load sets the vector to the values of the given records in the deferred column src, or of all records if records
// is nil.
func (v *Vector) Load(src *Vector, records []int32) {
	if src.Selects(len(records)) && slices.IsSorted(records) {
		src.Deferred.Pending.(Selector).FillSelected(v, src.Deferred.Place, records)
		return
	}
	switch d := src.Fetch(); {
	case d.Nested != nil && records == nil:
		d.Nested.LoadJSON(v, d.Slots)
	case d.Nested != nil:
		d.Nested.LoadJSON(v, Gather(v.IndexBuffer(len(records)), d.Slots, records))
	case records == nil:
		v.gatherDeferred(src, d.Codes, nil)
	case d.Codes == nil:
		v.gatherDeferred(src, records, nil)
	default:
		v.gatherDeferred(src, d.Codes, records)
	}
}

// Scatter gives the vector n rows, and sets row rows[k] to row k of src. It borrows the string data of src. The other
// rows are zero.
func (v *Vector) Scatter(src *Vector, rows []int32, n int) {
	v.Reset(src.Kind, n)
	v.BorrowData(src.Data)
	scatter(v.N, src.N, rows, n)
	if len(src.Hi) > 0 {
		v.Hi = scatter(v.Hi, src.Hi, rows, n)
	}
	if len(src.Null) > 0 {
		v.Null = scatter(v.Null, src.Null, rows, n)
	}
}

func scatter[T any](dst, src []T, rows []int32, n int) []T {
	dst = Grown(dst[:0], n)
	for k, row := range rows {
		dst[row] = src[k]
	}
	return dst
}

// gatherSelected sets dst[i] to src[indexes[selection[i]]]. It returns no elements if src has none.
func gatherSelected[T any](dst, src []T, indexes, selection []int32) []T {
	if len(src) == 0 {
		return dst[:0]
	}
	if selection == nil {
		return Gather(dst, src, indexes)
	}
	dst = Sized(dst, len(selection))
	for i, k := range selection {
		dst[i] = src[indexes[k]]
	}
	return dst
}

// gatherDeferred sets row i of the vector to the value with index indexes[selection[i]]. A nil list acts as the
// identity mapping.
func (v *Vector) gatherDeferred(src *Vector, indexes, selection []int32) {
	d := src.Deferred
	n := d.Len()
	switch {
	case selection != nil:
		n = len(selection)
	case indexes != nil:
		n = len(indexes)
	case d.Offsets == nil:
		v.Reset(src.Kind, 0)
		v.BorrowWords(d.Words)
		v.BorrowData(src.Data)
		v.Hi, v.Null = append(v.Hi, d.Hi...), append(v.Null, d.Null...)
		return
	default:
		indexes = Rows(n)
	}
	v.Reset(src.Kind, n)
	v.BorrowData(src.Data)
	v.Hi, v.Null = gatherSelected(v.Hi, d.Hi, indexes, selection), gatherSelected(v.Null, d.Null, indexes, selection)
	switch out, ends := v.N, d.Offsets; {
	case ends == nil:
		gatherSelected(out, d.Words, indexes, selection)
	case selection == nil:
		out = out[:len(indexes)]
		for i, k := range indexes {
			out[i] = Span(int(ends[k]), int(ends[k+1]-ends[k]))
		}
	default:
		out = out[:len(selection)]
		for i, record := range selection {
			k := indexes[record]
			out[i] = Span(int(ends[k]), int(ends[k+1]-ends[k]))
		}
	}
}

// Loaded returns a column of the batch with its values loaded. It uses buf if the column is deferred.
func (b *Batch) Loaded(column int, buf *Vector) *Vector {
	v := b.Cols[column]
	if v == nil || v.Deferred == nil {
		return v
	}
	if b.Len == 0 {
		buf.Reset(v.Kind, 0)
	} else {
		buf.Load(v, b.Index)
	}
	return buf
}

// Load sets the batch to the rows of src and loads the given columns, or all columns if columns is nil. b may be src
// itself, unless src is the batch that owns the deferred columns.
func (b *Batch) Load(src *Batch, columns []int) *Batch {
	if b != src {
		b.ResetFrom(src, len(src.Cols))
		copy(b.Cols, src.Cols)
	}
	load := func(i int) {
		if v := b.Cols[i]; v != nil && v.Deferred != nil {
			b.Cols[i] = b.Loaded(i, b.ownedVector(i))
		}
	}
	for _, i := range columns {
		load(i)
	}
	for i := 0; columns == nil && i < len(b.Cols); i++ {
		load(i)
	}
	return b
}
