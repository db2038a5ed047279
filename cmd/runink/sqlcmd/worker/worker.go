package worker

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/arrow"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/sql"
	"github.com/runink/runink/pipeline/sql/pgcatalog"
)

// query is the execution of a Request. It implements sql.Server and compile.TableCatalog.
type query struct {
	*Request
	*pgcatalog.Catalog
	in  *json.Decoder
	out io.Writer

	results []types.Member
}

func newQuery(request *Request, in *json.Decoder, out io.Writer) *query {
	q := &query{Request: request, in: in, out: out}
	q.Catalog = &pgcatalog.Catalog{Session: request.Session, Tables: sync.OnceValues(q.listTables)}
	return q
}

// Serve runs the request on in, and confines this process. It returns an error only if it cannot report that error on out.
func Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	var request Request
	decoder := json.NewDecoder(in)
	if err := decoder.Decode(&request); err != nil {
		return errs.WrapAs(errs.Invalid, "read the request of the SQL endpoint", err)
	}
	q := newQuery(&request, decoder, out)
	err := errors.Join(limitMemory(q.Memory), os.Chdir(q.Dir), enterSandbox(q.Dir))
	if err == nil {
		err = q.execute(ctx)
	}
	if err != nil {
		return writeJSON(out, KindError, errorOf(err))
	}
	return writeJSON(out, KindComplete, nil)
}

// limitMemory makes an allocation beyond the limit fatal. The limit also counts the gaps in the heap, so the
// collector aims at half of it.
func limitMemory(limit int64) error {
	debug.SetMemoryLimit(limit / 2)
	return syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: uint64(limit), Max: uint64(limit)})
}

func (q *query) execute(ctx context.Context) error {
	p, err := q.compile(ctx)
	if err != nil {
		return err
	}
	var columns []Column
	rows := rowFormat{}
	for i, f := range p.Schemas[p.Find(compile.QuerySink).In[0]].Fields {
		held := sql.FieldType(&f, nil).Bare()
		rows.types = append(rows.types, held)
		columns = append(columns, columnOf(q.results[i], held))
	}
	if err := writeJSON(q.out, KindColumns, columns); err != nil || q.OnlyDescribe {
		return err
	}
	return q.run(ctx, p, rows)
}

func columnOf(result types.Member, held types.Type) Column {
	if result.Type == types.Null {
		held = types.Text
	}
	t := pgcatalog.TypeOf(held)
	return Column{Name: result.Name, Type: t.OID, Size: t.Size, Modifier: pgcatalog.Modifier(held)}
}

func (q *query) compile(ctx context.Context) (*plan.Plan, error) {
	ctx = compile.WithSQLServer(ctx, q)
	ctx = compile.WithTableCatalog(ctx, func(compile.TableCatalog) compile.TableCatalog { return q })
	r, err := (&compile.Query{
		File: queryFile, Text: q.Text, Language: lang.NewestVersion(), Dialect: lang.DialectPostgres, Table: q.tableURI,
		Sink: "-", SinkFormat: arrow.Def.Name, IsPreview: true,
	}).Compile(ctx, q.Dir)
	if err != nil {
		return nil, err
	}
	if r.Diags.HasErrors() {
		return nil, compileError(r.Diags, q.Text)
	}
	return r.Plans[0], nil
}

func (q *query) run(ctx context.Context, p *plan.Plan, rows rowFormat) error {
	inputs, err := q.inputs(p)
	if err != nil {
		return err
	}
	params := map[string]string{}
	if slices.ContainsFunc(p.Params, func(p plan.Param) bool { return p.Name == plan.RunStarted }) {
		params[plan.RunStarted] = time.Now().UTC().Truncate(time.Microsecond).Format(time.RFC3339Nano)
	}
	program := stock.Program()
	program.Formats = append([]*format.Def{{Name: arrow.Def.Name, Columns: rows}}, program.Formats...)
	_, err = local.Run(ctx, p, q.Dir, params, program, local.Options{
		Log: slog.New(slog.DiscardHandler), Memory: q.Memory / 4, TempDir: q.Dir, Inputs: inputs, Stdout: q.out, DirectStdout: true,
	})
	return err
}

// inputs returns a pattern for the files of each source. It is relative, because the directory's path may contain wildcards.
func (q *query) inputs(p *plan.Plan) (map[string]string, error) {
	inputs := map[string]string{}
	for _, b := range p.Blocks {
		if b.Kind != plan.KindSource {
			continue
		}
		name := b.ManagedTable()
		if name == "" {
			return nil, errs.E(errs.Internal, "", "the source %s is not a table", b.Name)
		}
		if _, err := os.Stat(q.FilesDir(name)); errors.Is(err, os.ErrNotExist) && q.find(name) == nil {
			if err := q.writeRelation(name); err != nil {
				return nil, err
			}
		}
		inputs[b.Name] = filepath.Join(filepath.Base(q.FilesDir(name)), "*.parquet")
	}
	return inputs, nil
}

// Parameter implements sql.Server.
func (q *query) Parameter(n int) string {
	if n < 1 || n > len(q.Params) {
		return ""
	}
	return q.Params[n-1]
}

// Describe implements sql.Server.
func (q *query) Describe(columns []types.Member) { q.results = columns }
