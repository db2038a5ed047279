package sql_test

import (
	"errors"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql"
)

// nativeCatalog reads a table whose text columns are named after their types in a database.
type nativeCatalog struct{ catalog }

func (nativeCatalog) Read(string, []sql.Arg, int) (*logical.Table, error) {
	t := &logical.Table{Stream: "p", Statistics: logical.RowCount(0), SampledShape: func(field string) string { return sql.NativePrefix + field }}
	for name := range strings.FieldsSeq("numeric interval enum uuid bpchar citext inet array") {
		t.Fields = append(t.Fields, plan.Field{Name: name, Type: "string"})
	}
	return t, nil
}

func TestDatabaseTypesCarriedAsText(t *testing.T) {
	for list, hint := range map[string]string{
		"*, enum = 'a', uuid IN ('a'), bpchar < 'a'":                "",
		"count(DISTINCT enum), max(uuid), max(enum::text)":          "",
		"sum(p.numeric::decimal(38, 2)), max(lower(citext))":        "",
		"1 = ANY (p.array::json::bigint[])":                         "",
		"1 = ANY (p.array)":                                         "::bigint[]",
		"max(p.numeric)":                                            "::decimal",
		"sum(p.numeric)":                                            "::decimal",
		"p.interval > '9 hours'":                                    "",
		"rank() OVER (ORDER BY coalesce(enum, 'a'))":                "::text",
		"inet IN ('::1')":                                           "::text",
		"max([p.numeric])":                                          "member",
		"DISTINCT {'a': [citext]}":                                  "member",
		"max([enum::text]), max([uuid]), max(p.interval::interval)": "",
		"DISTINCT citext":                                           "lower(x)",
	} {
		_, err := sql.Translate("SELECT "+list+" FROM read('p', table => 'p') p", "q", nativeCatalog{})
		if e, ok := errors.AsType[*sql.Error](err); (err == nil) != (hint == "") || ok && !strings.Contains(e.Hint, hint) {
			t.Errorf("%s: got %#v, want the hint %q", list, err, hint)
		}
	}
}
