package operator

import (
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Panes divides time into the steps by which windows advance. A window is PerWindow panes.
type Panes struct {
	PerWindow int64
	width     int64
	zone      *time.Location // nil: all panes are equally long

	last, from, to int64 // the pane that was asked for last, and its times
}

const day = 24 * time.Hour

// NewPanes returns those of a window. The panes of a session are as long as its gap.
func NewPanes(t *plan.Timed) (*Panes, error) {
	if t.Every <= 0 || t.Size < t.Every || t.Zone != "" && t.Every%day != 0 {
		return nil, errs.E(errs.Invalid, "read window", "it has %s and begins every %s", t.Size, t.Every)
	}
	p := &Panes{PerWindow: int64(t.Size / t.Every), width: int64(t.Every)}
	if t.Zone == "" {
		return p, nil
	}
	var err error
	if p.zone, err = time.LoadLocation(t.Zone); err != nil {
		return nil, errs.E(errs.Invalid, "read window", "%w", err)
	}
	return p, nil
}

// Of returns the number of the pane that has a time.
func (p *Panes) Of(t int64) int64 {
	if t >= p.from && t < p.to {
		return p.last
	}
	if p.last = t / p.width; p.zone == nil && t%p.width < 0 {
		p.last--
	}
	for p.zone != nil && p.Start(p.last) > t {
		p.last--
	}
	for p.zone != nil && p.Start(p.last+1) <= t {
		p.last++
	}
	p.from, p.to = p.Start(p.last), p.Start(p.last+1)
	return p.last
}

// Start returns the time at which a pane begins.
func (p *Panes) Start(pane int64) int64 {
	if p.zone == nil {
		return pane * p.width
	}
	date := 1 + int(pane*(p.width/int64(day)))
	start := time.Date(1970, 1, date, 0, 0, 0, 0, p.zone)
	if start.Hour() > 12 { // The clock has skipped midnight.
		_, start = start.ZoneBounds()
	}
	return start.UnixNano()
}

// End returns the end of the first window that has a time.
func (p *Panes) End(t int64) int64 {
	p.Of(t)
	return p.to
}
