package streaming

import (
	"context"
	"time"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// progress is the event time progress of a stream.
type progress struct {
	time int64 // the watermark
	// idle means that this stream does not hold back the watermark when it is combined with other streams. ready
	// means that the stream has caught up with its source at least once.
	idle, ready bool
}

// The flags of a watermark frame.
const (
	idleFlag = 1 << iota
	readyFlag
)

// combineProgress returns the combined progress of several streams.
func combineProgress(all []progress) progress {
	active, idle := progress{time: operator.EndOfTime}, progress{time: operator.NoTime}
	ready := true
	for _, p := range all {
		ready = ready && p.ready
		if p.idle {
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

// advance propagates the watermarks through the slice, and makes the steps emit the results that are due. If
// snapshot is set, the steps also flush.
func (s *Runner) advance(ctx context.Context, snapshot bool) error {
	for _, f := range s.sources {
		s.progress[f.b.Number] = f.progress()
	}
	for _, b := range s.blocks {
		if b.Op == nil || !b.IsStreaming() {
			continue
		}
		var inputs [2][]progress
		for _, e := range b.inputs {
			if e.Src != nil {
				inputs[e.Input] = append(inputs[e.Input], s.progress[e.Src.Number])
			} else {
				inputs[e.Input] = append(inputs[e.Input], s.incoming[e.Number].progress)
			}
		}
		s.progress[b.Number] = combineProgress(inputs[0])
		if b.keyed == nil {
			continue
		}
		if err := s.advanceStep(ctx, b, combineProgress(inputs[1]), snapshot); err != nil {
			return err
		}
	}
	return s.eachOutgoing(func(x *edgeOutput) error {
		p := s.progress[x.from.Number]
		if p == x.sent {
			return nil
		}
		x.sent = p
		return x.SendControl(ctx, frame.Watermark, p.time, uint64(vector.Bit(p.idle)*idleFlag|vector.Bit(p.ready)*readyFlag))
	})
}

// advanceStep advances the time of a keyed step.
func (s *Runner) advanceStep(ctx context.Context, b *block, right progress, snapshot bool) error {
	k, out := b.keyed, &s.progress[b.Number]
	sides := []progress{*out, right}
	k.Ready = out.ready
	for i, t := range k.Timed.Times {
		sides[i].time = operator.RewindWatermark(sides[i].time, t.MaxLag)
	}
	p := combineProgress(sides[:max(len(k.Timed.Times), 1)])
	for i, t := range k.Timed.Times {
		if t.MaxLag > 0 { // An earlier step holds rows of this side back, even if its sources are idle.
			p.time = min(p.time, sides[i].time)
		}
	}
	k.RightReady, k.Ended = k.RightReady || right.ready, p.time == operator.EndOfTime
	if len(k.Timed.Times) == 0 {
		k.Now = max(k.Now, time.Now().UnixNano())
	} else if !k.Ended {
		k.Now = max(k.Now, operator.RewindWatermark(p.time, k.Timed.Lateness))
	}
	if k.Timed.BuffersRows() {
		*out = progress{time: k.FireUpTo(), idle: p.idle && len(k.Timed.Times) > 0, ready: p.ready}
	}
	if k.Timed.Ordered && !k.Ended && k.QueuedUntil > k.Now { // Another stream would advance time downstream, and make the waiting rows late.
		out.idle = false
	}
	if k.Timed.Latest && !k.RightReady && !k.Ended { // The watermark must not pass the rows that are waiting for the right side.
		*out = progress{time: operator.NoTime}
	}
	if k.Due() <= k.FireUpTo() {
		if err := s.engine.RunTask(ctx, b.Block, k.Task(k.Fire)); err != nil {
			return err
		}
	}
	if !snapshot || k.Flush == nil {
		return nil
	}
	return s.engine.RunTask(ctx, b.Block, k.Task(k.Flush))
}
