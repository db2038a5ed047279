package join

import (
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// maxDictionaryRows is the size of the largest right side whose text columns are passed on as dictionaries.
const maxDictionaryRows = 1 << 16

// pickRight sets column i of the result to the given rows of a right column. Text stays dictionary-encoded if it can,
// with the row numbers as codes, so that a later step can group or test it without reading the strings.
func (p *prober) pickRight(i int, right *vector.Batch, column int, rows []int32) {
	out, v := p.result.Own(i), right.Cols[column]
	// The column identifies the dictionary, so it must not be reused for other rows, as it is on disk and in a stream.
	if v.Kind == vector.Text && right == &p.rows && right.Len <= maxDictionaryRows && p.Plan.Stream == nil {
		if codes := codesByRecord(out, p.result.Index, rows); codes != nil {
			out.Defer(vector.Text, vector.Deferred{Words: v.N, Null: v.Null, Codes: codes, Dictionary: v}, v.Data)
			return
		}
	}
	out.Pick(v, rows)
}

// codesByRecord returns nil unless each row has a record of its own.
func codesByRecord(out *vector.Vector, records, rows []int32) []int32 {
	if len(records) == 0 {
		return rows
	}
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
