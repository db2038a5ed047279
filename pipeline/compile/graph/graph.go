package graph

import (
	"io/fs"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/lang"
)

// Graph is one pipeline that is being compiled. It is not safe for concurrent use.
type Graph struct {
	Diags *lang.Diagnostics
	// Files is the directory of the .dsl file, with the directories of @use in it.
	Files fs.FS

	Blocks []*Block // in file order, including the blocks that the compiler inserts
	ByName map[string]*Block
	Edges  []plan.Edge // empty until the streams are routed
	Params Params
	Stream *plan.Stream // nil for a batch pipeline

	DuplicateNames map[string]bool // default names that several unnamed built-in steps share
	HasGoSteps     bool            // some step in the file, possibly in another scenario, is written in Go
	GuardsReplica  bool            // some block got on_error=fail to protect a table replica
}

// New returns an empty graph whose passes report to diags.
func New(diags *lang.Diagnostics) *Graph {
	return &Graph{Diags: diags, ByName: map[string]*Block{}, DuplicateNames: map[string]bool{}}
}

// OrderedBlocks returns the blocks in file order, with dead-letter outputs last.
func (g *Graph) OrderedBlocks() []*Block {
	var out, deadLetters []*Block
	for _, b := range g.Blocks {
		if b.Kind == plan.KindDLQ {
			deadLetters = append(deadLetters, b)
		} else {
			out = append(out, b)
		}
	}
	return append(out, deadLetters...)
}

// PortStep returns the step for a port of b, or nil if no block reads the port.
func (g *Graph) PortStep(b *Block, port string) *Block {
	if b.Query != nil {
		b = b.Query
	}
	return g.ByName[b.Name+"."+port]
}

// StreamingError reports, at the head of b, a violation of the rules for streaming pipelines.
func (g *Graph) StreamingError(b *Block, format string, args ...any) *lang.Diagnostic {
	return g.Diags.AddAt(lang.CodeStreaming, b, format, args...)
}

// MergesBranches reports whether rows that derive from one source reach an input of a block along several edges.
func (g *Graph) MergesBranches() bool {
	into := map[string][]plan.Edge{}
	for _, e := range g.Edges {
		if e.Input == 0 && !e.CarriesDeadLetters() {
			into[e.To] = append(into[e.To], e)
		}
	}
	sources := map[string][]string{} // by block
	for _, b := range g.OrderedBlocks() {
		if b.Kind == plan.KindSource {
			sources[b.Name] = []string{b.Name}
		}
		for _, e := range into[b.Name] {
			if slices.ContainsFunc(sources[e.From], func(source string) bool { return slices.Contains(sources[b.Name], source) }) {
				return true
			}
			sources[b.Name] = append(sources[b.Name], sources[e.From]...)
		}
	}
	return false
}
