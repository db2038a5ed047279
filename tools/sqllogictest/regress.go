package main

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/runink/runink/pipeline/sql/sqltext"
	"github.com/runink/runink/tools/duckdb"
)

// setupFile creates the tables that all of PostgreSQL's regression tests share.
const setupFile = "test_setup.sql"

var (
	// dataFile matches the two lines with which a script fills a table from the directory data.
	dataFile = regexp.MustCompile(`\\set filename :abs_srcdir '/data/(\w+\.data)'\nCOPY (\w+) FROM :'filename'`)
	loadData = regexp.MustCompile(`^COPY (\w+) FROM '(\w+\.data)';$`)
	// forPsql matches inline data and the commands of psql.
	forPsql    = regexp.MustCompile(`(?im)^copy .* from stdin.*\n(?:[^;\n]*\n)*?\\\.$|^\s*\\.*|\\(?:gset|gexec|gdesc|gx?)\b.*`)
	tableSetup = regexp.MustCompile(`(?i)^((create|drop|alter) (or replace |temp |temporary |unlogged )*(table|view)|insert|update|delete|truncate|begin|commit|rollback)\b`)
	// aboutServer matches the statements that read or change the state of the server.
	aboutServer = regexp.MustCompile(`(?i)\b(pg_|lo_|information_schema|set_config|current_(setting|schema|user)|has_\w+_privilege)`)
)

// parseRegression returns the statements of a script for psql.
func parseRegression(text string) (records []record) {
	text = dataFile.ReplaceAllString(text, "\nCOPY $2 FROM '$1'")
	text = forPsql.ReplaceAllStringFunc(text, func(match string) string { return ";" + sqltext.Padding(match) })
	for line := 1; text != ""; {
		var statement string
		statement, text, _ = sqltext.Cut(text)
		line += strings.Count(statement, "\n")
		records = append(records, record{line: line, sql: sqltext.OneLine(statement)})
	}
	return records
}

// setUpRegression creates the shared tables. dir is PostgreSQL's src/test/regress/sql.
func (r *runner) setUpRegression(ctx context.Context, dir string) error {
	if _, err := r.db.Query("CREATE TYPE name AS VARCHAR"); err != nil {
		return err
	}
	return r.runStatements(ctx, filepath.Join(dir, setupFile))
}

// runRegression runs one of PostgreSQL's regression tests.
func (r *runner) runRegression(ctx context.Context, file string) error {
	if filepath.Base(file) == setupFile {
		return nil
	}
	if err := r.pg.reset(ctx); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	if err := r.db.reset(); err != nil {
		return fmt.Errorf("%s: %w", file, err)
	}
	if _, err := r.db.Query("SET search_path = 'test_file.main,memory.main'"); err != nil {
		return err
	}
	return r.runStatements(ctx, file)
}

func (r *runner) runStatements(ctx context.Context, file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	for _, rec := range parseRegression(string(text)) {
		// Many statements are meant to fail, or need something that is not set up.
		if err := r.runStatement(ctx, file, &rec); err != nil && !isRefusal(err) {
			return fmt.Errorf("%s:%d: %w", file, rec.line, err)
		}
	}
	return nil
}

func (r *runner) runStatement(ctx context.Context, file string, rec *record) error {
	switch data := loadData.FindStringSubmatch(rec.sql); {
	case aboutServer.MatchString(rec.sql) || external.MatchString(rec.sql):
		return nil
	case data != nil:
		return r.load(ctx, data[1], filepath.Join(filepath.Dir(file), "..", "data", data[2]))
	case tableSetup.MatchString(rec.sql):
		if _, err := r.pg.query(ctx, rec.sql); err != nil {
			return err
		}
		return r.db.execute(rec.sql)
	case isSelect.MatchString(rec.sql) && !writes.MatchString(rec.sql) && r.sample():
		v, detail, err := r.judgeIfAgreed(ctx, rec)
		r.count(fmt.Sprintf("%s:%d", file, rec.line), rec.sql, v, detail)
		return err
	default:
		return nil
	}
}

// judgeIfAgreed skips a query unless both databases give the same answer.
func (r *runner) judgeIfAgreed(ctx context.Context, rec *record) (_ verdict, detail string, _ error) {
	fromPostgres, err := r.pg.query(ctx, rec.sql)
	if err != nil {
		return skipped, "", err
	}
	want, err := r.db.Query(rec.sql)
	if err != nil || !sameRows(fromPostgres, want.Rows, rec.isOrdered()) {
		return skipped, "", err
	}
	v, detail := r.compare(ctx, rec, want.Rows)
	return v, detail, nil
}

// load fills a table in both databases from a file in the text format of COPY.
func (r *runner) load(ctx context.Context, name, file string) error {
	data, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	if _, err := r.pg.CopyFrom(ctx, bytes.NewReader(data), "COPY "+name+" FROM STDIN"); err != nil {
		return err
	}
	readable := filepath.Join(r.db.dir, filepath.Base(file))
	if err := os.WriteFile(readable, data, 0o600); err != nil {
		return err
	}
	return r.db.execute(fmt.Sprintf(`INSERT INTO %s FROM read_csv(%s, delim = '\t', nullstr = '\N', quote = '', header = false, all_varchar = true)`, name, duckdb.Quote(readable)))
}
