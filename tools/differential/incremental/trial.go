// Package incremental tests incremental results against PostgreSQL.
//
// A trial consists of random tables, a history of transactions, and many queries that share one pipeline. The real
// binaries follow the tables and are killed meanwhile. Afterwards, the write-ahead log gives every state that the sinks
// have had. Each transaction stores its number in the table clock, which the pipeline copies, so a state names the
// transaction that it claims to reflect. The history is replayed up to there, and PostgreSQL answers the same queries.
//
// The seed determines the trial, but not the moments at which checkpoints and kills happen.
package incremental

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"strings"
)

// queriesPerTrial spreads the cost of starting processes. The first ownSinks queries each have a sink.
const (
	queriesPerTrial = 50
	ownSinks        = 5
)

type trial struct {
	setup   []string // creates and fills the tables
	history []transaction
	queries []query
	// lowMemory leaves each step so little memory that its state spills.
	lowMemory bool
}

type generator struct {
	*rand.Rand
	rows   int // the typical size of a table
	tables []*table
	names  int
	// parallel allows @parallel. Without it, the whole pipeline is one slice.
	parallel bool
}

func newTrial(seed uint64) trial {
	g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
	// The modes take turns, so that a short run has all of them.
	t := trial{lowMemory: seed%8 == 3 || seed%16 == 6}
	g.rows, g.parallel = pick(g, 4, 12, 24), seed%4 == 2
	if t.lowMemory {
		g.rows = 150
	}
	t.setup = createClock()
	for range 2 + g.IntN(3) {
		t.setup = append(t.setup, g.createTable()...)
	}
	t.history = g.history()
	for i := range queriesPerTrial {
		t.queries = append(t.queries, g.query(i >= ownSinks))
	}
	return t
}

func createClock() []string {
	return []string{"CREATE TABLE clock (id int PRIMARY KEY, n bigint)", "INSERT INTO clock VALUES (1, 0)"}
}

func pick[T any](g *generator, choices ...T) T { return choices[g.IntN(len(choices))] }

func (g *generator) oneIn(n int) bool { return g.IntN(n) == 0 }

func (g *generator) name(prefix string) string {
	g.names++
	return fmt.Sprint(prefix, g.names)
}

var alternatives = regexp.MustCompile(`\{[^{}]*\}`)

// expand formats a text, and replaces each {x|y|z} in it with one of the alternatives, which may be nested.
func (g *generator) expand(format string, args ...any) string {
	text := fmt.Sprintf(format, args...)
	for alternatives.MatchString(text) {
		text = alternatives.ReplaceAllStringFunc(text, func(s string) string { return pick(g, strings.Split(s[1:len(s)-1], "|")...) })
	}
	return text
}

func script(statements []string) string { return strings.Join(statements, ";\n") + ";\n" }
