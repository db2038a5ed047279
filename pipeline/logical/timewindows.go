package logical

import (
	"slices"
	"time"
)

// TimeWindows is a call of tumble, hop or session, which adds the bounds of a window to each row. The engine assigns
// windows only while it aggregates, so the optimizer merges this node with the aggregate above it.
type TimeWindows struct {
	In               Relation
	Time, Start, End *Column
	Final            *Column // nil without early results
	Function         string  // tumble, hop or session
	Lengths          []Interval
	Zone             string
	At               int
}

func (*TimeWindows) isRelation() {}

// Adds reports whether the windows add a column with the given name.
func (w *TimeWindows) Adds(name string) bool {
	return slices.ContainsFunc(Defines(w), func(c *Column) bool { return c.Hint == name })
}

// WindowAggregate is an aggregate that also groups by windows. The bounds are not among its keys.
type WindowAggregate struct {
	*Aggregate
	Window *TimeWindows
}

// Interval is the value of an INTERVAL literal, for adding it to a time, and for windows.
type Interval struct {
	Months  int64
	Rest    time.Duration
	IsWeeks bool // it was written in whole weeks
}
