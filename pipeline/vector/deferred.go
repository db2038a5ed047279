package vector

// Deferred says where the values of a column are that nobody has needed yet: in a page of a file. They have no nulls and
// no second words. They are by record and not by row, so a step that picks rows passes the column on untouched, and only
// the values of the rows that are left are ever copied.
type Deferred struct {
	// Words are the values. Texts have Ends instead: text i is Data[Ends[i]:Ends[i+1]] of the vector.
	Words []int64
	Ends  []uint32
	// Codes say which value each record has; nil: the one of its own number.
	Codes []int32
	// Dictionary is the same for two columns with Codes only if their values are the same.
	Dictionary any
}

// Len returns the number of values.
func (d *Deferred) Len() int { return max(len(d.Words), len(d.Ends)-1) }

// Defer makes the vector a column without words, whose texts are in data.
func (v *Vector) Defer(kind Kind, d Deferred, data []byte) {
	v.Reset(kind, 0)
	v.BorrowData(data)
	if v.ownDeferred == nil {
		v.ownDeferred = &Deferred{}
	}
	v.Deferred, *v.ownDeferred = v.ownDeferred, d
}

// Entries makes the vector all values of a deferred column.
func (v *Vector) Entries(src *Vector) { v.take(src, nil, nil) }

// Load makes the vector the values that some records have in a deferred column; nil stands for all.
func (v *Vector) Load(src *Vector, records []int32) {
	if codes := src.Deferred.Codes; records == nil || codes == nil {
		if records == nil {
			records = codes
		}
		v.take(src, records, nil)
		return
	}
	v.take(src, src.Deferred.Codes, records)
}

// take makes the vector the values at[within[i]]. A list that is nil counts from 0.
func (v *Vector) take(src *Vector, at, within []int32) {
	d := src.Deferred
	n := d.Len()
	switch {
	case within != nil:
		n = len(within)
	case at != nil:
		n = len(at)
	case src.Kind != Text:
		v.Reset(src.Kind, 0)
		v.BorrowWords(d.Words)
		return
	default:
		at = Rows(n)
	}
	v.Reset(src.Kind, n)
	v.BorrowData(src.Data)
	switch out, words, ends := v.N, d.Words, d.Ends; {
	case src.Kind != Text && within == nil:
		Gather(out, words, at)
	case src.Kind != Text:
		out = out[:len(within)]
		for i, k := range within {
			out[i] = words[at[k]]
		}
	case within == nil:
		out = out[:len(at)]
		for i, k := range at {
			out[i] = Span(int(ends[k]), int(ends[k+1]-ends[k]))
		}
	default:
		out = out[:len(within)]
		for i, record := range within {
			k := at[record]
			out[i] = Span(int(ends[k]), int(ends[k+1]-ends[k]))
		}
	}
}

// Loaded returns a column of the batch with its words. It may use buf.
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

// Load makes the batch the rows of src, of which some columns have their words; nil stands for all. The batch may be src,
// unless it is the one that has deferred them.
func (b *Batch) Load(src *Batch, columns []int) *Batch {
	if b != src {
		b.Like(src, len(src.Cols))
		copy(b.Cols, src.Cols)
	}
	load := func(i int) {
		if v := b.Cols[i]; v != nil && v.Deferred != nil {
			b.Cols[i] = b.Loaded(i, b.spare(i))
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
