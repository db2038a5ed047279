package eval

import (
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/vector"
)

// Column returns a Value that reads a column of the batch. If the column is deferred and few rows are selected, it
// loads only those rows.
func Column(column int) Value {
	var (
		selected, all vector.Vector
		records       []int32
	)
	return func(s *Scope, rows []int32) *vector.Vector {
		v := s.batch.Cols[column]
		switch {
		case v.Deferred == nil:
			return v
		case s.loaded.Cols[column] != nil:
			return s.loaded.Cols[column]
		case len(rows) == 0:
			selected.Reset(v.Kind, 0)
		case len(rows) > s.batch.Len/4 || s.batch.Index == nil && v.Kind != vector.Text && !v.Selects(len(rows)) && v.Fetch().Codes == nil:
			return s.batch.Loaded(column, s.loaded.Own(column))
		case s.batch.Index == nil:
			selected.Load(v, rows)
		default:
			records = vector.Gather(records, s.batch.Index, rows)
			selected.Load(v, records)
		}
		all.Scatter(&selected, rows, s.batch.Len)
		return &all
	}
}

// onlyField returns the name of the only field that an expression reads. ok is false if it reads more than one.
func onlyField(n *expr.Node, name string) (_ string, ok bool) {
	if n.Op == expr.OpRef {
		return "", false
	}
	if n.Op == expr.OpField {
		return n.Name, name == "" || name == n.Name
	}
	for i := len(n.Args) - 1; i >= 0; i-- { // Operator chains nest to the left, so going from right to left finds a second field sooner.
		if name, ok = onlyField(n.Args[i], name); !ok {
			return "", false
		}
	}
	return name, true
}

// maxDictionaryEntries is the size of the largest dictionary for which testByDictionary is used.
const maxDictionaryEntries = 1 << 14

// testByDictionary wraps a test that reads a single column. If the column is dictionary-encoded, the test is
// evaluated once per dictionary entry instead of once per row.
func testByDictionary(column int, t Test) Test {
	var (
		dictionary   any
		entryMatches []uint8 // the result for each entry; empty if any entry causes an error
		entries      vector.Batch
		scope        Scope
		out          []int32
	)
	return func(s *Scope, rows []int32) []int32 {
		if len(rows) == 0 {
			return rows
		}
		v := s.batch.Cols[column]
		d := v.Dictionary(len(rows))
		if d == nil || d.Len() > maxDictionaryEntries {
			return t(s, rows)
		}
		if d.Dictionary != dictionary {
			entries.Reset(len(s.batch.Cols), d.Len())
			entries.Own(column).Entries(v)
			dictionary, entryMatches = d.Dictionary, vector.Grown(entryMatches[:0], d.Len())
			fits := entries.Fits(func(b *vector.Batch) {
				for _, entry := range t(&scope, scope.Begin(b)) {
					entryMatches[entry] = 1
				}
			})
			if !fits || scope.failedRows > 0 {
				entryMatches = entryMatches[:0]
			}
		}
		if len(entryMatches) == 0 {
			return t(s, rows)
		}
		out = selectCodes(out, entryMatches, d.Codes, s.batch.Index, rows)
		return out
	}
}

func selectCodes(dst []int32, entryMatches []uint8, codes, records, rows []int32) []int32 {
	dst = vector.Sized(dst, len(rows))
	n := 0
	if records == nil {
		for _, i := range rows {
			dst[n] = i
			n += int(entryMatches[codes[i]])
		}
		return dst[:n]
	}
	for _, i := range rows {
		dst[n] = i
		n += int(entryMatches[codes[records[i]]])
	}
	return dst[:n]
}
