package sql

import (
	"slices"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/logical"
)

// Recursion describes the first or the last step of a recursive query; see package operator/recursive.
type Recursion struct {
	From  string // the step that it reads
	Start string // the first step
	// Only the first step has the Keys and the Limit of the logical.Recursive.
	Key   []string
	Limit int64
}

func (l *lowerer) recursive(r *logical.Recursive) stream {
	fields := slicesx.Map(r.Columns, func(c *logical.Column) string { return l.newName(c.Hint) })
	side := func(i int) stream {
		return l.unionInput(r.At, r.Inputs[i], r.Sources[i], fields).holding(r.Columns)
	}
	first := side(0)
	start := l.add(r.At, "", first)
	l.steps[len(l.steps)-1].Recursion = &Recursion{From: first.name, Start: start.name, Key: first.namesOf(r.Keys), Limit: r.Limit}
	l.label("the newest rows of " + r.Of.Name)
	l.workingTables[r.Of] = start

	before := len(l.steps)
	next := side(1)
	for i := before; i < len(l.steps); i++ {
		l.steps[i].Parallel = false // All iterations run in one slice.
	}
	end := l.add(r.At, "", next)
	l.steps[len(l.steps)-1].Recursion = &Recursion{From: next.name, Start: start.name}
	l.label("all rows of " + r.Of.Name)
	return end
}

// holding returns a copy of s whose fields hold the given columns, in order.
func (s stream) holding(columns []*logical.Column) stream {
	s.fields = slices.Clone(s.fields)
	s.names = map[*logical.Column]string{}
	for i, c := range columns {
		s.names[c] = s.fields[i]
	}
	return s
}
