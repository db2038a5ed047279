// Package countkeys is the step that counts repeated or missing keys for a quality rule.
package countkeys

import (
	"context"
	"runtime"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/countkeys/keycount"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// keyColumns has the columns of the key, by input.
type keyColumns struct {
	keys [][]int
	use  [][]bool
}

// Use implements operator.Operator.
func (k keyColumns) Use([]bool) [][]bool { return k.use }

type counting struct {
	*operator.Setup
	keyColumns
	columns []keycount.Column
	counter keycount.Counter
}

func bind(s *operator.Setup) (operator.Operator, error) {
	var k keyColumns
	for input := range s.Block.In {
		keys, err := operator.Columns(s.In(input), s.Block.Step.KeyOf(input)...)
		if err != nil {
			return nil, err
		}
		k.keys, k.use = append(k.keys, keys), append(k.use, operator.With(make([]bool, len(s.In(input))), keys...))
	}
	if s.Block.Endless() {
		return bindEndless(s, k)
	}
	return &counting{Setup: s, keyColumns: k, columns: keycount.NewColumns(len(s.Block.Step.KeyOf(0)))}, nil
}

// Open implements operator.Holder.
func (c *counting) Open(a *spill.Account) {
	const most = 96 << 20
	room := keycount.Room{Disk: a.Disk, Workers: min(a.Workers, runtime.GOMAXPROCS(0)), Kept: most, Tables: most / 2}
	if a.Memory > 0 { // Kept is small, because it is outside the limit of Go's heap
		room.Kept, room.Tables = min(a.Memory/8, most), min(a.Memory/4, most)
	}
	integers := len(c.columns) == 1 && strings.HasPrefix(strings.TrimPrefix(c.In(0)[c.keys[0][0]].Type, "u"), "int")
	if len(c.keys) == 2 {
		c.counter = keycount.Missing(room, integers)
	} else {
		c.counter = keycount.Repeated(room, integers)
	}
}

// hashedRows is how many rows are hashed at once. Their keys fit the L1 cache.
const hashedRows = 512

// Worker implements operator.Operator. Keys with a null are left out.
func (c *counting) Worker(number, input int) operator.Push {
	var (
		hashes [hashedRows]keycount.Hash
		keys   [hashedRows]keycount.Key
		cols   []*vector.Vector
	)
	return func(in *vector.Batch, _ operator.Output) error {
		cols = in.Columns(cols[:0], c.keys[input])
		nulls := slices.ContainsFunc(cols, func(v *vector.Vector) bool { return len(v.Null) > 0 })
		for from := 0; from < in.Len; from += hashedRows {
			some, n := hashes[:min(hashedRows, in.Len-from)], 0
			clear(some)
			for i, v := range cols {
				hash(some, &c.columns[i], v, from)
			}
			for i, h := range some {
				if !nulls || !slices.ContainsFunc(cols, func(v *vector.Vector) bool { return v.IsNull(from + i) }) {
					keys[n].Set(h)
					n++
				}
			}
			if err := c.counter.Add(number, input, keys[:n]); err != nil {
				return errs.Wrap("keep keys", err)
			}
		}
		return nil
	}
}

// hash adds a column to the hashes of the rows from one on.
func hash(hashes []keycount.Hash, c *keycount.Column, v *vector.Vector, from int) {
	switch v.Kind {
	case vector.Text:
		for i := range hashes {
			if s := v.String(from + i); len(s) <= keycount.ShortText {
				hashes[i] = hashes[i].Int(c, keycount.Short(s))
			} else {
				hashes[i] = hashes[i].Text(c, s)
			}
		}
	case vector.Time:
		for i := range hashes {
			hashes[i] = hashes[i].Time(c, v.Time(from+i))
		}
	default:
		for i, w := range v.N[from:][:len(hashes)] {
			if high := v.High(from + i); high != 0 {
				hashes[i] = hashes[i].Text(c, string(vector.Cast[byte]([]int64{w, high})))
			} else {
				hashes[i] = hashes[i].Int(c, uint64(w))
			}
		}
	}
}

// Seal implements operator.Holder.
func (c *counting) Seal(context.Context) error { return nil }

// Drain implements operator.Holder.
func (c *counting) Drain(context.Context, bool) (operator.Results, error) { return nil, nil }

// Count implements operator.Counter.
func (c *counting) Count() (int64, error) {
	n, err := c.counter.Count()
	return n, errs.Wrap("count keys", err)
}

// Close implements operator.Holder.
func (c *counting) Close() error { return c.counter.Close() }
