package plan

import (
	"fmt"
	"slices"
)

// Replacement describes what --reread does to the rows that a keyed sink of a stream already has.
type Replacement struct {
	Sink     *Block
	Upstream []*Block // the sink and the unbounded blocks whose rows reach it
	Obstacle string   // why the rows are kept, or "" if they are replaced
}

// Replacements returns an entry for each streaming sink with mode=upsert, unless it has reread=merge.
func (p *Plan) Replacements() (all []Replacement) {
	for i := range p.Blocks {
		b := &p.Blocks[i]
		if b.Kind == KindSink && b.IsStreaming() && b.Connector != nil && b.Connector.Options["mode"] == "upsert" && !b.Flow.MergesReread {
			upstream := upstreamOf(p, b)
			all = append(all, Replacement{b, upstream, obstacleToReplacing(p, b, upstream)})
		}
	}
	return all
}

// Warning returns the warning for a run with --reread. A sink cannot tell its own earlier rows from those of other writers.
func (r Replacement) Warning() string {
	if r.Obstacle != "" {
		return fmt.Sprintf("sink %s: --reread keeps the sink's earlier rows, because %s; delete those that are outdated", r.Sink.Name, r.Obstacle)
	}
	return fmt.Sprintf("sink %s: --reread deletes every row of %s that the pipeline does not write again, including rows that others wrote; reread=merge on the sink keeps them", r.Sink.Name, r.Sink.Connector.Name)
}

// upstreamOf returns a block and the unbounded blocks whose rows reach it.
func upstreamOf(p *Plan, b *Block) []*Block {
	blocks := []*Block{b}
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
func obstacleToReplacing(p *Plan, sink *Block, upstream []*Block) string {
	if sink.Flow.AtLeastOnce {
		return "it has delivery=at_least_once"
	}
	for i := range p.Blocks {
		o := &p.Blocks[i]
		if o != sink && o.Kind == KindSink && o.Connector != nil && o.Connector.Namespace == sink.Connector.Namespace && o.Connector.Name == sink.Connector.Name {
			return "sink " + o.Name + " writes there too"
		}
	}
	// An incremental result is by definition that of the rows that were read.
	if slices.ContainsFunc(upstream, func(b *Block) bool { return b.Step != nil && b.Step.Kind == StepChanges }) {
		return ""
	}
	for _, b := range upstream {
		if b.Kind == KindSource && !b.Flow.Polled && b.Flow.Changes == nil {
			return "source " + b.Name + " may no longer have their messages"
		}
	}
	return ""
}
