package dynamic

import (
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/keycount"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/sdk"
)

// measures makes what the quality rules of a block measure.
func (b *tableBuilder) measures(blk *plan.Block) error {
	s := b.schemas[blk.Out]
	for i, q := range blk.Quality {
		rule := engine.RuleOf{Block: blk.Name, Index: i}
		switch {
		case q.Metric == plan.MetricFreshness:
			at := s.find(q.Columns[0])
			b.t.Measures[rule] = engine.Newest(func(r *Row) (time.Time, bool) { return (*r)[at].time(), !(*r)[at].Null })
		case q.Holds != "":
			n, err := expr.Parse(q.Holds, s.Fields, b.p.Params)
			if err != nil {
				return errs.E(errs.Invalid, "read rule "+q.Name, "%w", err)
			}
			if n.Kind != expr.Bool {
				return errs.E(errs.Invalid, "read rule "+q.Name, "%q is no condition", q.Holds)
			}
			if test, ok := s.columnTest(n); ok {
				b.t.Measures[rule] = func() engine.Measure { return test.violations }
			} else {
				b.t.Measures[rule] = engine.Violations(b.predicate(s, n))
			}
		}
	}
	return nil
}

// keyColumn is a column of a key.
type keyColumn struct {
	at         int
	text, time bool
}

// add adds the column to the hash of each row, and reports whether it has met a null.
func (k keyColumn) add(hashes []keycount.Hash, c *keycount.Column, rows []Row) (nulls bool) {
	switch {
	case k.text:
		return addTexts(hashes, c, rows, k.at)
	case k.time:
		return addTimes(hashes, c, rows, k.at)
	}
	return addInts(hashes, c, rows, k.at)
}

type key []keyColumn

// keyHasher hashes some columns of rows.
func (s *schema) keyHasher(names []string) engine.KeyHasher {
	var k key
	for _, name := range names {
		at := s.find(name)
		k = append(k, keyColumn{at, s.fields[at].text, s.fields[at].kind == expr.Time})
	}
	return k.hash
}

// hash works column by column, which takes a third less time than row by row. It takes so few rows at once that they stay
// in the first cache of a processor.
func (k key) hash(dst []keycount.Key, columns []keycount.Column, b engine.Batch, from int) (n int) {
	const together = 64
	all := b.(*sdk.Batch[Row]).Rows[from:][:len(dst)]
	for at := 0; at < len(all); at += together {
		rows := all[at:min(at+together, len(all))]
		hashes, nulls := [together]keycount.Hash{}, false
		for i, c := range k {
			nulls = c.add(hashes[:], &columns[i], rows) || nulls
		}
		made := hashes[:len(rows)]
		if nulls {
			made = k.withoutNulls(made, rows)
		}
		keys := dst[n:][:len(made)]
		for i, h := range made {
			keys[i].Set(h)
		}
		n += len(made)
	}
	return n
}

func (k key) withoutNulls(hashes []keycount.Hash, rows []Row) []keycount.Hash {
	kept := hashes[:0]
	for i, r := range rows {
		if !slices.ContainsFunc(k, func(c keyColumn) bool { return r[c.at].Null }) {
			kept = append(kept, hashes[i])
		}
	}
	return kept
}

func addInts(hashes []keycount.Hash, c *keycount.Column, rows []Row, at int) (nulls bool) {
	hashes = hashes[:len(rows)]
	for i, r := range rows {
		v := &r[at]
		hashes[i], nulls = hashes[i].Int(c, v.N), v.Null || nulls
	}
	return nulls
}

func addTexts(hashes []keycount.Hash, c *keycount.Column, rows []Row, at int) (nulls bool) {
	hashes = hashes[:len(rows)]
	for i, r := range rows {
		v := &r[at]
		if nulls = v.Null || nulls; len(v.S) <= keycount.ShortText {
			hashes[i] = hashes[i].Int(c, keycount.Short(v.S))
		} else {
			hashes[i] = hashes[i].Text(c, v.S)
		}
	}
	return nulls
}

func addTimes(hashes []keycount.Hash, c *keycount.Column, rows []Row, at int) (nulls bool) {
	for i, r := range rows {
		v := &r[at]
		hashes[i], nulls = hashes[i].Time(c, v.time()), v.Null || nulls
	}
	return nulls
}
