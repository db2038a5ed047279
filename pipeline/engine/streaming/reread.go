package streaming

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/operator/changelog"
)

// After --reread, a keyed sink may have rows that the new stream will never delete. The sink's first part is therefore
// marked as a replacement. The coordinator holds it back, together with the later parts, until the sources have caught
// up. Checkpoints continue meanwhile, so a long snapshot survives a restart.

// planReplacement finds the slice's sinks whose rows are replaced, and its sources that such sinks wait for.
func (s *Runner) planReplacement() {
	if !s.Start.Rereading {
		return
	}
	p := s.slice.Plan
	for i := range p.Blocks {
		sink := &p.Blocks[i]
		if sink.Kind != plan.KindSink || sink.Connector == nil || sink.Connector.Options["mode"] != "upsert" {
			continue
		}
		upstream := upstreamOf(p, sink)
		obstacle := obstacleToReplacing(p, sink, upstream)
		for _, f := range s.sources {
			f.refillsSink = f.refillsSink || obstacle == "" && slices.Contains(upstream, p.Find(f.b.Name))
		}
		switch at := slices.IndexFunc(s.outputs, func(o *Output) bool { return o.b.Name == sink.Name }); {
		case at < 0 || s.n > 0:
		case obstacle == "":
			s.outputs[at].replaces = true
			s.log.Info("the sink's rows will be replaced once its sources have been read", "sink", sink.Name)
		default:
			s.log.Warn("--reread keeps the sink's earlier rows, because "+obstacle, "sink", sink.Name, "hint", "delete the rows that the sources no longer have, if they are outdated")
		}
	}
	s.awaitsSources = true
}

// upstreamOf returns a block and the unbounded blocks whose rows reach it.
func upstreamOf(p *plan.Plan, b *plan.Block) []*plan.Block {
	blocks := []*plan.Block{b}
	for i := 0; i < len(blocks); i++ {
		for _, e := range p.Edges {
			if e.To != blocks[i].Name {
				continue
			}
			if from := p.Find(e.From); from.IsStreaming() && !slices.Contains(blocks, from) {
				blocks = append(blocks, from)
			}
		}
	}
	return blocks
}

// obstacleToReplacing returns the reason why replacing a sink's rows could lose some, or "".
func obstacleToReplacing(p *plan.Plan, sink *plan.Block, upstream []*plan.Block) string {
	if sink.Flow.AtLeastOnce {
		return "it has delivery=at_least_once"
	}
	for i := range p.Blocks {
		o := &p.Blocks[i]
		if o != sink && o.Kind == plan.KindSink && o.Connector != nil && o.Connector.Namespace == sink.Connector.Namespace && o.Connector.Name == sink.Connector.Name {
			return "sink " + o.Name + " writes there too"
		}
	}
	// An incremental result is by definition that of the rows that were read.
	if slices.ContainsFunc(upstream, func(b *plan.Block) bool { return b.Step != nil && string(b.Step.Kind) == changelog.Changes.Name }) {
		return ""
	}
	for _, b := range upstream {
		if b.Kind == plan.KindSource && !b.Flow.Polled && b.Flow.Changes == nil {
			return "source " + b.Name + " may no longer have their messages"
		}
	}
	return ""
}

// rereading reports whether a sink's replacement still lacks rows from this slice's sources.
func (s *Runner) rereading() bool {
	return s.awaitsSources && slices.ContainsFunc(s.sources, func(f *streamSource) bool { return f.refillsSink && !f.caughtUp() })
}

// caughtUp reports whether the source has delivered all rows that existed when it started. A drained source may not have.
func (f *streamSource) caughtUp() bool {
	return f.loaded || f.assignmentKnown && !slices.ContainsFunc(f.assigned, func(x *Split) bool { return !x.loaded })
}
