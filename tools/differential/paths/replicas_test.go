package paths

import (
	"fmt"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// Iceberg has no type for these columns, so the substitute must hold their later values too.
func TestLakeSubstitutes(t *testing.T) {
	testenv.Needs(t, "DuckDB, PostgreSQL and pyiceberg")
	e := newEnv(t)
	db := e.postgres()
	for _, c := range []struct{ typ, first, later, want string }{
		{"numeric", "5", "5.5", "(1, 5::DECIMAL(38,9)), (2, 5.5)"},
		{"interval", "1 day", "-0.000001 s", "(1, 'P1D'), (2, 'PT-0.000001S')"},
		{"interval[]", "{1 day}", "{-1 month}", "(1, ['P1D']), (2, ['P-1M'])"},
	} {
		e.reset()
		e.must(db.dropSlots(e))
		e.must(db.create(e, "input", parseType(c.typ)))
		sink, err := iceberg.sink(e, nil)
		e.must(err)
		dsl := "@checkpoint(every=10ms)\n" + pipeline(sourceBlock("t", fmt.Sprintf("%q, table=input, follow=true", db.uri)), upserting(sink))
		for i, text := range []string{c.first, c.later} {
			e.must(db.exec(e, fmt.Sprintf("INSERT INTO input VALUES (%d, '%s')", i+1, text)))
			e.must(e.runUntil(dsl, i+1))
		}
		got, err := iceberg.read(e, nil)
		e.must(err)
		got.sortByID()
		want, err := e.db.table("FROM (VALUES " + c.want + ") AS t(id, v)")
		e.must(err)
		if err := e.db.compare(got, want, false); err != nil {
			t.Errorf("%s: %v", c.typ, err)
		}
	}
}
