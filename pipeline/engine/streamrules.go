package engine

import (
	"slices"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/quality"
)

// forgetTables has the blocks whose rows end count anew, for quality rules and max_rejected=.
func (s *streaming) forgetTables() {
	for _, b := range s.r.g.blocks {
		if !b.Endless() {
			b.before = s.r.counts.of(b)
			s.r.counts.clearMeasuresOf(b)
		}
	}
}

// measureTables notes what the rules of those blocks have measured, once all their rows are read.
func (s *streaming) measureTables() error {
	if err := s.r.countKeys(); err != nil {
		return err
	}
	counts := map[string]quality.Count{}
	for _, b := range s.r.g.blocks {
		if !b.Endless() && (len(b.Quality) > 0 || b.CountsKeys()) {
			c := s.r.counts.of(b)
			counts[b.Name] = quality.Count{In: c.In - b.before.In, Out: c.Out - b.before.Out, Measures: c.Measures}
		}
	}
	s.tables = checkpoint.Tables{Counts: counts, New: len(counts) > 0}
	return nil
}

// rulesDue reports whether rules need a checkpoint although nothing has changed: they also judge that no rows come.
func (s *streaming) rulesDue(now time.Time) bool {
	return now.Sub(s.pace.cutAt) >= checkpoint.JudgedEvery(s.r.job.Plan.Stream) &&
		slices.ContainsFunc(s.r.g.blocks, func(b *block) bool { return len(b.Quality) > 0 })
}
