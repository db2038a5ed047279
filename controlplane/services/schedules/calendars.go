package schedules

import (
	"sync"

	"github.com/runink/runink/internal/calendar"
	"github.com/runink/runink/internal/errs"
)

// calendars keeps calendars of schedules: to make one takes a look into the database of time zones. It is safe for
// concurrent use.
type calendars struct {
	mu  sync.Mutex
	all map[[2]string]*calendar.Calendar // by expression and zone
}

// maxCalendars bounds the cache; it is emptied when full.
const maxCalendars = 10_000

func (c *calendars) of(d *Definition) (*calendar.Calendar, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	k := [2]string{d.Times, d.Zone}
	if cal := c.all[k]; cal != nil {
		return cal, nil
	}
	cal, err := calendar.New(d.Times, d.Zone)
	if err != nil {
		return nil, errs.E(errs.Invalid, "read schedule", "%s: %w", d.Name, err)
	}
	if c.all == nil || len(c.all) >= maxCalendars {
		c.all = map[[2]string]*calendar.Calendar{}
	}
	c.all[k] = cal
	return cal, nil
}
