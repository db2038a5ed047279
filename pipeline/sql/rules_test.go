package sql_test

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/logical/rules"
	"github.com/runink/runink/pipeline/sql"
)

var update = flag.Bool("update", false, "rewrite the plans in testdata/rules")

// ruleExamples holds a query whose plan each rule changes.
var ruleExamples = map[rules.Rule]string{
	rules.PushFilters:         "SELECT city FROM orders o JOIN shops s ON s.id = o.shop WHERE pieces > 1",
	rules.FactorConditions:    "SELECT city FROM orders o, shops s WHERE s.id = o.shop AND open OR s.id = o.shop AND pieces > 1",
	rules.InferFilters:        "SELECT city FROM orders o JOIN shops s ON s.id = o.shop WHERE s.id > 5",
	rules.OrderConditions:     "SELECT id FROM orders WHERE note LIKE '%a%' AND pieces > 0",
	rules.SimplifyOuterJoins:  "SELECT city FROM orders o LEFT JOIN shops s ON s.id = o.shop WHERE open",
	rules.OrderJoins:          "SELECT city FROM shops s JOIN orders o ON s.id = o.shop",
	rules.ChooseBuildSide:     "SELECT city, note FROM shops s LEFT JOIN orders o ON s.id = o.shop",
	rules.Preaggregate:        "SELECT city, sum(pieces) FROM orders o JOIN shops s ON s.id = o.shop GROUP BY city",
	rules.RestrictGroups:      "SELECT (SELECT avg(pieces) FROM orders WHERE shop = s.id) FROM shops s WHERE city = 'Oslo'",
	rules.KeepTopGroups:       "SELECT shop, count(*) FROM orders GROUP BY shop ORDER BY 2 LIMIT 3",
	rules.LimitRank:           "SELECT id FROM orders QUALIFY rank() OVER (PARTITION BY shop ORDER BY day) <= 3",
	rules.FilterSharedResults: "WITH w AS (SELECT shop, sum(pieces) AS n FROM orders GROUP BY shop) SELECT a.n - b.n FROM w a, w b WHERE a.shop = 1 AND b.shop = 2",
	rules.ExtractMembers:      "SELECT buyer.name FROM (FROM carts ORDER BY id)",
}

// sampledCatalog has statistics in which each column has 100 values.
type sampledCatalog struct{ catalog }

func (c sampledCatalog) Table(name string, at int) (*logical.Table, error) {
	t, err := c.catalog.Table(name, at)
	if err != nil {
		return nil, err
	}
	t.Statistics = falseStatistics{t.Statistics.(logical.RowCount), 100, 0.1}
	return t, nil
}

func printedSteps(t *testing.T, query string, disabled ...rules.Rule) string {
	steps, err := sql.Translate(query, "q", sampledCatalog{}, disabled...)
	if err != nil {
		t.Fatal(err)
	}
	var out strings.Builder
	for _, step := range steps {
		fmt.Fprint(&out, step.Name, " ", step.Kind)
		labels := step.Labels
		for _, arg := range step.Args {
			if strings.Contains(arg.Value, expr.TypedTree) && len(labels) > 0 { // A tree is hard to read.
				arg.Value, labels = labels[0], labels[1:]
			}
			fmt.Fprintf(&out, " %s=%s%s", arg.Key, arg.Value, strings.Join(arg.List, ","))
		}
		out.WriteByte('\n')
	}
	return out.String()
}

func TestPlansOfRules(t *testing.T) {
	for _, rule := range rules.All() {
		if !rule.ChangesSteps() {
			continue
		}
		t.Run(string(rule), func(t *testing.T) {
			query := ruleExamples[rule]
			with, without := printedSteps(t, query), printedSteps(t, query, rule)
			if with == without {
				t.Errorf("the rule does not change the plan:\n%s", with)
			}
			got := query + "\n\n-- without the rule\n" + without + "\n-- with the rule\n" + with
			file := filepath.Join("testdata", "rules", strings.ReplaceAll(string(rule), " ", "-")+".txt")
			if *update {
				if err := os.WriteFile(file, []byte(got), 0o644); err != nil {
					t.Fatal(err)
				}
			}
			if want, err := os.ReadFile(file); err != nil || string(want) != got {
				t.Errorf("%s differs (%v); check this plan, and run with -update:\n%s", file, err, got)
			}
		})
	}
}

func TestSpelledOutNullMatchIsAKey(t *testing.T) {
	for _, query := range []string{
		"SELECT city FROM orders o JOIN shops s ON %s",
		"SELECT city FROM orders o, shops s WHERE %s",
		"SELECT city FROM orders o LEFT JOIN shops s ON %s AND open",
		"SELECT city FROM orders o FULL JOIN shops s ON %s",
	} {
		want := printedSteps(t, fmt.Sprintf(query, "s.id IS NOT DISTINCT FROM o.shop"))
		for _, condition := range []string{"(s.id = o.shop OR s.id IS NULL AND o.shop IS NULL)", "(o.shop IS NULL AND s.id IS NULL OR s.id = o.shop)"} {
			if got := printedSteps(t, fmt.Sprintf(query, condition)); got != want {
				t.Errorf("%s has the steps\n%swant\n%s", fmt.Sprintf(query, condition), got, want)
			}
		}
	}
}
