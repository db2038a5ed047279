// Package viewtest checks that PII marks pass through the views of a real server. It is separate from connectortest
// because it links the cluster's API.
package viewtest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/runink/runink/internal/data/dataset"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
)

// Server is a database under test.
type Server struct {
	connector.Relational
	Endpoint connector.Endpoint // without options
	Schema   string             // qualifies a table in SQL
	Exec     func(statement string)
	// Values returns the values of a query with one column, in any format.
	Values func(query string) string
}

// Marked returns the marked columns of a source with the given option, if column b of a table is marked.
func (s Server) Marked(t *testing.T, table, option, value string) string {
	t.Helper()
	e := s.Endpoint
	e.Options = map[string]string{option: value}
	relations, err := s.Relations(t.Context(), e)
	if err != nil || len(relations) == 0 {
		t.Fatalf("%s: got %d relations, %v", value, len(relations), err)
	}
	options, err := connector.Usage{Origins: dataset.TraceOrigins(relations)}.Into(nil)
	if err != nil || strings.Contains(fmt.Sprint(options), "salt") {
		t.Fatalf("%s: got %v, %v; want options without the view's literals", value, options, err)
	}
	port := dataset.Port{URI: e.URI, Block: &plan.Block{Connector: &plan.ConnectorInfo{Options: options}}}
	for _, name := range relations[0].Columns {
		port.Schema.Fields = append(port.Schema.Fields, plan.Field{Name: name})
	}
	marks, err := port.OriginMarks(func(uris []string) ([]plan.Field, error) {
		if slices.ContainsFunc(uris, func(uri string) bool { return strings.HasSuffix(uri, s.Schema+"."+table) }) {
			return []plan.Field{{Name: "b", PII: "email"}}, nil
		}
		return nil, nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(slices.DeleteFunc(relations[0].Columns, func(name string) bool { return plan.FieldIndex(marks, name) < 0 }), " ")
}

// shapes are queries from the columns a and b of $T to columns of the same names. $O has no personal data. A query that
// starts with ~ may get more marks than it needs.
var shapes = []string{
	"SELECT * FROM $T",
	"SELECT b AS a, a AS b FROM $T",
	"SELECT concat(a, 'salt', b) AS a, 'none' AS b FROM $T",
	"SELECT a, CASE WHEN b <> '' THEN upper(b) END AS b FROM $T WHERE b <> a",
	"SELECT max(a) AS a, concat(count(b)) AS b FROM $T",
	"SELECT x.b AS a, o.b FROM $O o LEFT JOIN $T x ON x.b <> o.b JOIN $O p ON p.a = o.a",
	"~SELECT people.b AS a, other.b FROM $O AS people, $T AS other",
	"SELECT a, b FROM $O WHERE EXISTS (SELECT b FROM $T)",
	"SELECT a, b FROM $O UNION ALL SELECT a, b FROM $T",
	"SELECT (SELECT max(o.b) FROM $O o) AS a, b FROM $T",
	"SELECT m AS a, n AS b FROM (SELECT a AS m, b AS n FROM $T) other",
	"~SELECT a, b FROM $O UNION SELECT b, a FROM $T",
	"~SELECT (SELECT max(b) FROM $T) AS a, b FROM $O",
	"~WITH other AS (SELECT b AS m FROM $T) SELECT other.m AS a, o.b FROM other, $O o",
	"~WITH x (m, n) AS (SELECT * FROM $T) SELECT n AS a, m AS b FROM x",
}

// Run creates the table people, and reads it through pairs of shapes: a view, and a view or query on top of it. A
// column must be marked if, and only if, the server returns a personal value in it.
func (s Server) Run(t *testing.T, dialectShapes ...string) {
	for table, b := range map[string]string{"people": "ann@example.org", "other": "plain"} {
		s.Exec(fmt.Sprintf("CREATE TABLE %s.%s (a text, b text)", s.Schema, table))
		s.Exec(fmt.Sprintf("INSERT INTO %s.%s VALUES ('1', '%s')", s.Schema, table, b))
	}
	create := func(view, shape, from string) (query string) {
		query = strings.NewReplacer("~", "", "$T", from, "$O", s.Schema+".other").Replace(shape)
		s.Exec("CREATE VIEW " + view + " AS " + query)
		return query
	}
	all := slices.Concat(shapes, dialectShapes)
	for i, inner := range all {
		lower := fmt.Sprintf("%s.v%d", s.Schema, i)
		create(lower, inner, s.Schema+".people")
		for j, outer := range []string{all[0], all[(i+1)%len(all)], all[(i+5)%len(all)]} {
			upper := fmt.Sprintf("%s_%d", lower, j)
			option, value := "query", create(upper, outer, lower)
			if j < 2 {
				option, value = "table", upper
			}
			marked := s.Marked(t, "people", option, value)
			isExact := option == "table" && !strings.Contains(inner+outer, "~") // A query need not qualify its columns.
			for _, column := range []string{"a", "b"} {
				isPersonal := strings.Contains(s.Values("SELECT "+column+" FROM "+upper), "@")
				if isPersonal != strings.Contains(marked, column) && (isPersonal || isExact) {
					t.Errorf("%s=%s over %s: %q are marked, but column %s is personal: %t", option, outer, inner, marked, column, isPersonal)
				}
			}
		}
	}
	s.Exec(fmt.Sprintf("CREATE VIEW %s.swapped (b, a) AS SELECT a, b FROM %[1]s.people", s.Schema))
	if got := s.Marked(t, "people", "table", s.Schema+".swapped"); !strings.Contains(got, "a") {
		t.Errorf("a view with a column list has marks on %q, want one on a", got)
	}
}
