package sql_test

import (
	"flag"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/tasks/taskstest"
)

var (
	randomQueries = flag.Int("queries", 300, "the number of random queries")
	firstSeed     = flag.Uint64("seed", 0, "the seed of the first random query")
)

// generator writes random queries over small integers and nulls, so that values often match. Every relation has the
// columns a, b and c.
type generator struct {
	*rand.Rand
	aliases int
}

func (g *generator) pick(choices ...string) string { return choices[g.IntN(len(choices))] }

func (g *generator) column(tables []string) string {
	// The innermost tables come last, and are preferred.
	return tables[len(tables)-1-min(g.IntN(len(tables)), g.IntN(len(tables)+1))] + "." + g.pick("a", "b", "c")
}

func (g *generator) value(tables []string, depth int) string {
	switch n := g.IntN(10); {
	case depth == 0 || n < 5:
		return g.column(tables)
	case n == 5:
		return g.pick("0", "1", "2", "3", "CAST(NULL AS INTEGER)")
	case n == 6:
		return fmt.Sprintf("(%s %s %s)", g.value(tables, depth-1), g.pick("+", "-"), g.value(tables, depth-1))
	case n == 7:
		return fmt.Sprintf("CASE WHEN %s THEN %s ELSE coalesce(%s, 1) END", g.condition(tables, depth-1), g.value(tables, 0), g.value(tables, depth-1))
	}
	from, own := g.from(tables, depth-1)
	all := slices.Concat(tables, own)
	if g.IntN(3) == 0 {
		return fmt.Sprintf("(SELECT %s AS v FROM %s WHERE %s ORDER BY v LIMIT 1)", g.value(all, 0), from, g.condition(all, depth-1))
	}
	return fmt.Sprintf("(SELECT %s FROM %s WHERE %s)", g.aggregate(own), from, g.condition(all, depth-1))
}

func (g *generator) aggregate(tables []string) string {
	return strings.Replace(g.pick("count(*)", "count(?)", "sum(?)", "min(?)", "max(?)", "count(DISTINCT ?)", "sum(DISTINCT ?)"), "?", g.column(tables), 1)
}

func (g *generator) condition(tables []string, depth int) string {
	operator := g.pick("=", "=", "=", "<", ">=", "<>")
	switch n := g.IntN(12); {
	case n == 0:
		return g.column(tables) + g.pick(" IS NULL", " IS NOT NULL", " IN (1, 2)", " NOT IN (0, 3)")
	case n == 1:
		return fmt.Sprintf("(%s IS %sDISTINCT FROM %s)", g.column(tables), g.pick("", "NOT "), g.column(tables))
	case depth == 0 || n < 5:
		return fmt.Sprintf("%s %s %s", g.value(tables, depth), operator, g.value(tables, depth))
	case n < 8:
		return fmt.Sprintf("%s(%s %s %s)", g.pick("", "", "", "NOT "), g.condition(tables, depth-1), g.pick("AND", "AND", "OR"), g.condition(tables, depth-1))
	}
	sub := g.query(tables, depth-1)
	g.aliases++
	return fmt.Sprintf("%s (SELECT a FROM (%s) t%d)",
		strings.Replace(g.pick("EXISTS", "NOT EXISTS", "? IN", "? NOT IN", "? "+operator+" ANY", "? "+operator+" ALL"), "?", g.column(tables), 1), sub, g.aliases)
}

// equality compares two keys. Some of its forms match nulls, and others only resemble those.
func (g *generator) equality(a, b string) string {
	if g.IntN(4) > 0 {
		return a + " = " + b
	}
	return strings.NewReplacer("$a", a, "$b", b).Replace(g.pick(
		"($a = $b OR $a IS NULL AND $b IS NULL)", "($b IS NULL AND $a IS NULL OR $a = $b)", "NOT ($a = $b OR $a IS NULL AND $b IS NULL)",
		"($a = $b OR $a IS NULL AND $a IS NULL)", "($a = $b OR $a IS NULL OR $b IS NULL)", "($a = $b OR $a IS NULL AND $b IS NOT NULL)"))
}

// from returns a FROM clause and its aliases.
func (g *generator) from(outer []string, depth int) (clause string, own []string) {
	for i := range 1 + g.IntN(4)*g.IntN(2) {
		item := g.pick("r", "s", "u")
		if depth > 0 && g.IntN(4) == 0 {
			item = "(" + g.query(outer, depth-1) + ")"
		}
		g.aliases++
		own = append(own, fmt.Sprint("t", g.aliases))
		if item += " " + own[i]; i > 0 {
			kind := g.pick("", "", "LEFT ", "RIGHT ", "FULL ")
			key := g.column(own[:i])
			if i > 1 && g.IntN(3) == 0 { // A key may read several tables.
				key = fmt.Sprintf(g.pick("(%s + %s)", "coalesce(%s, %s)"), key, g.column(own[:i]))
			}
			item = fmt.Sprintf(" %sJOIN %s ON %s", kind, item, g.equality(key, g.column(own[i:])))
			if g.IntN(3) == 0 {
				item += " AND " + g.condition(own, 0)
			}
		}
		clause += item
	}
	return clause, own
}

func (g *generator) query(outer []string, depth int) string {
	if depth > 0 && g.IntN(8) == 0 {
		return fmt.Sprintf("(%s) %s%s (%s)", g.query(outer, depth-1), g.pick("UNION", "INTERSECT", "EXCEPT"), g.pick("", " ALL"), g.query(outer, depth-1))
	}
	from, own := g.from(outer, depth)
	all := slices.Concat(outer, own)
	if g.IntN(5) > 0 {
		from += " WHERE " + g.condition(all, depth)
	}
	switch key := g.column(own); g.IntN(8) {
	case 0:
		return fmt.Sprintf("SELECT %s AS a, %s AS b, %s AS c FROM %s", g.aggregate(own), g.aggregate(own), g.aggregate(own), from)
	case 1, 3:
		return fmt.Sprintf("SELECT %s AS a, %s AS b, %s AS c FROM %s GROUP BY %s%s", key, g.aggregate(own), g.aggregate(own), from,
			g.pick(key, key, "ROLLUP ("+key+")"), g.pick("", " HAVING count(*) > 1"))
	case 2:
		return fmt.Sprintf("SELECT %s OVER (PARTITION BY %s ORDER BY %s) AS a, %s AS b, %s AS c FROM %s",
			g.pick("rank()", "count(*)", "sum("+g.column(own)+")"), key, g.column(own), key, g.column(own), from)
	}
	return fmt.Sprintf("SELECT %s%s AS a, %s AS b, %s AS c FROM %s%s", g.pick("", "", "DISTINCT "), g.value(all, depth), g.value(all, 0), g.value(own, 0), from,
		g.pick("", "", "", " ORDER BY 1, 2, 3 LIMIT 3", " ORDER BY 1 DESC, 2 NULLS FIRST, 3 LIMIT 2 OFFSET 1"))
}

// sharingQuery reads a WITH query several times, and mostly compares one of its columns with constants. Such conditions
// move into the WITH query, and across the keys of outer, semi and anti joins.
func (g *generator) sharingQuery() string {
	column := g.pick("a", "b", "c")
	test := func(table string) string {
		return table + "." + g.pick(column, column, column, "a") + g.pick(" = 1", " = 2", " > 1", " < 1 + 1", " IS NULL", " IS NOT NULL", " IN (0, 3)")
	}
	key := func(table string) string {
		return fmt.Sprintf("x.%s %s %s.%s", g.pick(column, "a"), g.pick("=", "=", "IS NOT DISTINCT FROM"), table, g.pick(column, "b"))
	}
	join := fmt.Sprintf("%sJOIN w y ON %s AND %s", g.pick("", "LEFT ", "LEFT ", "RIGHT ", "FULL "), key("y"), g.pick(test("y"), test("x"), "true"))
	other := g.pick(test("y"), "true", fmt.Sprintf("%sEXISTS (FROM w z WHERE %s AND %s)", g.pick("", "NOT "), key("z"), g.pick(test("z"), "true")))
	return fmt.Sprintf("WITH w AS (%s) SELECT x.a, x.b, y.c FROM w x %s WHERE %s %s %s", g.query(nil, 1), join, test("x"), g.pick("AND", "AND", "AND", "OR"), other)
}

// falseStatistics misleads the optimizer, which must not change a result.
type falseStatistics struct {
	logical.RowCount
	distinct, selectivity float64
}

func (s falseStatistics) Distinct(int) (float64, bool) { return s.distinct, true }

func (s falseStatistics) Selectivity([]*logical.Expr) (float64, bool) {
	return s.selectivity, true
}

func (g *generator) statistics() logical.Statistics {
	return falseStatistics{logical.RowCount(math.Pow10(1 + 3*g.IntN(3))), math.Pow10(1 + g.IntN(4)), math.Pow10(-3 * g.IntN(2))}
}

func TestMovedConditionsKeepTheirGuards(t *testing.T) {
	d := newDatabase(t, map[string]string{"r": "FROM (VALUES (1, 1), (2, 9000000000000000000), (2, 0), (1, 5)) v (a, b)"})
	const with = "WITH w AS (SELECT a, b, count(*) AS n FROM r GROUP BY a, b) "
	for query, want := range map[string]string{
		with + "SELECT count(*) FROM (FROM w WHERE a = 1 AND b * 10 > 0 UNION ALL FROM w WHERE a = 2 AND b > 0)":    "3",
		with + "SELECT count(*) FROM (FROM w WHERE a = 1 AND 0 < b + b UNION ALL FROM w WHERE a = 1 + 1 AND b = 0)": "3",
		"SELECT count(*) FROM (FROM r WHERE a = 1) x LEFT JOIN r y ON x.b = y.b WHERE x.b * 10 > 0":                 "2",
	} {
		d.compare(t, query, [][]*string{{&want}})
	}
}

func TestRandomQueries(t *testing.T) {
	d := newDatabase(t, map[string]string{
		"r": "FROM (VALUES (1, 1, 0), (1, 2, NULL), (2, NULL, 1), (NULL, 3, 3), (3, 0, 2), (1, 1, 0)) v (a, b, c)",
		"s": "FROM (VALUES (0, 1, 2), (1, NULL, NULL), (2, 2, 1), (2, 3, 1)) v (a, b, c)",
		"u": "FROM (VALUES (1, 2, 3), (3, 1, 1), (4, 0, 2)) v (a, b, c)",
	})
	// DuckDB turns a = b OR a IS NULL AND b IS NULL into IS NOT DISTINCT FROM even under NOT, which changes the result.
	if _, err := d.duckdb.Query("SET disabled_optimizers = 'expression_rewriter'"); err != nil {
		t.Fatal(err)
	}
	compared := 0
	for seed := *firstSeed; seed < *firstSeed+uint64(*randomQueries); seed++ {
		g := &generator{Rand: rand.New(rand.NewPCG(seed, 0))}
		query := fmt.Sprintf("/* seed %d */ %s", seed, g.query(nil, 2))
		if seed%5 == 4 {
			query = fmt.Sprintf("/* seed %d */ %s", seed, g.sharingQuery())
		}
		if d.statistics, d.cluster = g.statistics, nil; seed%3 == 0 {
			d.cluster = &taskstest.Cluster{Workers: 3, Tasks: 4, FailureRate: 0.02, Seed: seed}
		}
		if want, err := d.duckdb.Query(query); err == nil { // DuckDB does not support every kind of correlation.
			d.disabled = nil
			d.compare(t, query, want.Rows)
			rule := rules.All()[g.IntN(len(rules.All()))]
			d.disabled, d.cluster = []rules.Rule{rule}, nil
			d.compare(t, fmt.Sprintf("/* without %q */ %s", rule, query), want.Rows)
			compared++
		}
	}
	if compared < *randomQueries*3/4 {
		t.Errorf("DuckDB ran only %d of %d queries", compared, *randomQueries)
	}
}
