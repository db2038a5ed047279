package streaming

import "slices"

// After --reread, a keyed sink may have rows that the new stream will never delete. The sink's first part is therefore
// marked as a replacement. The coordinator holds it back, together with the later parts, until the sources have caught
// up. Checkpoints continue meanwhile, so a long snapshot survives a restart.

// planReplacement finds the slice's sinks whose rows are replaced, and its sources that such sinks wait for.
func (s *Runner) planReplacement() {
	if !s.Start.Rereading {
		return
	}
	p := s.slice.Plan
	for _, r := range p.Replacements() {
		for _, f := range s.sources {
			f.refillsSink = f.refillsSink || r.Obstacle == "" && slices.Contains(r.Upstream, p.Find(f.b.Name))
		}
		if at := slices.IndexFunc(s.outputs, func(o *Output) bool { return o.b.Name == r.Sink.Name }); at >= 0 && s.n == 0 {
			s.outputs[at].replaces = r.Obstacle == ""
			if warning := r.Warning(); warning != "" {
				s.log.Warn(warning)
			}
		}
	}
	s.awaitsSources = true
}

// rereading reports whether a sink's replacement still lacks rows from this slice's sources.
func (s *Runner) rereading() bool {
	return s.awaitsSources && slices.ContainsFunc(s.sources, func(f *streamSource) bool { return f.refillsSink && !f.caughtUp() })
}

// caughtUp reports whether the source has delivered all rows that existed when it started. A drained source may not have.
func (f *streamSource) caughtUp() bool {
	return f.loaded || f.assignmentKnown && !slices.ContainsFunc(f.assigned, func(x *Split) bool { return !x.loaded })
}
