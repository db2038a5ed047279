package engine

import (
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
)

// pace says when a slice asks for a checkpoint, and how much its sources may read until then. A barrier waits behind all that
// was read before it, so they read only what the last checkpoint has shown to fit into an interval. The same bound
// pauses them while no checkpoint can be committed.
type pace struct {
	every time.Duration
	cutAt time.Time
	// allowed is the bytes that sources may read between two cuts; read counts since the last one, and before up to it.
	allowed, read, before int64
}

const (
	leastAllowed = 16 << 10
	mostAllowed  = 256 << 20
)

func newPace(p *plan.Plan) pace {
	first := int64(4 << 20)
	if slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return b.Asks() || b.Step != nil && b.Step.Func != "" }) { // These may be very slow.
		first = leastAllowed
	}
	return pace{every: p.Stream.Every, cutAt: time.Now(), allowed: first}
}

func (p *pace) left(now time.Time) time.Duration { return p.every - now.Sub(p.cutAt) }

func (p *pace) spent() bool { return p.read >= p.allowed }

func (p *pace) cut() { p.cutAt, p.before, p.read = time.Now(), p.read, 0 }

// committed adapts the bound to the time that the last barrier has taken. Storing does not count: reading less would not
// make a slow store faster.
func (p *pace) committed(storing time.Duration) {
	switch fits := float64(max(p.every, time.Second)) / float64(max(time.Since(p.cutAt)-storing, 1)); {
	case fits < 1:
		p.allowed = max(min(p.allowed, int64(float64(p.before)*min(fits, 0.5))), leastAllowed)
	case p.before >= p.allowed:
		p.allowed = min(int64(float64(p.allowed)*min(fits, 4)), mostAllowed)
	}
}
