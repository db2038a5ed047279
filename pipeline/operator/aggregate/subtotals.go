package aggregate

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

const maxCubeKeys = 8

// checkSubtotals parses subtotals=, and makes the keys nullable that a level omits.
func checkSubtotals(c *operator.Call, v lang.Value, keys []plan.Field) {
	var levels []string
	switch n := len(keys); {
	case c.Streaming || c.Window != nil:
		c.ErrorAt(lang.CodeValue, v, "subtotals= cannot be used with @window or on an unbounded stream").WithHint("write one aggregate step for each level")
	case v.Text == "rollup":
		for omitted := range n + 1 {
			levels = append(levels, strings.Repeat("0", n-omitted)+strings.Repeat("1", omitted))
		}
	case v.Text == "cube" && n <= maxCubeKeys:
		for bits := range 1 << n {
			levels = append(levels, fmt.Sprintf("%b", 1<<n|bits)[1:])
		}
	case len(v.List) == 0:
		c.ErrorAt(lang.CodeValue, v, "subtotals= must be rollup, cube (for at most %d keys) or a list of levels", maxCubeKeys).WithHint(`write subtotals=["city, shop", "city", ""]`)
	default:
		for _, level := range v.List {
			flags := slices.Repeat([]byte{'1'}, n)
			for name := range strings.SplitSeq(level.Text, ",") {
				name = strings.TrimSpace(name)
				if k := plan.FieldIndex(keys, name); k >= 0 {
					flags[k] = '0'
				} else if name != "" {
					c.ErrorAt(lang.CodeField, level, "%q is not a key of this step", name).WithHint("add it to key=")
				}
			}
			levels = append(levels, string(flags))
		}
	}
	for k := range keys {
		keys[k].Nullable = keys[k].Nullable || slices.ContainsFunc(levels, func(level string) bool { return level[k] == '1' })
	}
	c.Step.Subtotals = levels
}

func isGrandTotal(level string) bool { return !strings.Contains(level, "0") }

// groupingBits returns the result of a call of grouping at each level.
func groupingBits(st *plan.Step, call expr.Aggregate) []int64 {
	bits := make([]int64, len(st.Subtotals))
	for i, level := range st.Subtotals {
		for _, key := range call.Tuple {
			k := slices.Index(st.Key, key.Name)
			bits[i] = 2*bits[i] + int64(vector.Bit(k < 0 || level[k] == '1'))
		}
	}
	return bits
}

func (g *Grouping) groupingOutput(call expr.Aggregate) output {
	bits := groupingBits(g.Block.Step, call)
	return func(t *groupTable, out *vector.Vector) (*vector.Vector, error) {
		out.Reset(vector.Int, t.keys.Len())
		for i, level := range t.keys.Keys.Cols[len(g.keys)-1].N {
			out.N[i] = bits[level]
		}
		return out, nil
	}
}

// subtotals aggregates at several levels. Each worker groups its rows once, by all keys. It then merges those groups
// into the embedded Grouping once for each level, with null for the omitted keys and the level as an additional key.
type subtotals struct {
	*Grouping
	details map[int]*Grouping // by worker
}

func newSubtotals(g *Grouping) *subtotals {
	const noInputColumn = -1
	g.order = append(g.order, vector.SortKey{Column: len(g.outputs)})
	g.outputs = append(g.outputs, keyOutput(len(g.keys)))
	g.keys, g.hasLevels = append(g.keys, noInputColumn), true
	return &subtotals{g, map[int]*Grouping{}}
}

// Worker implements operator.Operator.
func (s *subtotals) Worker(number, input int) operator.Push {
	t := s.tableOf(number)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.details[number] == nil {
		s.details[number] = &Grouping{Setup: s.Setup, keys: s.keys[:len(s.keys)-1], args: s.args, states: s.states, account: s.account, export: s.mergeLevels(t)}
	}
	return s.details[number].Worker(number, input)
}

func (s *subtotals) mergeLevels(t *groupTable) operator.Sink {
	var (
		rows   vector.Batch
		policy flushPolicy
	)
	keys := len(s.keys) - 1
	return func(saved *vector.Batch) error {
		for number, level := range s.Block.Step.Subtotals {
			rows.Reset(len(saved.Cols)+1, saved.Len)
			for k, key := range saved.Cols[:keys] {
				if rows.Cols[k] = key; level[k] == '1' {
					rows.Own(k).Repeat(&vector.Vector{Kind: key.Kind, N: []int64{0}, Null: []bool{true}}, saved.Len)
				}
			}
			rows.Own(keys).Repeat(oneInt(int64(number)), saved.Len)
			copy(rows.Cols[keys+1:], saved.Cols[keys:])
			t.merge(&rows, keys+1)
			if err := s.flushIfFull(t, &policy, saved.Len); err != nil {
				return err
			}
		}
		return nil
	}
}

// Seal implements operator.Holder.
func (s *subtotals) Seal(ctx context.Context) error {
	err := s.account.Parallel(ctx, len(s.tables), func() func(int) error {
		return func(i int) error {
			if detail := s.details[s.tables[i].worker]; detail != nil {
				return detail.Seal(ctx)
			}
			return nil
		}
	})
	if clear(s.details); err != nil {
		return err
	}
	return s.Grouping.Seal(ctx)
}

// Combine implements operator.Combiner. The step does not pre-aggregate in other slices.
func (s *subtotals) Combine() func(*vector.Batch) *vector.Batch { return nil }

// Ranges implements operator.Splitter. Groups are emitted level by level.
func (s *subtotals) Ranges() []vector.SortKey {
	return append([]vector.SortKey{{Column: len(s.keys) - 1}}, s.Grouping.Ranges()...)
}

// ExportMerged implements operator.Merger.
func (s *subtotals) ExportMerged(sink operator.Sink) []vector.SortKey {
	return append([]vector.SortKey{{Column: len(s.outputs) - 1}}, s.Grouping.ExportMerged(sink)...)
}
