package dataset

import (
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
)

// queryMarks gives the columns of each query. Those that must be marked, because mail is, end in "!".
var queryMarks = map[string]string{
	"SELECT id, mail AS m FROM people":                                             "id m!",
	`SELECT p.id, p."Mail" "M", 'mail' AS s FROM people p`:                         "id M! s",
	"SELECT id, lower(`mail`) FROM people":                                         "id lower(`mail`)!",
	"SELECT id, mail AS 'm' FROM people":                                           "id m!",
	"SELECT id, ARRAY[mail, city] AS a FROM people":                                "id a!",
	"SELECT *, mail || 'x' AS m FROM people":                                       "id mail! m!",
	"SELECT city, count(DISTINCT mail) n, max(mail) m FROM people GROUP BY 1":      "city n m!",
	"SELECT id AS k /* , mail */ FROM people WHERE mail IN (SELECT mail FROM x)":   "k",
	"SELECT o.id, n * 2 AS d FROM people JOIN o USING (mail) ORDER BY lower(mail)": "id d",
	"SELECT id, to_json(p) AS a, to_json(p.*) AS b FROM people AS p":               "id a! b!",
	"SELECT id, (SELECT mail FROM people LIMIT 1) AS m FROM o":                     "id m!",
	"SELECT id IS DISTINCT FROM 1 AS b, mail AS by FROM people":                    "b by!",
	"SELECT DISTINCT ON (id) id, mail AS m FROM people":                            "id m!",
	"WITH x AS (SELECT id, mail a FROM people) SELECT id, a AS b FROM x":           "id b!",
	"SELECT id, a AS b FROM (SELECT id, mail AS a FROM people) x":                  "id b!",
	"SELECT btrim AS b FROM (SELECT trim(mail) FROM people) x":                     "b!",
	"SELECT id FROM o UNION ALL SELECT id FROM people":                             "id",
	"SELECT a FROM o UNION (SELECT mail FROM people)":                              "a!",
	"SELECT a, b FROM o UNION SELECT * FROM people":                                "a! b!",
	"SELECT a, b FROM o UNION SELECT id, mail FROM people":                         "a b!",
	"SELECT a FROM o UNION DISTINCT SELECT mail FROM people":                       "a!",
	"SELECT id, mail AS m FROM ((o JOIN people ON true) JOIN x ON true)":           "id m!",
	"SELECT b FROM (people JOIN o ON true) j(a, b)":                                "b!",
	"SELECT b FROM people p(a, b)":                                                 "b!",
	"WITH x(b) AS (SELECT mail FROM people) SELECT * FROM x":                       "b!",
	"SELECT b FROM people JOIN o ON true, unnest(mail) b":                          "b!",
	"SELECT (mail).* FROM people":                                                  "host!",
	`SELECT 'it\'s' AS s, mail AS m, '' AS t FROM people`:                          "s! m! t!",
}

func markedColumns(query, columns string) string {
	p := Port{Block: &plan.Block{Connector: &plan.ConnectorInfo{Options: map[string]string{"query": query}}}}
	names := strings.Fields(strings.ReplaceAll(columns, "!", ""))
	for _, name := range names {
		p.Schema.Fields = append(p.Schema.Fields, plan.Field{Name: name})
	}
	for _, mark := range p.DerivedMarks([]plan.Field{{Name: "mail", PII: "email"}}) {
		names[plan.FieldIndex(p.Schema.Fields, mark.Name)] += "!"
	}
	return strings.Join(names, " ")
}

func TestDerivedMarks(t *testing.T) {
	for query, want := range queryMarks {
		if got := markedColumns(query, want); got != want {
			t.Errorf("%s: got %s, want %s", query, got, want)
		}
	}
}

func FuzzDerivedMarks(f *testing.F) {
	for query := range queryMarks {
		f.Add(query)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		if markedColumns("SELECT mail AS m, "+rest, "m") != "m!" {
			t.Error("the rest of the query removed the mark")
		}
	})
}
