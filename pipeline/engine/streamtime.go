package engine

import (
	"context"
	"time"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// progress is how far a stream is.
type progress struct {
	time int64 // its watermark
	// idle says that it holds no other stream back, and ready that it has been at its end at least once.
	idle, ready bool
}

// The flags of a watermark's frame.
const (
	idleFlag = 1 << iota
	readyFlag
)

// least returns the progress of some streams together.
func least(all []progress) progress {
	active, idle := progress{time: operator.EndOfTime}, progress{time: operator.NoTime}
	ready := true
	for _, p := range all {
		if ready = ready && p.ready; p.idle {
			idle.time, idle.idle = max(idle.time, p.time), true
		} else {
			active.time = min(active.time, p.time)
		}
	}
	if active.time == operator.EndOfTime && idle.idle {
		active = idle
	}
	active.ready = ready
	return active
}

// advance moves the watermarks through the slice, and has the steps put out what is due. Before a cut they also flush.
func (s *streaming) advance(ctx context.Context, cut bool) error {
	for _, f := range s.sources {
		s.progress[f.b.Number] = f.progress()
	}
	for _, b := range s.r.g.blocks {
		if b.Op == nil || !b.Endless() {
			continue
		}
		var inputs [2][]progress
		for _, e := range b.in {
			if e.from != nil && e.endless {
				inputs[e.Input] = append(inputs[e.Input], s.progress[e.from.Number])
			} else if e.endless {
				inputs[e.Input] = append(inputs[e.Input], e.input.progress)
			}
		}
		if s.progress[b.Number] = least(inputs[0]); b.keyed == nil {
			continue
		}
		if err := s.pass(ctx, b, least(inputs[1]), cut); err != nil {
			return err
		}
	}
	return s.endlessExits(func(number int, x *edgeExit) error {
		p := s.progress[x.e.from.Number]
		if p == s.sent[number] {
			return nil
		}
		s.sent[number] = p
		return x.signal(ctx, frame.Watermark, p.time, uint64(vector.Bit(p.idle)*idleFlag|vector.Bit(p.ready)*readyFlag))
	})
}

// pass lets the time of a step pass.
func (s *streaming) pass(ctx context.Context, b *block, right progress, cut bool) error {
	k, out := b.keyed, &s.progress[b.Number]
	sides := []progress{*out, right}
	for i, t := range k.Timed.Times {
		sides[i].time = operator.Earlier(sides[i].time, t.Behind)
	}
	p := least(sides[:max(len(k.Timed.Times), 1)])
	k.RightReady, k.Ended = k.RightReady || right.ready, p.time == operator.EndOfTime
	if len(k.Timed.Times) == 0 {
		k.Now = max(k.Now, time.Now().UnixNano())
	} else if !k.Ended {
		k.Now = max(k.Now, operator.Earlier(p.time, k.Timed.Lateness))
	}
	if k.Timed.Holds() {
		*out = progress{time: k.Until(), idle: p.idle && len(k.Timed.Times) > 0, ready: p.ready}
	}
	if k.Timed.Latest && !k.RightReady && !k.Ended { // The watermark must not pass the rows that wait for the right side.
		*out = progress{time: operator.NoTime}
	}
	if k.Due() <= k.Until() {
		if err := s.task(ctx, b, k.Fire); err != nil {
			return err
		}
	}
	if !cut || k.Flush == nil {
		return nil
	}
	return s.task(ctx, b, k.Flush)
}

func (s *streaming) task(ctx context.Context, b *block, f func(operator.Output) error) error {
	if b.results == nil {
		b.results = &trunk{total: b}
		b.results.reach = s.r.g.reach(b.results)
	}
	return s.carry(ctx, b.results, &resultsRoot{b: b, results: b.keyed.Task(f)})
}
