package aggregate

import (
	"cmp"
	"math"
	"slices"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
)

// finalOutput computes the column window_final.
func (t *timedAggregate) finalOutput(groups *groupTable, v *vector.Vector) (*vector.Vector, error) {
	v.Repeat(oneInt(int64(vector.Bit(!t.emittingEarly))), groups.keys.Len())
	return v, nil
}

// emitEarly emits the current result of each open window that the buffered groups have changed. The groups must
// already be in the state table.
func (t *timedAggregate) emitEarly(out operator.Output) error {
	t.emittingEarly = true
	defer func() { t.emittingEarly = false }()
	var ends []int64
	for _, groups := range t.groupsByTableKey() {
		t.seekGroup(&t.encoder, groups[0], t.firstTimes[groups[0]])
		t.value = t.Table.Value(t.value[:0])
		t.parts = decodePartials(t.parts, t.value)
		ends = t.changedWindows(ends[:0], groups)
		for _, pane := range ends {
			start, end := t.Panes.Start(pane-t.Panes.PerWindow), t.Panes.Start(pane)
			if end <= t.FireUpTo() { // Its final result follows at once.
				continue
			}
			t.queueMerge(t.partsBefore(t.parts[countBefore(t.parts, start):], end), start, end)
			if t.merged.keys.Len() < 2048 {
				continue
			}
			if err := t.emitQueued(out); err != nil {
				return err
			}
		}
	}
	return t.emitQueued(out)
}

// groupsByTableKey returns the buffered groups of each table key. A key of sliding windows has a group for each pane.
func (t *timedAggregate) groupsByTableKey() (all [][]int) {
	indexes := map[string]int{}
	for group, first := range t.firstTimes {
		t.seekGroup(&t.encoder, group, first)
		i, seen := indexes[string(t.Table.Key())]
		if !seen {
			i, all = len(all), append(all, nil)
			indexes[string(t.Table.Key())] = i
		}
		all[i] = append(all[i], group)
	}
	return all
}

// changedWindows appends the first pane after each window in which some of the buffered groups count. It sorts groups.
func (t *timedAggregate) changedWindows(ends []int64, groups []int) []int64 {
	slices.SortFunc(groups, func(a, b int) int { return cmp.Compare(t.lastTimes[a], t.lastTimes[b]) })
	pane := int64(math.MinInt64)
	for _, group := range groups {
		pane = max(pane, t.Panes.Of(t.lastTimes[group])+1)
		for last := t.Panes.Of(t.firstTimes[group]) + t.Panes.PerWindow; pane <= last; pane++ {
			ends = append(ends, pane)
		}
	}
	return ends
}

func (t *timedAggregate) emitQueued(out operator.Output) error {
	defer t.merged.clear()
	t.merge()
	if t.merged.keys.Len() == 0 {
		return nil
	}
	return t.emitMerged(earlyOutput{out})
}

// earlyOutput skips an early result that cannot be computed, such as a quotient whose divisor is still 0. Dead letters
// would otherwise depend on when checkpoints are taken. If the cause remains, the final result is rejected.
type earlyOutput struct{ operator.Output }

// Reject implements operator.Output.
func (earlyOutput) Reject(*vector.Batch, int, error) error { return nil }
