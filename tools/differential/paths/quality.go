package paths

import (
	"fmt"
	"strings"

	"github.com/runink/runink/pipeline/local"
)

// qualityRule is a rule on the column v, with the aggregate that gives DuckDB's count of its bad rows.
type qualityRule struct {
	name, arguments, count string
	applies                func(*dataType) bool
}

// hasOwnLiterals selects the types whose values have several spellings, or another order than their texts.
var hasOwnLiterals = only("interval", "enum", "uuid", "time")

func isKey(t *dataType) bool { return isComparable(t) && !t.has("float") }

var qualityRules = []qualityRule{
	{"min", `"range", column=v, min=$constant`, "count(*) FILTER (v < $literal)", hasOwnLiterals},
	{"max", `"range", column=v, max=$constant`, "count(*) FILTER (v > $literal)", hasOwnLiterals},
	{"valid", `"invalidValues", column=v, validValues=[$constant]`, "count(*) FILTER (v <> $literal)", hasOwnLiterals},
	{"missing", `"missingValues", column=v, missingValues=[$constant]`, "count(*) FILTER (v IS NULL OR v = $literal)", hasOwnLiterals},
	{"null", `"missingValues", column=v`, "count(*) - count(v)", hasOwnLiterals},
	{"duplicates", `"duplicateValues", column=v`, "count(v) - count(DISTINCT v)", isKey},
	{"reference", `"reference", with=odd, on=v`, "count(v) FILTER (v NOT IN (SELECT v FROM t WHERE id % 2 = 1 AND v IS NOT NULL))", hasOwnLiterals},
}

// measurement checks the number that a quality rule measures.
type measurement struct {
	column column
	source *store
	rule   qualityRule
}

func measurements(c column) (cases []testCase) {
	for _, rule := range qualityRules {
		cases = append(cases, measurement{c, parquet, rule}, measurement{c, postgres, rule})
	}
	return cases
}

func (m measurement) label() (group, member string) {
	return "rule " + m.rule.name + " from " + m.source.name, m.column.name
}

func (m measurement) tier() tier          { return m.source.tier }
func (m measurement) simpler() []testCase { return nil }

func (m measurement) check(e *env) error {
	c := m.column
	if !m.rule.applies(c.typ) {
		return errImpossible
	}
	j, err := path{c, m.source, nil, direct, copyProbe}.prepare(e)
	if err != nil {
		return err
	}
	quoted := strings.ReplaceAll(constant(c.typ, c.values[1]), "'", `"`)
	fill := strings.NewReplacer("$constant", quoted, "$literal", literal(c.typ, c.values[1])).Replace
	want, err := e.db.table(fmt.Sprintf("WITH t AS (%s) SELECT 1 AS id, %s AS v FROM t", selectRows(j.input), fill(m.rule.count)))
	if err != nil {
		return err
	}
	e.reset()
	blocks, err := j.writeInput(e, "t")
	if err != nil {
		return err
	}
	blocks[0] += fmt.Sprintf(" @quality(%s, mustBe=%s)", fill(m.rule.arguments), want.Rows[0].V.Text)
	blocks = append(blocks, `@step("filter", name=odd, where="id % 2 == 1")`, `@step("select", fields=[id])`, fileSink("out.csv"))
	return e.run(pipeline(blocks...), local.Options{})
}
