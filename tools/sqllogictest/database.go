package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/duckdb"
)

// database holds a test file's tables in DuckDB, and copies them to Parquet files when a query needs them.
type database struct {
	*duckdb.Session
	dir             string
	integerDivision bool
	files           map[string]string // by table; "" if there is no such table
	exports         int
}

func openDatabase(ctx context.Context, root, dir string, integerDivision bool, timeout time.Duration) (*database, error) {
	session, err := duckdb.Start(ctx, root, dir, 1)
	if err != nil {
		return nil, err
	}
	// The statements of a test file must not touch anything outside dir.
	_, err = session.Query(fmt.Sprintf("SET integer_division = %t; SET memory_limit = '1GB'; SET autoload_known_extensions = false; "+
		"SET allowed_directories = [%s]; SET enable_external_access = false",
		integerDivision, duckdb.Quote(dir)))
	if err != nil {
		return nil, errors.Join(err, session.Close())
	}
	session.Timeout = timeout
	return &database{Session: session, dir: dir, integerDivision: integerDivision, files: map[string]string{}}, nil
}

// Query returns errCrashed if DuckDB has exited, or has invalidated its database.
func (d *database) Query(sql string) (duckdb.Result, error) {
	result, err := d.Session.Query(sql)
	if err != nil && (!isRefusal(err) || strings.Contains(err.Error(), "FATAL Error") || strings.Contains(err.Error(), "INTERNAL Error")) {
		return result, errors.Join(errCrashed, err)
	}
	return result, err
}

// reset drops all tables.
func (d *database) reset() error {
	if err := d.execute("ROLLBACK"); err != nil {
		return err
	}
	_, err := d.Query("USE memory; DETACH DATABASE IF EXISTS test_file; ATTACH ':memory:' AS test_file; USE test_file")
	return err
}

var (
	changesTables = regexp.MustCompile(`(?i)^\s*(create|insert|update|delete|drop|alter|truncate|begin|commit|rollback|with)\b`)
	temporary     = regexp.MustCompile(`(?i)\btemp(?:orary)?\s+(table|view)\b`)
	// lostInParquet matches the types whose values or order a Parquet file from DuckDB does not keep.
	lostInParquet = regexp.MustCompile(`\b(U?HUGEINT|INTERVAL|ENUM|TIME(_NS)?|BLOB|BIT|UNION|BIGNUM|VARIANT|GEOMETRY|COLLATE)\b`)
)

// execute runs a statement that changes tables. It ignores settings, so that DuckDB keeps its default behaviour.
// A statement may fail, because queries are also compared with DuckDB's answer for the tables as they are.
func (d *database) execute(statement string) error {
	if !changesTables.MatchString(statement) {
		return nil
	}
	for name, file := range d.files {
		if delete(d.files, name); file != "" {
			if err := os.Remove(file); err != nil {
				return err
			}
		}
	}
	if _, err := d.Query(temporary.ReplaceAllString(statement, "$1")); !isRefusal(err) {
		return err
	}
	return nil
}

func isRefusal(err error) bool {
	if errors.Is(err, errCrashed) {
		return false
	}
	return errors.As(err, new(duckdb.Error)) || errors.As(err, new(*pgconn.PgError))
}

var errNoCopy = errors.New("a table cannot be copied to Parquet")

// export returns the file with a table's rows, or "" if there is no such table.
func (d *database) export(name string) (string, error) {
	if file, ok := d.files[name]; ok {
		return file, nil
	}
	quoted := `"` + strings.NewReplacer(`"`, `""`, ".", `"."`).Replace(name) + `"`
	columns, err := d.Query("SELECT column_type FROM (DESCRIBE " + quoted + ") UNION ALL SELECT sql FROM duckdb_tables() WHERE lower(table_name) = " + duckdb.Quote(name))
	if isRefusal(err) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	for _, row := range columns.Rows {
		if lostInParquet.MatchString(strings.ReplaceAll(*row[0], "TIME ZONE", "")) {
			return "", errNoCopy
		}
	}
	d.exports++
	file := filepath.Join(d.dir, fmt.Sprintf("table%d.parquet", d.exports))
	if _, err := d.Query("COPY (FROM " + quoted + ") TO " + duckdb.Quote(file)); err != nil {
		return "", errors.Join(errNoCopy, err)
	}
	d.files[name] = file
	return file, nil
}

// answer runs a query in Runink. DuckDB reads the result, unless it has an interval that Parquet cannot hold.
func (d *database) answer(ctx context.Context, text string, timeout time.Duration) (table, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	out := filepath.Join(d.dir, "out", "result.parquet")
	err := d.write(ctx, text, out)
	if err != nil && strings.Contains(err.Error(), "stores only intervals") {
		return d.answerInArrow(ctx, text)
	}
	if err != nil {
		return nil, err
	}
	result, err := d.Query("FROM " + duckdb.Quote(out))
	if err != nil {
		return nil, errors.Join(errNoCopy, err)
	}
	return result.Rows, nil
}

func (d *database) answerInArrow(ctx context.Context, text string) (table, error) {
	out := filepath.Join(d.dir, "out", "result.arrow")
	if err := d.write(ctx, text, out); err != nil {
		return nil, err
	}
	result, err := infer.Files([]string{out}, "arrow", plan.ReadOptions{}, math.MaxInt32)
	if err != nil {
		return nil, err
	}
	return result.Rows, nil
}

// write runs a query, whose result goes to the file out.
func (d *database) write(ctx context.Context, text, out string) error {
	var exportErr error
	q := &compile.Query{File: "query", Text: text, Sink: "file://" + out, IntegerDivision: d.integerDivision}
	q.Table = func(name string) string {
		file, err := d.export(name)
		exportErr = errors.Join(exportErr, err)
		return file
	}
	r, err := q.Compile(ctx, d.dir)
	if exportErr != nil {
		return errors.Join(errNoCopy, exportErr)
	}
	if err != nil {
		return err
	}
	if r.Diags.HasErrors() {
		_, first, _ := strings.Cut(r.Diags.Render(), ": error")
		return errors.New(first)
	}
	if _, err := local.Run(ctx, r.Plans[0], d.dir, nil, stock.Program(), local.Options{Memory: 1 << 30}); err != nil {
		return fmt.Errorf("[run]: %w", err)
	}
	return nil
}
