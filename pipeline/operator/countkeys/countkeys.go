// Package countkeys implements the step that counts duplicate or missing keys for a quality rule.
package countkeys

import (
	"context"
	"runtime"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/operator/countkeys/keycount"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// keyColumns holds the key columns of each input.
type keyColumns struct {
	keys        [][]int
	usedColumns [][]bool
	types       map[int]types.Type // see plan.Step.KeyTypes
}

// read appends the keys of a batch to dst. Equal values have equal keys.
func (k keyColumns) read(dst []*vector.Vector, in *vector.Batch, input int) []*vector.Vector {
	dst = in.Columns(dst, k.keys[input])
	for i, t := range k.types {
		keys := &vector.Vector{}
		keys.MapText(dst[i], func(text string) string { return sortKey(t, text) })
		dst[i] = keys
	}
	return dst
}

// sortKey returns the text itself if it is not a value of the type, because a rule never rejects a row.
func sortKey(t types.Type, text string) string {
	v, err := stored.ParseText(t, text)
	if err != nil {
		return text
	}
	return stored.Format(types.Binary, t.AppendKey(nil, v))
}

// Use implements operator.Operator.
func (k keyColumns) Use([]bool) [][]bool { return k.usedColumns }

// Keys implements operator.KeyedInputs.
func (k keyColumns) Keys(input int) []int { return k.keys[input] }

type batchCounter struct {
	*operator.Setup
	keyColumns
	columns []keycount.Column
	counter keycount.Counter
}

func bind(s *operator.Setup) (operator.Operator, error) {
	k := keyColumns{types: map[int]types.Type{}}
	for i, name := range s.Block.Step.KeyTypes {
		t, err := types.ParseType(name)
		if err != nil || i < 0 || i >= len(s.Block.Step.KeyOf(0)) {
			return nil, errs.E(errs.Invalid, "count keys", "the plan has an invalid type %q for key %d", name, i)
		}
		k.types[i] = t
	}
	for input := range s.Block.In {
		keys, err := operator.Columns(s.In(input), s.Block.Step.KeyOf(input)...)
		if err != nil {
			return nil, err
		}
		k.keys, k.usedColumns = append(k.keys, keys), append(k.usedColumns, operator.WithColumns(make([]bool, len(s.In(input))), keys...))
	}
	if s.Block.IsStreaming() {
		return bindStreaming(s, k)
	}
	return &batchCounter{Setup: s, keyColumns: k, columns: keycount.NewColumns(len(s.Block.Step.KeyOf(0)))}, nil
}

// Open implements operator.Holder.
func (c *batchCounter) Open(a *spill.Account) {
	const maxBytes = 96 << 20
	limits := keycount.Limits{Disk: a.Disk, Workers: min(a.Workers, runtime.GOMAXPROCS(0)), KeyBytes: maxBytes, TableBytes: maxBytes / 2}
	if a.Memory > 0 { // Keep the key buffer small, because Go's heap limit does not cover it.
		limits.KeyBytes, limits.TableBytes = min(a.Memory/8, maxBytes), min(a.Memory/4, maxBytes)
	}
	integers := len(c.columns) == 1 && strings.HasPrefix(strings.TrimPrefix(c.In(0)[c.keys[0][0]].Type, "u"), "int")
	if len(c.keys) == 2 {
		c.counter = keycount.Missing(limits, integers)
	} else {
		c.counter = keycount.Repeated(limits, integers)
	}
}

// hashChunkRows is the number of rows hashed at a time, chosen so that their keys fit in the L1 cache.
const hashChunkRows = 512

// Worker implements operator.Operator. It skips keys that contain a null.
func (c *batchCounter) Worker(number, input int) operator.Push {
	var (
		hashes [hashChunkRows]keycount.Hash
		keys   [hashChunkRows]keycount.Key
		cols   []*vector.Vector
	)
	return func(in *vector.Batch, _ operator.Output) error {
		cols = c.read(cols[:0], in, input)
		hasNulls := slices.ContainsFunc(cols, func(v *vector.Vector) bool { return len(v.Null) > 0 })
		for from := 0; from < in.Len; from += hashChunkRows {
			chunk, n := hashes[:min(hashChunkRows, in.Len-from)], 0
			clear(chunk)
			for i, v := range cols {
				hashColumn(chunk, &c.columns[i], v, from)
			}
			for i, h := range chunk {
				if !hasNulls || !slices.ContainsFunc(cols, func(v *vector.Vector) bool { return v.IsNull(from + i) }) {
					keys[n].Set(h)
					n++
				}
			}
			if err := c.counter.Add(number, input, keys[:n]); err != nil {
				return errs.Wrap("store keys", err)
			}
		}
		return nil
	}
}

// hashColumn adds the values of v, starting at row from, to hashes.
func hashColumn(hashes []keycount.Hash, c *keycount.Column, v *vector.Vector, from int) {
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
func (c *batchCounter) Seal(context.Context) error { return nil }

// Drain implements operator.Holder.
func (c *batchCounter) Drain(context.Context, bool) (operator.Results, error) { return nil, nil }

// Count implements operator.Counter.
func (c *batchCounter) Count() (int64, error) {
	n, err := c.counter.Count()
	return n, errs.Wrap("count keys", err)
}

// Close implements operator.Holder.
func (c *batchCounter) Close() error { return c.counter.Close() }
