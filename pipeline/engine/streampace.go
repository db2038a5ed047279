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
	if slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return b.Asks() || len(b.Egress) > 0 }) {
		first = leastAllowed
	}
	return pace{every: p.Stream.Every, cutAt: time.Now(), allowed: first}
}

func (p *pace) left(now time.Time) time.Duration { return p.every - now.Sub(p.cutAt) }

func (p *pace) spent() bool { return p.read >= p.allowed }

func (p *pace) cut() { p.cutAt, p.before, p.read = time.Now(), p.read, 0 }

// committed adapts the bound to the time that the last checkpoint has taken.
func (p *pace) committed() {
	switch took := time.Since(p.cutAt); {
	case took > max(p.every, time.Second):
		p.allowed = max(p.allowed/2, leastAllowed)
	case p.before >= p.allowed:
		p.allowed = min(p.allowed*4, mostAllowed)
	}
}
