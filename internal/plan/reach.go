package plan

import (
	"slices"
	"time"
)

// PartitionInputs describes what the run of a partition reads from other partitions.
type PartitionInputs struct {
	// Reach has an entry for each table in on= that the pipeline reads. That entry has one for each column of times.
	Reach map[string]map[string]Reach `json:"reach,omitempty"`
	// InOrder is true if a run may read what the pipeline has written for earlier partitions.
	InOrder bool `json:"in_order,omitempty"`
	// RerunsLater is true if such a run replaces its rows, so that it can be repeated after an earlier one.
	RerunsLater bool `json:"reruns_later,omitempty"`
}

// ReachIn returns the reach in a table of on= that is partitioned by a column.
func (in PartitionInputs) ReachIn(table, column string) Reach {
	columns, isRead := in.Reach[table]
	if r, ok := columns[column]; ok || !isRead {
		return r
	}
	return Reach{UnlimitedReach, UnlimitedReach}
}

// Reach is the number of partitions before and after its own whose times a run may read.
type Reach struct {
	Before int `json:"before,omitempty"`
	After  int `json:"after,omitempty"`
}

// UnlimitedReach is the value of a side of a Reach that no condition limits.
const UnlimitedReach = 100_000

// Shift returns the partition n after p, or before it if n is negative. It stays within the years that have four digits.
func (c *Calendar) Shift(p Period, n int) Period {
	start := p.LocalStart
	switch c.by {
	case ByHour:
		start = start.Add(time.Duration(n) * time.Hour)
	case ByDay:
		start = start.AddDate(0, 0, n)
	case ByWeek:
		start = start.AddDate(0, 0, 7*n)
	default:
		start = start.AddDate(0, n, 0)
	}
	if n <= -UnlimitedReach || start.Year() < 1000 {
		start = time.Date(1000, 1, 8, 0, 0, 0, 0, time.UTC)
	} else if n >= UnlimitedReach || start.Year() > 9000 {
		start = time.Date(9000, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	return c.AtLocal(start)
}

// Widen returns the interval that the run of a partition reads. It has no name.
func (c *Calendar) Widen(p Period, r Reach) Period {
	first, last := c.Shift(p, -r.Before), c.Shift(p, r.After)
	return Period{Start: first.Start, End: last.End, LocalStart: first.LocalStart, LocalEnd: last.LocalEnd}
}

// MayLackTable reports whether a source reads its pipeline's own table in the first partition, before which nothing has written it.
func (p *Plan) MayLackTable(source *Block, params map[string]string) bool {
	isOwn := slices.ContainsFunc(p.Blocks, func(b Block) bool { return b.Kind == KindSink && b.URI == source.URI })
	return p.PartitionInputs.InOrder && params[ParamPartition] == p.Partitioned.Since && source.Kind == KindSource && isOwn
}
