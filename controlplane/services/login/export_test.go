package login

import "time"

// SetClock has p take now for the time.
func (p *Provider) SetClock(now func() time.Time) { p.now = now }
