package paths

import (
	"context"
	"maps"
	"slices"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
)

// ruleProbes holds, for each rule, a query whose plan the rule changes. TestGenerator checks that.
var ruleProbes = map[rules.Rule]*probe{
	rules.PushFilters: {
		name: "filter groups", applies: hasTextForm,
		sql: "SELECT id, n AS v FROM (SELECT v, min(id) AS id, count(*) AS n FROM t GROUP BY v) g WHERE g.v = $constant",
	},
	rules.FactorConditions: {
		name: "join either", applies: isComparable,
		sql: "SELECT a.id * 10 + b.id AS id, b.v FROM t a, t b WHERE a.v = b.v AND b.id = 1 OR a.v = b.v AND b.id < 6 AND a.id > 2",
	},
	rules.InferFilters: {
		name: "join constant", applies: hasTextForm,
		sql: "SELECT a.id * 10 + b.id AS id, a.v FROM t a JOIN t b ON a.v = b.v WHERE b.v = $constant AND b.id < 6",
	},
	rules.OrderConditions: {
		name: "two conditions", applies: hasTextForm,
		sql: "SELECT id, v FROM t WHERE id::text NOT LIKE '%1%' AND v <> $constant",
	},
	rules.SimplifyOuterJoins: {
		name: "matched", applies: isComparable,
		sql: "SELECT a.id, b.v FROM t a LEFT JOIN t b ON a.id = b.id + 1 WHERE a.v <> b.v",
	},
	rules.OrderJoins: {
		name: "join three", applies: isComparable,
		sql: "SELECT c.id * 10 + a.id AS id, c.v FROM t a JOIN t b ON a.v = b.v JOIN t c ON c.id = b.id + 1 WHERE a.id < 6",
	},
	rules.ChooseBuildSide: {
		name: "left join", applies: isComparable,
		sql: "SELECT coalesce(b.id, 0) * 10 + a.id AS id, b.v FROM t a LEFT JOIN t b ON a.v = b.v WHERE a.id < 6",
	},
	rules.UnorderGroups: {
		name: "join groups", applies: isComparable,
		// A group of 0 and -0 may have either as its key. The probe "keys" checks the keys of groups.
		sql: "SELECT a.id * 1000000 + g.n AS id, a.v FROM t a JOIN (SELECT v, count(*) AS n FROM t GROUP BY v) g ON a.v = g.v",
	},
	rules.Preaggregate: {
		name: "sum matches", applies: isComparable,
		sql: "SELECT coalesce(b.id, 0) AS id, max(a.id) + count(*) AS v FROM t a LEFT JOIN t b ON a.v = b.v AND b.id < 6 GROUP BY b.id",
	},
	rules.RestrictGroups: {
		name: "correlated", applies: isComparable,
		sql: "SELECT id, (SELECT max(b.id) FROM t b WHERE b.v = a.v) AS v FROM t a WHERE id < 6",
	},
	rules.KeepTopGroups: {
		name: "top groups", applies: isComparable,
		sql: "SELECT id, count(*) AS v FROM t GROUP BY id ORDER BY max(t.v) DESC, id LIMIT 3",
	},
	rules.LimitRank: {
		name: "top ranks", applies: isComparable,
		sql: "SELECT id, id AS v FROM t QUALIFY rank() OVER (PARTITION BY id % 2 ORDER BY t.v DESC) <= 2",
	},
	rules.FilterSharedResults: {
		name: "two readers", applies: hasTextForm,
		sql: "SELECT id, v FROM (WITH g AS (SELECT v, min(id) AS id FROM t GROUP BY v) " +
			"SELECT id, v FROM g WHERE v = $constant AND id > 0 UNION ALL SELECT id + 100, v FROM g WHERE v IS NULL AND id > 1) u",
	},
	rules.ExtractMembers: {
		name: "late part", applies: (*dataType).nested,
		sql: "SELECT id, $part AS v FROM (FROM t ORDER BY id) t",
	},
}

func allRuleProbes() []*probe {
	return each(slices.Sorted(maps.Keys(ruleProbes)), func(r rules.Rule) *probe { return ruleProbes[r] })
}

// largeTable exceeds every size below which a rule does not apply.
type largeTable struct{}

func (largeTable) Rows() (float64, bool)                       { return 1e7, true }
func (largeTable) Distinct(int) (float64, bool)                { return 1e5, true }
func (largeTable) Selectivity([]*logical.Expr) (float64, bool) { return 1e-3, true }

// asLargeTable runs the plan for a large table on a small one.
func asLargeTable(disabled ...rules.Rule) *route {
	return &route{name: "large plan", reads: isTypedFile, writes: isFile, run: func(e *env, j job) error {
		if _, err := j.source.write(e, j.input); err != nil {
			return err
		}
		q := j.largeQuery(disabled...)
		return e.compileAndRun(q.Text, local.Options{}, func(ctx context.Context) (*compile.Result, error) { return q.Compile(ctx, e.dir) })
	}}
}

func (j job) largeQuery(disabled ...rules.Rule) *compile.Query {
	return &compile.Query{
		File: "q.sql", Text: j.probe.query(j.column), Sink: "out." + j.sink.name,
		Table:         func(string) string { return "in." + j.source.name },
		Statistics:    func() logical.Statistics { return largeTable{} },
		DisabledRules: disabled,
	}
}

func without(rule rules.Rule) *variation {
	return &variation{name: "without " + string(rule), apply: func(a, b *job) bool {
		a.route = asLargeTable()
		b.route = asLargeTable(rule)
		return b.route.reads(b.source)
	}}
}
