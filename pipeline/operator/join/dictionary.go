package join

import (
	"sync"
	"sync/atomic"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// maxDictionaryEntries is the size of the largest dictionary that a text column of the right side is passed on as.
const maxDictionaryEntries = 1 << 16

// pickRight sets column i of the result to the given rows of a right column. Text stays dictionary-encoded if it can,
// so that a later step can group or test it without reading the strings. Row -1 is null.
func (p *prober) pickRight(i int, right *vector.Batch, column int, rows []int32) {
	out, v := p.result.Own(i), right.Cols[column]
	// The column identifies the dictionary, so it must not be reused for other rows, as it is on disk and in a stream.
	if v.Kind == vector.Text && right == &p.rows && p.Plan.Stream == nil {
		entries, codes := v, rows
		if t := &p.texts[column]; t.isWorthUsing(v, len(rows), p.keepsLeft) {
			entries, codes = t.values, t.codesOf(out.IndexBuffer(len(rows)), rows)
		}
		hasNullEntry := entries != v
		if entries.Len() <= maxDictionaryEntries && (hasNullEntry || !p.keepsLeft) && p.deferText(out, entries, codes) {
			return
		}
	}
	if p.keepsLeft {
		out.PickOrNull(v, rows)
	} else {
		out.Pick(v, rows)
	}
}

func (p *prober) deferText(out, entries *vector.Vector, codes []int32) bool {
	if len(p.result.Index) > 0 {
		p.codes = append(p.codes[:0], codes...) // They may be in the buffer that codesByRecord fills.
		codes = codesByRecord(out, p.result.Index, p.codes)
	}
	if codes != nil {
		out.Defer(vector.Text, vector.Deferred{Words: entries.N, Null: entries.Null, Codes: codes, Dictionary: entries}, entries.Data)
	}
	return codes != nil
}

// distinctTexts numbers the values of a text column of the right side. A dimension's attributes have far fewer values
// than rows, so later steps then need only small tables. Workers may use it concurrently.
type distinctTexts struct {
	picked atomic.Int64
	once   sync.Once
	values *vector.Vector // nil if there are too many
	codes  []int32        // by row, plus 1. The first is that of null, if the join has unmatched rows.
}

func (t *distinctTexts) codesOf(dst, rows []int32) []int32 {
	for i, row := range rows {
		dst[i] = t.codes[row+1]
	}
	return dst
}

// isWorthUsing counts the rows that are picked from v, and numbers its values once that costs little in comparison.
func (t *distinctTexts) isWorthUsing(v *vector.Vector, rows int, addsNull bool) bool {
	if t.picked.Add(int64(rows)) < 2*int64(v.Len()) {
		return false
	}
	t.once.Do(func() { t.number(v, addsNull) })
	return t.values != nil
}

func (t *distinctTexts) number(v *vector.Vector, addsNull bool) {
	var (
		table vector.KeyTable
		probe vector.Probe
		chunk vector.Vector
	)
	if t.codes = []int32{0}; addsNull {
		table.Add(&probe, []*vector.Vector{{Kind: vector.Text, N: []int64{0}, Null: []bool{true}}}, 1)
	}
	for from := 0; from < v.Len(); from += keysPerChunk {
		chunk.Slice(v, from, min(from+keysPerChunk, v.Len()))
		numbers, _ := table.Add(&probe, []*vector.Vector{&chunk}, chunk.Len())
		if table.Len() > min(v.Len()/2, maxDictionaryEntries) {
			t.codes = nil
			return
		}
		t.codes = append(t.codes, numbers...)
	}
	t.values = table.Keys.Cols[0]
}

// codesByRecord returns nil unless each row has a record of its own.
func codesByRecord(out *vector.Vector, records, rows []int32) []int32 {
	codes, previous := out.IndexBuffer(int(records[len(records)-1])+1), int32(-1)
	for i, record := range records {
		if record <= previous || int(record) >= len(codes) {
			return nil
		}
		codes[record], previous = rows[i], record
	}
	return codes
}

// entryNumbers holds the key number of each entry in the dictionary of a stream's key, so that a row needs no lookup of
// its own.
type entryNumbers struct {
	dictionary any
	rowsToWait int     // until looking up all entries is likely to pay off
	numbers    []int32 // by entry; empty while waiting

	entries        vector.Batch
	codes, results []int32
}

// lookUp returns the dictionary index of each row's key, or nil if the rows must be looked up one by one.
func (e *entryNumbers) lookUp(j *Join, s *searchBuffers, in *vector.Batch) []int32 {
	if len(j.left.keys) != 1 || in.Len == 0 {
		return nil
	}
	v := in.Cols[j.left.keys[0]]
	d := v.Dictionary(in.Len)
	if d == nil {
		return nil
	}
	if d.Dictionary != e.dictionary {
		e.dictionary, e.rowsToWait, e.numbers = d.Dictionary, d.Len()/2, e.numbers[:0]
	}
	if e.rowsToWait -= in.Len; e.rowsToWait > 0 {
		return nil
	}
	if len(e.numbers) == 0 {
		e.entries.Reset(len(in.Cols), d.Len())
		e.entries.Own(j.left.keys[0]).Entries(v)
		e.numbers = append(e.numbers, j.index.find(s, &e.entries, &j.left).numbers...)
	}
	if in.Index == nil {
		return d.Codes[:in.Len]
	}
	e.codes = vector.Gather(e.codes, d.Codes, in.Index)
	return e.codes
}

func (e *entryNumbers) numbersOf(codes []int32) []int32 {
	e.results = vector.Gather(e.results, e.numbers, codes)
	return e.results
}

// joinEntries is like joinDense, for the result of entryNumbers.lookUp.
func (p *prober) joinEntries(progress *operator.Progress, codes []int32, out operator.Output) error {
	lefts, numbers, n := vector.Sized(p.lefts, len(codes)), p.entries.numbers, 0
	for row, code := range codes {
		lefts[n] = int32(row)
		n += vector.Bit(numbers[code] >= 0)
	}
	p.lefts, p.rights, p.unmatchedRows = lefts[:n], vector.Sized(p.rights, n), p.unmatchedRows[:0]
	if !p.existenceOnly() {
		for i, row := range p.lefts {
			p.rights[i] = numbers[codes[row]]
		}
		if p.index.rows != nil {
			vector.Gather(p.rights, p.index.rows, p.rights)
		}
	}
	p.recordUnmatched(len(codes), out)
	return p.emit(progress, &p.rows, out)
}
