package matrix

import (
	"context"
	"errors"
	"regexp"

	"github.com/runink/runink/tools/duckdb"
)

// duckDB is a DuckDB process that is replaced when an edge value crashes it.
type duckDB struct {
	root, dir string
	session   *duckdb.Session
}

func (d *duckDB) start(ctx context.Context) error {
	session, err := duckdb.Start(context.WithoutCancel(ctx), d.root, d.dir, 1)
	if err != nil {
		return err
	}
	// The queries are so small that optimizing them would take longer than running them.
	if _, err := session.Query("PRAGMA disable_optimizer; SET enable_external_file_cache = false; SET autoload_known_extensions = false; SET memory_limit = '1GB'"); err != nil {
		return errors.Join(err, session.Close())
	}
	d.session = session
	return nil
}

func (d *duckDB) evaluate(ctx context.Context, c *call, cases []input) ([]column, error) {
	return d.query(ctx, c.query(inDuckDB, cases))
}

func (d *duckDB) query(ctx context.Context, query string) ([]column, error) {
	result, err := d.session.Query("SELECT typeof(COLUMNS(*)), CAST(COLUMNS(*) AS VARCHAR) FROM (" + query + ")")
	if err != nil {
		return nil, d.classify(ctx, err)
	}
	if len(result.Rows) == 0 {
		return nil, nil
	}
	columns := make([]column, len(result.Rows[0])/2)
	for i := range columns {
		columns[i].typ = *result.Rows[0][i]
		for _, row := range result.Rows {
			columns[i].values = append(columns[i].values, row[len(columns)+i])
		}
	}
	return columns, nil
}

var (
	duckDBRefusal = regexp.MustCompile(`(Parser|Binder|Catalog) Error`)
	duckDBFault   = regexp.MustCompile(`(INTERNAL|FATAL) Error`)
)

// classify returns the *queryError for an error of the session, and restarts DuckDB if necessary.
func (d *duckDB) classify(ctx context.Context, err error) error {
	message, alive := errors.AsType[duckdb.Error](err)
	switch {
	case !alive || duckDBFault.MatchString(string(message)):
		fault := errors.Join(err, d.session.Close())
		if err := d.start(ctx); err != nil {
			return errors.Join(fault, err)
		}
		return &queryError{crashed, fault.Error()}
	case duckDBRefusal.MatchString(string(message)):
		return &queryError{refused, string(message)}
	default:
		return &queryError{rejected, string(message)}
	}
}
