package checkpoint

import (
	"cmp"
	"maps"
	"slices"
)

// Next returns the next publication for the publisher of the given sinks, or nil if there is none.
//
// Several sinks form a group, which is published in one transaction. The result then has a member for each sink with
// rows in the oldest unpublished checkpoint. A group has no stored state: each sink keeps its own queue and numbers,
// so sinks can join and leave a group between runs. The number of a group's publication is the value that
// LastPublished has after its receipt.
func (s *Stream) Next(sinks ...string) *Publication {
	var heads []Publication
	for _, sink := range sinks {
		if o := s.Outputs[sink]; o != nil && len(o.Queue) > 0 {
			head := o.Queue[0]
			head.Offset = o.Bytes
			heads = append(heads, head)
		}
	}
	if len(heads) == 0 {
		return nil
	}
	if len(sinks) == 1 {
		return &heads[0]
	}
	oldest := slices.MinFunc(heads, func(a, b Publication) int { return cmp.Compare(a.Checkpoint, b.Checkpoint) }).Checkpoint
	heads = slices.DeleteFunc(heads, func(p Publication) bool { return p.Checkpoint != oldest })
	return &Publication{Number: s.LastPublished(sinks...) + uint64(len(heads)), Checkpoint: oldest, Members: heads}
}

// CanReopen reports whether the next publication of the given sinks is that of the given checkpoint, and whether later
// checkpoints can still add to it.
func (s *Stream) CanReopen(checkpoint uint64, sinks ...string) bool {
	next := s.Next(sinks...)
	return next != nil && next.Checkpoint == checkpoint && !s.Finished
}

// Reopen takes back the queued publications of the given sinks, which have refused a row of the first and have written
// nothing. Each sink gets them again as one publication, together with the changes that the sources have by now. One of
// those may correct the row. Reopen does nothing unless CanReopen.
func (s *Stream) Reopen(checkpoint uint64, sinks ...string) {
	if !s.CanReopen(checkpoint, sinks...) {
		return
	}
	for _, sink := range sinks {
		o := s.Outputs[sink]
		if o == nil {
			continue
		}
		var queued []Part
		for _, p := range o.Queue {
			queued = append(queued, p.Parts...)
		}
		o.LastNumber -= uint64(len(o.Queue))
		o.Queue, o.Open = nil, append(queued, o.Open...)
		o.RetryAt = s.N + 2 // The slices may have made the next cut already.
	}
}

// SeeksCorrection reports whether a reopened publication is waiting for the sources to catch up.
func (s *Stream) SeeksCorrection() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(s.Outputs)), func(o *Output) bool { return o.RetryAt > 0 })
}

// LastPublished returns the number of the last publication that a sink has confirmed, or the sum of these numbers for
// a group.
func (s *Stream) LastPublished(sinks ...string) (number uint64) {
	for _, sink := range sinks {
		if o := s.Outputs[sink]; o != nil {
			number += o.LastNumber - uint64(len(o.Queue))
		}
	}
	return number
}

// Sink returns the name of the output that p is for. p must not have members.
func (p *Publication) Sink() string { return p.Parts[0].Block }

// Replaces reports whether the rows of p replace those of its sink.
func (p *Publication) Replaces() bool { return hasReplacement(p.Parts) }

// BySink returns the members of p, or p itself if it has none.
func (p *Publication) BySink() []Publication {
	if len(p.Members) > 0 {
		return p.Members
	}
	return []Publication{*p}
}

// BySink returns the members of r, or r itself if it has none. They must be committed together.
func (r *Receipt) BySink() []Receipt {
	if len(r.Members) > 0 {
		return r.Members
	}
	return []Receipt{*r}
}

// Confirms reports whether r is the receipt for all of p, and for nothing else.
func (r *Receipt) Confirms(p *Publication) bool {
	return slices.EqualFunc(r.BySink(), p.BySink(), func(r Receipt, p Publication) bool {
		return r.Block == p.Sink() && r.Number == p.Number
	})
}
