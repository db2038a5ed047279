package worker

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"os"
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
	"github.com/runink/runink/pipeline/scratch"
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
		return writeJSON(out, KindError, RunError(err))
	}
	return writeJSON(out, KindComplete, nil)
}

// limitMemory makes an allocation beyond the limit fatal. The limit also counts the gaps in the heap, so the
// collector aims at half of it.
func limitMemory(limit int64) error {
	debug.SetMemoryLimit(limit / 2)
	return syscall.Setrlimit(syscall.RLIMIT_DATA, &syscall.Rlimit{Cur: uint64(limit), Max: uint64(limit)})
}

// ask sends a message to the endpoint, and waits for its answer.
func (q *query) ask(kind byte, question, answer any) error {
	if err := writeJSON(q.out, kind, question); err != nil {
		return err
	}
	return q.in.Decode(answer)
}

func (q *query) execute(ctx context.Context) error {
	p, err := q.compile(ctx, "-")
	if err != nil {
		return err
	}
	if q.OnlyDescribe {
		_, err := q.sendColumns(p)
		return err
	}
	params := paramsOf(p)
	needs, err := q.needsOf(p, params)
	if err != nil {
		return err
	}
	var grant Grant
	if len(needs.Files) > 0 || needs.External != "" {
		if err := q.ask(KindNeeds, needs, &grant); err != nil {
			return err
		}
	}
	if grant.OnCluster {
		return q.runOnCluster(ctx, params)
	}
	inputs, err := q.inputs(p, needs)
	if err != nil {
		return err
	}
	return q.run(ctx, p, params, inputs)
}

func paramsOf(p *plan.Plan) map[string]string {
	params := map[string]string{}
	if slices.ContainsFunc(p.Params, func(p plan.Param) bool { return p.Name == plan.RunStarted }) {
		params[plan.RunStarted] = time.Now().UTC().Truncate(time.Microsecond).Format(time.RFC3339Nano)
	}
	return params
}

func (q *query) sendColumns(p *plan.Plan) (rows rowFormat, _ error) {
	var columns []Column
	for i, f := range p.Schemas[p.Find(compile.QuerySink).In[0]].Fields {
		held := sql.FieldType(&f, nil).Bare()
		rows.types = append(rows.types, held)
		columns = append(columns, columnOf(q.results[i], held))
	}
	return rows, writeJSON(q.out, KindColumns, columns)
}

func columnOf(result types.Member, held types.Type) Column {
	if result.Type == types.Null {
		held = types.Text
	}
	t := pgcatalog.TypeOf(held)
	return Column{Name: result.Name, Type: t.OID, Size: t.Size, Modifier: pgcatalog.Modifier(held)}
}

func (q *query) compile(ctx context.Context, sink string) (*plan.Plan, error) {
	ctx = compile.WithSQLServer(ctx, q)
	ctx = compile.WithTableCatalog(ctx, func(compile.TableCatalog) compile.TableCatalog { return q })
	return q.compileText(ctx, q.Text, q.tableURI, sink)
}

func (q *query) compileText(ctx context.Context, text string, tableURI func(string) string, sink string) (*plan.Plan, error) {
	r, err := (&compile.Query{
		File: queryFile, Text: text, Dialect: lang.DialectPostgres, Table: tableURI,
		Sink: sink, SinkFormat: arrow.Def.Name,
	}).Compile(ctx, q.Dir)
	if err != nil {
		return nil, err
	}
	if sink != "-" {
		r.ForCluster()
	}
	if r.Diags.HasErrors() {
		return nil, compileError(r.Diags, text)
	}
	return r.Plans[0], nil
}

// runOnCluster has the endpoint submit the query, and then sends the rows of its output.
func (q *query) runOnCluster(ctx context.Context, params map[string]string) error {
	p, err := q.compile(ctx, plan.QueryResultDir+resultFile)
	if err != nil {
		return err
	}
	for _, name := range p.ManagedTables(plan.KindSource) {
		if q.find(name) == nil {
			return &Error{Code: "0A000", Message: "this query must run on the cluster, which does not have " + name, Hint: "query the system catalog separately"}
		}
	}
	if err := q.ask(KindRun, Run{p, params}, new(any)); err != nil {
		return err
	}
	if p, err = q.compileText(ctx, "FROM result", func(string) string { return resultFile }, "-"); err != nil {
		return err
	}
	return q.run(ctx, p, nil, nil)
}

func (q *query) run(ctx context.Context, p *plan.Plan, params, inputs map[string]string) error {
	rows, err := q.sendColumns(p)
	if err != nil {
		return err
	}
	def := arrow.Def
	def.Columns = rows
	program := stock.Program()
	program.Formats = append([]*format.Def{&def}, program.Formats...)
	_, err = local.Run(ctx, p, q.Dir, params, program, local.Options{
		Log: slog.New(slog.DiscardHandler), Memory: q.Memory / 4, TempDir: q.Dir, Inputs: inputs,
		Scratch: &limitedSpace{Space: scratch.Dir(q.Dir), limit: q.Disk}, Stdout: q.out, DirectStdout: true,
	})
	return err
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
