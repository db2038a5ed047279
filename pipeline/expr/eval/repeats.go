package eval

import "github.com/runink/runink/pipeline/vector"

const (
	// A cache of results is emptied when it exceeds one of these sizes.
	maxCachedTexts, maxCachedBytes = 1 << 13, 1 << 20
	// pauseBatches is the number of batches for which a cache is not used after it has saved too little.
	pauseBatches = 256
)

// repeats evaluates a slow function of one text only once for each recent value, such as the name of a browser.
type repeats struct {
	argument, function Value // function reads a batch whose only column is the argument

	known                 map[string]int32 // the rows of results
	results, found, out   vector.Vector
	places, unknownRows   []int32
	bytes, lookups, pause int
	batch                 vector.Batch
	scope                 Scope
}

func (r *repeats) call(texts *vector.Vector, rows []int32) *vector.Vector {
	r.batch.Cols, r.batch.Len = append(r.batch.Cols[:0], texts), texts.Len()
	r.scope.Begin(&r.batch)
	return r.function(&r.scope, rows)
}

func (r *repeats) value(s *Scope, rows []int32) *vector.Vector {
	texts := r.argument(s, rows)
	if len(r.known) > maxCachedTexts || r.bytes+len(r.results.Data) > maxCachedBytes {
		r.forget(r.lookups < 2*len(r.known))
	}
	if r.pause--; r.pause < 0 && len(rows) > 0 && r.lookUp(texts, rows) {
		return &r.out
	}
	out := r.call(texts, rows)
	for row, err := range r.scope.Errors() {
		if err != nil {
			s.Fail(int32(row), err)
		}
	}
	return out
}

func (r *repeats) forget(pause bool) {
	clear(r.known)
	r.results.Reset(r.results.Kind, 0)
	r.bytes, r.lookups, r.pause = 0, 0, pauseBatches*vector.Bit(pause)
}

// lookUp sets r.out. It returns false if the function fails for some text, because errors are not cached.
func (r *repeats) lookUp(texts *vector.Vector, rows []int32) bool {
	r.places, r.unknownRows, r.lookups = r.places[:0], r.unknownRows[:0], r.lookups+len(rows)
	for _, row := range rows {
		place, ok := r.known[texts.String(int(row))]
		if texts.IsNull(int(row)) {
			place, r.lookups = -1, r.lookups-1
		} else if !ok {
			text := string(texts.Bytes(int(row)))
			place = int32(len(r.known))
			r.known[text], r.unknownRows, r.bytes = place, append(r.unknownRows, row), r.bytes+len(text)
		}
		r.places = append(r.places, place)
	}
	if len(r.unknownRows) > 0 {
		if r.results.Append(r.call(texts, r.unknownRows), r.unknownRows); r.scope.failedRows > 0 {
			r.forget(true)
			return false
		}
	}
	r.found.PickOrNull(&r.results, r.places)
	r.out.Scatter(&r.found, rows, texts.Len())
	return true
}
