package plan

import (
	"fmt"
	"slices"
	"strings"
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
		if r, ok := p.ReplacementOf(&p.Blocks[i]); ok {
			all = append(all, r)
		}
	}
	return all
}

// ReplacementOf returns false unless b is a sink with mode=upsert and without reread=merge, in a stream or after an
// incremental read.
func (p *Plan) ReplacementOf(b *Block) (Replacement, bool) {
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

// Writer returns the name under which a run claims the rows of its keyed sinks. Batch runs whose parameters select other
// rows or tables are different writers, because one of them does not write the rows of the others again.
func (p *Plan) Writer(herd string, params map[string]string) string {
	parts := []any{herd, p.Name}
	if p.Stream != nil {
		return shortDigest(fmt.Sprintf("%q", parts))
	}
	id := p.RunIdentity(params, "")
	for i := range p.Blocks {
		if b := &p.Blocks[i]; b.Kind == KindSource && b.Connector != nil && strings.Contains(b.URI+b.Connector.Name, "${") {
			parts = append(parts, withoutDates(substitution(params).Replace(b.URI+" "+b.Connector.Name)))
		}
	}
	return shortDigest(fmt.Sprintf("%q", append(parts, id.Filters, id.Scheduled.UTC())))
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
