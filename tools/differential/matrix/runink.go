package matrix

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"runtime/metrics"
	"strings"
	"time"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/duckdb"
)

// runink runs queries in this process. DuckDB writes their input and reads their output, both as Parquet.
type runink struct {
	files   *duckDB
	dialect string
	inputs  map[string]string // files, by the query that filled them
}

// lostInParquet matches the types whose values or order Parquet cannot hold. They pass through the files as text.
var lostInParquet = regexp.MustCompile(`HUGEINT|INTERVAL|ENUM`)

// engineFor returns the engine for results of the expected type.
func (r *runink) engineFor(expected string) engine {
	if !lostInParquet.MatchString(expected) {
		return r.evaluate
	}
	return func(ctx context.Context, c *call, cases []input) ([]column, error) {
		asText := *c
		asText.template.DuckDB = "CAST(" + c.template.DuckDB + " AS VARCHAR)"
		columns, err := r.evaluate(ctx, &asText, cases)
		for i := range columns {
			columns[i].typ = expected
		}
		return columns, err
	}
}

func (r *runink) evaluate(ctx context.Context, c *call, cases []input) ([]column, error) {
	table, err := r.table(c, cases)
	if err != nil {
		return nil, err
	}
	before := allocatedBytes()
	output, err := r.run(ctx, c.queryFrom(table, inDuckDB, cases))
	if used := allocatedBytes() - before; used > maxAllocation {
		return nil, &queryError{crashed, fmt.Sprintf("the query allocates %d MiB", used>>20)}
	}
	if err != nil {
		return nil, err
	}
	file := filepath.Join(r.files.dir, "output.parquet")
	if err := os.WriteFile(file, output, 0o600); err != nil {
		return nil, err
	}
	columns, err := r.files.query(ctx, "FROM "+duckdb.Quote(file))
	if err != nil {
		return nil, &queryError{crashed, "DuckDB cannot read the output: " + err.Error()}
	}
	// Overwriting the file would make ext4 flush it.
	return columns, os.Remove(file)
}

// maxAllocation is far more than a query over a few small values needs.
const maxAllocation = 1 << 30

func allocatedBytes() uint64 {
	samples := []metrics.Sample{{Name: "/gc/heap/allocs:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}

// table writes the columns of the cases to a file, and returns an item for FROM that reads them.
func (r *runink) table(c *call, cases []input) (string, error) {
	if !c.readsTable() {
		return "", nil
	}
	written := []string{"id", "n"}
	read := []string{"id", "n"}
	for i, a := range c.args {
		switch name := columnName(i); {
		case !a.isColumn:
		case lostInParquet.MatchString(a.DuckDB):
			written = append(written, fmt.Sprintf("CAST(%s AS VARCHAR) AS %[1]s", name))
			read = append(read, fmt.Sprintf("CAST(%s AS %s) AS %[1]s", name, a.DuckDB))
		default:
			written = append(written, name)
			read = append(read, name)
		}
	}
	file, err := r.inputFile("SELECT " + strings.Join(written, ", ") + " FROM " + c.table(inDuckDB, cases))
	if err != nil {
		return "", err
	}
	return fmt.Sprintf("(SELECT %s FROM read(%s)) t", strings.Join(read, ", "), duckdb.Quote(file)), nil
}

func (r *runink) inputFile(query string) (string, error) {
	if file, ok := r.inputs[query]; ok {
		return file, nil
	}
	const maxFiles = 5000
	if len(r.inputs) == maxFiles {
		clear(r.inputs)
	}
	file := fmt.Sprintf("input%d.parquet", len(r.inputs))
	// DuckDB's dictionaries take 0 and -0 for one value, and are large for the default size of a row group.
	if _, err := r.files.session.Query("COPY (" + query + ") TO " + duckdb.Quote(file) + " (ROW_GROUP_SIZE 2048, DICTIONARY_SIZE_LIMIT 0)"); err != nil {
		return "", fmt.Errorf("write the input %s: %w", query, err)
	}
	r.inputs[query] = file
	return file, nil
}

// run returns the result of a query as a Parquet file.
func (r *runink) run(ctx context.Context, query string) (_ []byte, err error) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute) // so that a hanging query is reported
	defer cancel()
	defer func() {
		if v := recover(); v != nil {
			err = &queryError{crashed, fmt.Sprint("panic: ", v)}
		}
	}()
	q := &compile.Query{File: "query", Text: query, Sink: "-", SinkFormat: "parquet", Dialect: r.dialect, Table: func(string) string { return "" }}
	compiled, err := q.Compile(ctx, r.files.dir)
	if err != nil {
		return nil, &queryError{crashed, err.Error()}
	}
	if compiled.Diags.HasErrors() {
		_, message, _ := strings.Cut(compiled.Diags.Render(), ": error")
		return nil, &queryError{refused, message}
	}
	var output bytes.Buffer
	options := local.Options{Workers: 1, Memory: 1 << 30, Stdout: &output, DirectStdout: true}
	_, err = local.Run(ctx, compiled.Plans[0], r.files.dir, nil, stock.Program(), options)
	switch {
	case err == nil:
		return output.Bytes(), nil
	case ctx.Err() != nil || strings.Contains(err.Error(), "panic"):
		return nil, &queryError{crashed, err.Error()}
	default:
		return nil, &queryError{rejected, err.Error()}
	}
}
