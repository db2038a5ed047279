package engine

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/runink/runink/tools/duckdb"
)

// compareResults returns the row count of two Parquet files, or an error if their rows differ. Columns match by
// position, because each engine has its own names for those without an alias. A value that is a float in either file
// may have a relative error of 1e-9, because the order of summation affects the last digits.
func compareResults(db *duckdb.Session, got, want string, ordered bool) (int, error) {
	a, err := describeResult(db, got)
	if err != nil {
		return 0, err
	}
	b, err := describeResult(db, want)
	switch {
	case err != nil:
		return 0, err
	case len(a.columns) != len(b.columns):
		return 0, fmt.Errorf("got columns %v instead of %v", a.columns, b.columns)
	case a.rows != b.rows:
		return 0, fmt.Errorf("got %d rows instead of %d", a.rows, b.rows)
	case !ordered && a.hash == b.hash: // avoids sorting millions of rows
		return a.rows, nil
	}
	var names, exact, floats, equal []string
	for i := range a.columns {
		c := "c" + strconv.Itoa(i)
		names = append(names, c)
		same := fmt.Sprintf("a.%[1]s IS NOT DISTINCT FROM b.%[1]s", c)
		if a.float[i] || b.float[i] {
			floats = append(floats, c)
			same += fmt.Sprintf(" OR isfinite(b.%[1]s::DOUBLE) AND abs(a.%[1]s::DOUBLE - b.%[1]s::DOUBLE) <= 1e-9 * abs(b.%[1]s::DOUBLE) + 1e-12", c)
		} else {
			exact = append(exact, c)
		}
		equal = append(equal, "("+same+")")
	}
	clauses := " t(" + strings.Join(names, ", ") + ")"
	if !ordered {
		clauses += " ORDER BY " + strings.Join(append(exact, floats...), ", ")
	}
	differing, err := db.Query(fmt.Sprintf("SELECT a::TEXT, b::TEXT FROM (FROM %s%s) a POSITIONAL JOIN (FROM %s%s) b WHERE (%s) IS NOT TRUE LIMIT 1",
		duckdb.Quote(got), clauses, duckdb.Quote(want), clauses, strings.Join(equal, " AND ")))
	if err != nil {
		return 0, err
	}
	if len(differing.Rows) > 0 {
		return 0, fmt.Errorf("got row %s instead of %s", *differing.Rows[0][0], *differing.Rows[0][1])
	}
	return a.rows, nil
}

// resultFile describes a Parquet file.
type resultFile struct {
	columns []string
	float   []bool
	rows    int
	hash    string // hash of the rows, independent of their order
}

func describeResult(db *duckdb.Session, path string) (resultFile, error) {
	var f resultFile
	columns, err := db.Query("DESCRIBE FROM " + duckdb.Quote(path))
	if err != nil {
		return f, err
	}
	for _, c := range columns.Rows {
		f.columns, f.float = append(f.columns, *c[0]), append(f.float, *c[1] == "DOUBLE" || *c[1] == "FLOAT")
	}
	sums, err := db.Query("SELECT count(*), coalesce(sum(hash(t)), 0) FROM " + duckdb.Quote(path) + " t")
	if err != nil {
		return f, err
	}
	f.hash = *sums.Rows[0][1]
	f.rows, err = strconv.Atoi(*sums.Rows[0][0])
	return f, err
}
