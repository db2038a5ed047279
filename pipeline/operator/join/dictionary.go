package join

import "github.com/runink/runink/pipeline/vector"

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
