package matrix

import (
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/runink/runink/tools/differential/values"
)

// groupSize is the number of rows in a case of an aggregate or a window function.
const groupSize = 4

// generator draws calls and cases.
type generator struct {
	*rand.Rand
	domains []*domain
}

func newGenerator(domains []*domain, name string, seed uint64) generator {
	hash := fnv.New64a()
	hash.Write([]byte(name))
	return generator{rand.New(rand.NewPCG(hash.Sum64(), seed)), domains}
}

func pick[T any](g generator, list []T) T { return list[g.IntN(len(list))] }

func filter[T any](list []T, keep func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(x T) bool { return !keep(x) })
}

// requirement fixes the domain of one argument. The zero value requires nothing.
type requirement struct {
	domain   *domain
	position int     // modulo the number of arguments
	others   *domain // of all other arguments; nil draws them
	isMixed  bool    // see mixedCall; it replaces the other fields
}

// call draws a call, which the databases may refuse.
func (g generator) call(op *operation, required requirement) *call {
	if op.write != nil {
		text := op.write(g)
		return &call{op: op, template: values.Value{DuckDB: text, Postgres: text}}
	}
	if required.isMixed {
		return g.mixedCall(op)
	}
	s := pick(g, op.signatures)
	c := &call{op: op, template: s.template, shape: s.shape}
	candidates := filter(g.domains, func(d *domain) bool { return d.suits(op) })
	hasColumns := s.shape != scalar || g.IntN(3) > 0
	related := required.domain
	for i, parameter := range s.parameters {
		d := g.domainFor(parameter, related, candidates)
		if required.domain != nil && i == required.position%len(s.parameters) {
			d = required.domain
		} else if required.others != nil {
			d = required.others
		}
		if related == nil {
			related = d
		}
		if op.takesSize() {
			d = d.small()
		}
		isColumn := hasColumns && !d.constantOnly && (len(s.parameters) == 1 || g.IntN(3) > 0)
		c.args = append(c.args, argument{d, isColumn})
		c.types = append(c.types, d.Name)
	}
	return c
}

// domainFor draws a domain that is likely to suit a parameter. related is the domain of another argument, or nil.
func (g generator) domainFor(parameter string, related *domain, candidates []*domain) *domain {
	prefer := func(suits func(*domain) bool) *domain {
		if suitable := filter(candidates, suits); len(suitable) > 0 {
			return pick(g, suitable)
		}
		return pick(g, candidates)
	}
	similarTo := func(other *domain) *domain {
		return prefer(func(d *domain) bool { return d.Kind == other.Kind || d.isNumber() && other.isNumber() })
	}
	drawn := prefer(func(d *domain) bool { return d.fits(parameter) })
	switch n := g.IntN(10); {
	case drawn.fits(parameter) && n < 3:
		return similarTo(drawn)
	case drawn.fits(parameter), related == nil, n == 0:
		return drawn
	case n < 4:
		return related
	case n < 6:
		return prefer(func(d *domain) bool { return d.DuckDB == strings.TrimSuffix(related.DuckDB, "[]") })
	case n < 8:
		return similarTo(related)
	default:
		common := pick(g, []string{"BIGINT", "INTEGER", "VARCHAR", "INTERVAL"})
		return prefer(func(d *domain) bool { return d.DuckDB == common })
	}
}

// ordinaryCase returns a case without edge values. Even and odd variants differ.
func ordinaryCase(c *call, variant int) input {
	var row []values.Value
	for _, a := range c.args {
		row = append(row, a.Values[variant%2])
	}
	return input{row}
}

func (g generator) row(args []argument) []values.Value {
	var row []values.Value
	for _, a := range args {
		row = append(row, pick(g, a.Values))
	}
	return row
}

// cases draws up to limit different cases. For a nested call, each row begins with one of the inner cases.
func (g generator) cases(c *call, inner []input, limit int) []input {
	rows := groupSize
	if c.shape == scalar {
		rows = 1
	}
	if !c.readsTable() { // Each case is compiled, which costs far more than a row.
		limit = min(limit, 16)
	}
	if c.op.name == deepNesting {
		limit = 2
	}
	constants := g.row(c.args)
	if g.IntN(3) == 0 { // One edge value in a constant can make all cases fail.
		constants = ordinaryCase(c, 0)[0]
	}
	if inner != nil {
		copy(constants, pick(g, inner)[0])
	}
	var cases []input
	for attempt := 0; attempt < 4*limit && len(cases) < limit; attempt++ {
		var in input
		for range rows {
			row := g.row(c.args)
			if inner != nil {
				copy(row, pick(g, inner)[0])
			}
			for i, a := range c.args {
				if !a.isColumn && c.readsTable() {
					row[i] = constants[i]
				}
			}
			in = append(in, row)
		}
		if !slices.ContainsFunc(cases, func(other input) bool { return slices.EqualFunc(in, other, slices.Equal) }) {
			cases = append(cases, in)
		}
	}
	return cases
}
