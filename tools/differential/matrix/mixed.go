package matrix

import (
	"slices"

	"github.com/runink/runink/tools/differential/values"
)

// mixedForms holds, for the operations that give three values a common type, the ways to write them.
var mixedForms = map[string][]string{
	"coalesce":   {"coalesce({0}, {1}, {2})", "coalesce(nullif({0}, {0}), {1}, {2})"},
	"greatest":   {"greatest({0}, {1}, {2})"},
	"least":      {"least({0}, {1}, {2})"},
	"op_list":    {"ARRAY[{0}, {1}, {2}]"},
	"op_case":    {"CASE WHEN {0} IS NULL THEN {0} WHEN {1} IS NOT NULL THEN {1} ELSE {2} END"},
	"op_between": {"{0} BETWEEN {1} AND {2}"},
	"op_in":      {"{0} IN ({1}, {2})"},
}

// families holds the names of domains that have a common type. The first has the string literals that go with them.
var families = [][]string{
	{"date_text", "date", "timestamp", "timestamptz"},
	{"date_text", "date", "timestamp"},
	{"number_text", "int16", "int64", "decimal9_2", "float64", "integer_literal", "decimal_literal"},
}

// mixedCall draws a call with a string literal and two values of different types, in any order. The literal must then
// get the common type, and not that of its neighbour. Independent draws almost never give such a call.
func (g generator) mixedCall(op *operation) *call {
	family := pick(g, families)
	typed := g.Perm(len(family) - 1)
	names := []string{family[0], family[1+typed[0]], family[1+typed[1]]}
	g.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	template := pick(g, mixedForms[op.name])
	c := &call{op: op, template: values.Value{DuckDB: template, Postgres: template}, types: names}
	hasColumns := g.IntN(3) == 0
	for _, name := range names {
		d := g.domains[slices.IndexFunc(g.domains, func(d *domain) bool { return d.Name == name })]
		c.args = append(c.args, argument{d, hasColumns && name != family[0] && !d.constantOnly})
	}
	return c
}
