package plan

import (
	"fmt"
	"slices"
)

// Deletion says which earlier rows a sink with mode=upsert deletes when they are not written again. It requires plan
// version 6. Without it, a stream deletes all of them, and a batch none.
type Deletion string

// The values of Deletion.
const (
	DeletesOwn Deletion = "own" // those that the pipeline wrote
	DeletesAll Deletion = "all"
)

// Replacement describes what --reread does to the rows that a keyed sink already has.
type Replacement struct {
	Sink     *Block
	Upstream []*Block // the sink and the blocks whose rows reach it; in a stream, only the unbounded ones
	Obstacle string   // why the rows are kept, or "" if they are replaced
	Doubt    string   // why a row that is not written again may still be valid, or ""
}

// Replacements returns an entry for each sink whose rows --reread should replace.
func (p *Plan) Replacements() (all []Replacement) {
	for i := range p.Blocks {
		if r, ok := p.replacementOf(&p.Blocks[i]); ok {
			all = append(all, r)
		}
	}
	return all
}

// replacementOf returns false unless b is a sink with mode=upsert and without reread=merge, in a stream or after an
// incremental read.
func (p *Plan) replacementOf(b *Block) (Replacement, bool) {
	if b.Kind != KindSink || b.Connector == nil || b.Connector.Options["mode"] != "upsert" {
		return Replacement{}, false
	}
	r := Replacement{Sink: b, Upstream: upstreamOf(p, b)}
	r.Obstacle, r.Doubt = obstacleToReplacing(p, b, r.Upstream), doubtAboutSources(r.Upstream)
	if b.IsStreaming() {
		return r, !b.Flow.MergesReread
	}
	return r, b.Connector.Deletes != "" && slices.ContainsFunc(r.Upstream, (*Block).resumes)
}

func (b *Block) resumes() bool { return b.Connector != nil && b.Connector.Resume }

// Warning returns the warning for a run with --reread, or "".
func (r Replacement) Warning() string {
	switch {
	case r.Obstacle != "":
		return fmt.Sprintf("sink %s: --reread keeps the sink's earlier rows, because %s; delete those that are outdated", r.Sink.Name, r.Obstacle)
	case r.Sink.Connector.Deletes == DeletesOwn:
		return ""
	}
	return fmt.Sprintf("sink %s: --reread deletes every row of %s that the pipeline does not write again, including rows that others wrote", r.Sink.Name, r.Sink.Connector.Name)
}

// SetReplacements stores with each sink what its connector must know about its Replacement, because the part of the plan
// that a publisher gets lacks the sources.
func (p *Plan) SetReplacements() {
	for _, r := range p.Replacements() {
		c := r.Sink.Connector
		c.IsReplaceable, c.Doubt = r.Obstacle == "", r.Doubt
		if !r.Sink.IsStreaming() {
			c.WriterParams = paramsIn(p.selections(r.Upstream))
		}
	}
}

// selections returns the texts that decide which rows some blocks read and keep.
func (p *Plan) selections(blocks []*Block) (texts []string) {
	for _, b := range blocks {
		switch {
		case b.Step != nil:
			texts = append(texts, b.Step.Where)
		case b.Kind == KindSource && b.Connector != nil:
			texts = append(texts, b.URI, b.Connector.Name, b.Connector.Options["query"])
		}
	}
	for _, e := range p.Edges {
		texts = append(texts, e.When)
	}
	return texts
}

func paramsIn(texts []string) (names []string) {
	for _, text := range texts {
		for _, ref := range paramInExpr.FindAllStringSubmatch(text, -1) {
			names = append(names, ref[1])
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Writer returns the name under which a run claims the rows of a keyed sink. scope is the run's herd, or the directory of
// a local run. Batch runs whose parameters select other rows are different writers, because one does not repeat the other's rows.
func (p *Plan) Writer(sink *Block, scope string, params map[string]string) string {
	parts := []string{scope, p.Name}
	for _, name := range sink.Connector.WriterParams {
		parts = append(parts, params[name])
	}
	return shortDigest(fmt.Sprintf("%q", parts))
}

// upstreamOf returns a block and the blocks whose rows reach it. In a stream it omits the bounded ones.
func upstreamOf(p *Plan, b *Block) []*Block {
	blocks := []*Block{b}
	for i := 0; i < len(blocks); i++ {
		for _, e := range p.Edges {
			if e.To != blocks[i].Name {
				continue
			}
			if from := p.Find(e.From); from.IsStreaming() == b.IsStreaming() && !slices.Contains(blocks, from) {
				blocks = append(blocks, from)
			}
		}
	}
	return blocks
}

// SinksBehind returns the sinks that the rows of a source reach.
func (p *Plan) SinksBehind(source string) (sinks []*Block) {
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.Kind == KindSink && slices.Contains(upstreamOf(p, b), p.Find(source)) {
			sinks = append(sinks, b)
		}
	}
	return sinks
}

// isIncrementalResult reports whether a sink's rows are by definition the result for the rows that were read.
func isIncrementalResult(upstream []*Block) bool {
	return slices.ContainsFunc(upstream, func(b *Block) bool { return b.Step != nil && b.Step.Kind == StepChanges })
}

// obstacleToReplacing returns the reason why a sink's rows cannot be replaced in one commit, or "".
func obstacleToReplacing(p *Plan, sink *Block, upstream []*Block) string {
	if sink.IsStreaming() && sink.Flow.AtLeastOnce {
		return "it has delivery=at_least_once"
	}
	for i := range p.Blocks {
		o := &p.Blocks[i]
		if o.Name != sink.Name && o.Kind == KindSink && o.Connector != nil && o.Connector.Namespace == sink.Connector.Namespace && o.Connector.Name == sink.Connector.Name {
			return "sink " + o.Name + " writes there too"
		}
	}
	for _, b := range upstream {
		if b.Kind == KindSource && b.IsStreaming() && !b.Flow.Polled && b.Flow.Changes == nil && !isIncrementalResult(upstream) {
			return "source " + b.Name + " may no longer have their messages"
		}
	}
	return ""
}

// doubtAboutSources names a source whose files or messages are removed when they have been read or have expired.
// Only a table's missing row is known to have been deleted.
func doubtAboutSources(upstream []*Block) string {
	for _, b := range upstream {
		forgets := b.IsStreaming() && b.Flow.Polled || b.resumes() && b.Connector.Options["growing"] == ""
		if forgets && !isIncrementalResult(upstream) {
			return "they may come from files or messages that source " + b.Name + " no longer has"
		}
	}
	return ""
}
