package operator

import (
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Panes divides time into panes, the intervals by which windows advance. A window consists of PerWindow consecutive
// panes.
type Panes struct {
	PerWindow int64
	width     int64
	zone      *time.Location // nil if all panes have the same length
	// With a zone, pane 0 starts on the date of origin, and each pane has a number of months or of days.
	origin       time.Time
	months, days int

	cachedPane, cachedStart, cachedEnd int64 // the most recently looked up pane and its time range
}

const (
	day       = 24 * time.Hour
	meanMonth = 2_629_746 * time.Second // in the Gregorian calendar
)

// NewPanes returns the panes for a window definition. For a session window, the pane length is the session gap.
func NewPanes(t *plan.Timed) (*Panes, error) {
	if t.Every <= 0 || t.Size < t.Every || (t.Zone != "" || t.Calendar != "") && t.Every%day != 0 || t.Calendar == plan.Months && t.Every%plan.Month != 0 {
		return nil, errs.E(errs.Invalid, "read window", "invalid window of size %s that advances by %s", t.Size, t.Every)
	}
	p := &Panes{PerWindow: int64(t.Size / t.Every), width: int64(t.Every)}
	switch { // Weeks and months have the origins of time_bucket in DuckDB and TimescaleDB.
	case t.Calendar == plan.Months:
		p.origin, p.months = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC), int(t.Every/plan.Month)
		p.width = int64(p.months) * int64(meanMonth)
	case t.Calendar == plan.Weeks:
		p.origin, p.days = time.Date(2000, 1, 3, 0, 0, 0, 0, time.UTC), int(t.Every/day)
	case t.Zone != "":
		p.origin, p.days = time.Unix(0, 0).UTC(), int(t.Every/day)
	default:
		return p, nil
	}
	var err error
	if p.zone, err = time.LoadLocation(t.Zone); err != nil {
		return nil, errs.E(errs.Invalid, "read window", "%w", err)
	}
	return p, nil
}

// Of returns the number of the pane that contains t.
func (p *Panes) Of(t int64) int64 {
	if t >= p.cachedStart && t < p.cachedEnd {
		return p.cachedPane
	}
	p.cachedPane = t / p.width
	if p.zone != nil {
		p.cachedPane -= p.origin.UnixNano() / p.width
	} else if t%p.width < 0 {
		p.cachedPane--
	}
	for p.zone != nil && p.Start(p.cachedPane) > t {
		p.cachedPane--
	}
	for p.zone != nil && p.Start(p.cachedPane+1) <= t {
		p.cachedPane++
	}
	p.cachedStart, p.cachedEnd = p.Start(p.cachedPane), p.Start(p.cachedPane+1)
	return p.cachedPane
}

// Start returns the time at which a pane begins.
func (p *Panes) Start(pane int64) int64 {
	if p.zone == nil {
		return pane * p.width
	}
	year, month, date := p.origin.Date()
	start := time.Date(year, month+time.Month(int(pane)*p.months), date+int(pane)*p.days, 0, 0, 0, 0, p.zone)
	if start.Hour() > 12 { // A clock change skipped midnight.
		_, start = start.ZoneBounds()
	}
	return start.UnixNano()
}

// End returns the end of the earliest window that contains t.
func (p *Panes) End(t int64) int64 {
	p.Of(t)
	return p.cachedEnd
}
