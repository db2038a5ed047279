package paths

import (
	"fmt"
	"regexp"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/local"
)

// suggestedTable checks the column type in the statement that a PostgreSQL sink suggests for a missing table.
type suggestedTable struct{ column column }

var createStatement = regexp.MustCompile(`CREATE TABLE .*\)`)

func (s suggestedTable) label() (group, member string) { return "suggested table", s.column.name }
func (s suggestedTable) tier() tier                    { return brief }
func (s suggestedTable) simpler() []testCase           { return nil }

func (s suggestedTable) check(e *env) error {
	c := s.column
	if c.typ.has("struct") || !postgres.provides(c) || !parquet.provides(c) {
		return errImpossible
	}
	e.reset()
	source, err := parquet.write(e, table{c.typ, []row{{1, c.values[0]}}})
	if err != nil {
		return err
	}
	db := e.postgres()
	if err := db.exec(e, "DROP TABLE IF EXISTS result"); err != nil {
		return err
	}
	err = e.run(pipeline(sourceBlock("t", source), fmt.Sprintf("@sink(%q, table=result)", db.uri)), local.Options{})
	statement := createStatement.FindString(errs.HintOf(err))
	if statement == "" {
		return faultf(failed, "got %v, want a hint with CREATE TABLE", err)
	}
	if err := db.exec(e, statement); err != nil {
		return faultf(unreadable, "%v", err)
	}
	var same bool
	if err := db.conn.QueryRow(e.t.Context(), "SELECT pg_typeof((NULL::result).v) = $1::regtype", db.typeName(c.typ)).Scan(&same); err != nil {
		return err
	}
	if !same {
		return faultf(wrongType, "got %s, want %s", statement, db.typeName(c.typ))
	}
	return nil
}
