package sql_test

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql"
)

// catalog has the tables orders and shops.
type catalog struct{}

func (catalog) Table(name string, _ int) (*logical.Table, error) {
	fields := map[string][]plan.Field{
		"orders": {
			{Name: "id", Type: "int64"},
			{Name: "shop", Type: "int64", Nullable: true},
			{Name: "amount", Type: "decimal(2)"},
			{Name: "pieces", Type: "int32"},
			{Name: "day", Type: "time", Layout: "2006-01-02"},
			{Name: "note", Type: "string"},
			{Name: "extra", Type: "json"},
		},
		"carts": {
			{Name: "id", Type: "int64"},
			{Name: "buyer", Type: "json", Stored: "struct(name string; home struct(city string; floor int32); since date; vip bool)"},
			{Name: "tags", Type: "[]string"},
			{Name: "sizes", Type: "[]int64"},
			{Name: "items", Type: "json", Stored: "list(struct(sku string; price decimal(2); codes list(int64)))"},
		},
		"times": {{Name: "t", Type: "time", Stored: "us local"}, {Name: "z", Type: "time"}, {Name: "zone", Type: "string"}},
		"shops": {{Name: "id", Type: "int64"}, {Name: "city", Type: "string"}, {Name: "Floor Space", Type: "float64"}, {Name: "open", Type: "bool"}},
	}[name]
	if fields == nil {
		return nil, nil
	}
	return &logical.Table{Stream: name, Fields: fields, Statistics: map[string]logical.RowCount{"orders": 1e6, "shops": 100}[name]}, nil
}

func (catalog) TableNames() []string                                  { return []string{"orders", "shops"} }
func (c catalog) Read(string, []sql.Arg, int) (*logical.Table, error) { return c.Table("shops", 0) }
func (catalog) Params() []plan.Param                                  { return []plan.Param{{Name: "least", Type: "int"}} }

// The error of each query is at its «, and has the given text in its message or its hint.
func TestErrors(t *testing.T) {
	for query, want := range map[string]string{
		"SELECT * FROM (SELECT id FROM shops WHERE id = «= 1) t":                                  "syntax error",
		"SELECT 'é', [1], (SELECT (SELECT 1 + «))":                                                "syntax error",
		"SELECT 1 WHERE 1 IN ((SELECT 1 FROM «WHERE))":                                            "syntax error",
		"SELECT * FROM ((SELECT 1) UNION (SELECT 1, «, 2)) t":                                     "syntax error",
		"SELECT * FROM (SELECT 1) t «t":                                                           "syntax error",
		"SELECT «cty FROM shops":                                                                  `did you mean "city"`,
		"SELECT 'größe', «x.id FROM shops":                                                        `unknown table "x"`,
		"SELECT «id FROM shops, orders":                                                           "ambiguous",
		"SELECT * FROM «order_s":                                                                  `did you mean "orders"`,
		"SELECT * FROM shops, «shops":                                                             "used twice",
		"SELECT note «+ 1 FROM orders":                                                            "not defined for text and integer",
		"SELECT id FROM orders WHERE day > «'tomorrow'":                                           "not a valid date",
		"SELECT id FROM orders WHERE «id":                                                         "must be boolean",
		"SELECT id FROM orders WHERE «sum(id) > 1":                                                "not allowed in WHERE",
		"SELECT shop, «amount FROM orders GROUP BY shop":                                          "neither grouped nor aggregated",
		"SELECT «(SELECT city FROM shops WHERE id = shop), count(*) FROM orders":                  "neither grouped nor aggregated",
		"SELECT 1 FROM orders WHERE 1 = (SELECT «max(shop) FROM shops)":                           "enclosing query",
		"SELECT DISTINCT shop FROM orders ORDER BY «id":                                           "only the selected columns",
		"SELECT id FROM orders ORDER BY «2":                                                       "number from 1 to 1",
		"SELECT id FROM orders ORDER BY «extra":                                                   "sorting by JSON",
		"SELECT id FROM orders LIMIT «-1":                                                         "whole number",
		"SELECT id FROM orders UNION SELECT «id, city FROM shops":                                 "1 and 2 columns",
		"SELECT sum(id) OVER «w FROM orders WINDOW w AS (), w AS (ORDER BY id)":                   "two windows are named",
		"SELECT quantile_cont(id, «2) FROM orders":                                                "this fraction is not supported",
		"SELECT «percentile_cont(id, 0.5) FROM orders":                                            "missing WITHIN GROUP",
		"SELECT string_agg(DISTINCT note ORDER BY «id) FROM orders":                               "ORDER BY can use only the arguments",
		"SELECT sum(id) OVER «(ORDER BY id, shop, amount, pieces RANGE 10 PRECEDING) FROM orders": "needs exactly one value in ORDER BY",
		"SELECT «lenght(note) FROM orders":                                                        `did you mean "length"`,
		"SELECT «current_date":                                                                    "parameter",
		"SELECT '${x}', ${least}, «${most}":                                                       `unknown parameter "most"`,
		"WITH RECURSIVE shops AS (SELECT id FROM «shops UNION SELECT 1) FROM shops":               "can refer to itself only on the right side",
		"SELECT * EXCLUDE («cty) FROM shops":                                                      `did you mean "city"`,
		"SELECT id FROM shops QUALIFY id «> 1":                                                    "needs a window function",
		"SELECT day «+ 1.5 FROM orders":                                                           "not defined",
		"SELECT '1' «+ '2'":                                                                       "not defined",
		"SELECT day + «INTERVAL '5' mins FROM orders":                                             "has no unit",
		"SELECT «list_max(extra::json[]) FROM orders":                                             "not defined",
		"SELECT TIME '09:30' «* 2":                                                                "not defined",
		"PIVOT orders ON «shop":                                                                   "list them",
		"«DELETE FROM orders":                                                                     "not a query",
	} {
		before, after, _ := strings.Cut(query, "«")
		_, err := sql.Translate(before+after, "q", catalog{})
		if e, ok := errors.AsType[*sql.Error](err); !ok || e.Offset != len(before) || e.Hint == "" || !strings.Contains(e.Message+" "+e.Hint, want) {
			t.Errorf("%s: got %#v, want %q at offset %d", query, err, want, len(before))
		}
	}
}

// Each of these queries is short, and would take exponential time or memory.
func TestGrowthIsBounded(t *testing.T) {
	with, aliases, nested := "WITH t AS (SELECT id FROM shops)", "SELECT id AS x", "id"
	for i := range 60 {
		name := strings.Repeat("x", i+1)
		with += ", t" + name + " AS (SELECT id FROM t" + name[1:] + " UNION ALL SELECT id FROM t" + name[1:] + ")"
		aliases += ", " + name + " + " + name + " AS x" + name
		nested = "nullif(" + nested + ", 1)"
	}
	for _, query := range []string{aliases + " FROM shops", "SELECT " + nested + " FROM shops"} {
		if steps, err := sql.Translate(query, "q", catalog{}); err != nil || len(fmt.Sprint(steps)) > 1<<20 {
			t.Errorf("%.60s…: got %d steps and %v, want a small plan", query, len(steps), err)
		}
	}
	doubled := strings.Repeat("SELECT *, * FROM (", 30) + "FROM shops" + strings.Repeat(") t", 30)
	for _, query := range []string{with + " SELECT * FROM t" + strings.Repeat("x", 60), doubled} {
		if _, err := sql.Translate(query, "q", catalog{}); err == nil || !strings.Contains(err.Error(), " too ") {
			t.Errorf("%.60s…: got %v, want an error about its size", query, err)
		}
	}
}

// The large table is the left side of the join, and the filter comes first, however the query is written.
func TestJoinOrderIgnoresTheWrittenOrder(t *testing.T) {
	for _, query := range []string{
		"SELECT amount FROM orders, shops WHERE shop = shops.id AND city = 'Oslo'",
		"SELECT amount FROM shops JOIN orders ON shop = shops.id WHERE city = 'Oslo'",
		"SELECT amount FROM (SELECT * FROM shops CROSS JOIN orders) x (id) WHERE (city = 'Oslo' AND shop + 0 = 0 AND shop = \"Floor Space\") OR (shop = \"Floor Space\" AND city = 'Oslo')",
	} {
		steps, err := sql.Translate(query, "q", catalog{})
		if err != nil {
			t.Fatal(err)
		}
		source, filtered := map[string]string{"orders": "orders", "shops": "shops"}, false
		for _, s := range steps {
			source[s.Name], filtered = source[s.Args[0].Value], filtered || s.Kind == "filter"
			if s.Kind == "join" && (source[s.Name] != "orders" || !filtered || s.Args[2].Value != "inner") {
				t.Errorf("%s: got the steps %v", query, steps)
			}
		}
	}
}

// A translation ends with steps or with an error that has a position, and never panics.
func FuzzTranslate(f *testing.F) {
	for _, query := range slices.Concat(queriesIn(f, "queries.sql"), queriesIn(f, "functions.sql"), queriesIn(f, "nested.sql"), queriesIn(f, "extensions.sql")) {
		f.Add(query)
	}
	f.Fuzz(func(t *testing.T, query string) {
		steps, err := sql.Translate(query, "q", catalog{})
		if e, ok := errors.AsType[*sql.Error](err); err != nil && (!ok || e.Offset > len(query)) || err == nil && steps[len(steps)-1].Name != "q" {
			t.Errorf("got %v and %v", steps, err)
		}
	})
}
