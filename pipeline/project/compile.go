package project

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/lang"
)

// Only the compiler knows which names in a query are tables. A writer is therefore compiled at the moment when its first reader
// asks for the table, and the order of the pipelines is that in which their compilations end.

type compileState int

const (
	notCompiled compileState = iota
	compiling
	compiled
)

// Options says what a project is compiled for.
type Options struct {
	// ForCluster is as in compile.CompileForCluster. A pipeline that is for local runs only is accepted.
	ForCluster bool
	// Existing has the tables that exist already.
	Existing compile.TableCatalog
	// ChecksWrites makes it an error if an existing table would refuse the rows of its writer.
	ChecksWrites bool
}

// Compile compiles some of the project's pipelines, and those upstream of them. Their problems are added to p.Diags. It returns an
// error only if the compiler could not do its work.
func (p *Project) Compile(ctx context.Context, pipelines []*Pipeline, o Options) error {
	c := p.newCompiler(ctx, o)
	for _, x := range pipelines {
		c.compile(x)
	}
	return c.err
}

type compiler struct {
	*Project
	Options
	ctx    context.Context
	err    error
	active []link // the pipelines that are being compiled; each waits for the next

	names   []string        // of all tables, written or existing
	exists  map[string]bool // by table
	written map[string]table.Info
}

// link is a pipeline that reads a table.
type link struct {
	reader *Pipeline
	table  string
}

func (p *Project) newCompiler(ctx context.Context, o Options) *compiler {
	c := &compiler{Project: p, Options: o, ctx: ctx, exists: map[string]bool{}, written: map[string]table.Info{}}
	c.names, c.err = o.Existing.Names(ctx, p.Target.Herd)
	for _, name := range c.names {
		c.exists[name] = true
	}
	c.names = slices.AppendSeq(c.names, maps.Keys(p.writers))
	slices.Sort(c.names)
	c.names = slices.Compact(c.names)
	return c
}

func (c *compiler) compile(x *Pipeline) {
	if x.state != notCompiled || c.err != nil {
		return
	}
	x.state = compiling
	c.active = append(c.active, link{reader: x})
	for _, read := range x.Reads {
		c.require(read.Table)
	}
	r, err := c.compileFile(x)
	c.active = c.active[:len(c.active)-1]
	x.state = compiled
	c.order = append(c.order, x)
	if err != nil {
		c.err = errors.Join(c.err, errs.Wrap(x.Path, err))
		return
	}
	r.Diags.Remove(lang.CodeWriterFailed)
	c.Diags.Merge(x.dir(), r.Diags)
	x.HasErrors = x.HasErrors || r.Diags.HasErrors()
	if len(r.Plans) == 0 {
		return
	}
	x.Result = r
	c.checkContracts(x)
	c.recordWrites(x)
}

func (c *compiler) compileFile(x *Pipeline) (*compile.Result, error) {
	ctx := compile.WithMember(c.ctx, compile.Member{Project: c.File, Target: c.Target, Scenario: &x.scenario})
	ctx = compile.WithTableCatalog(ctx, func(compile.TableCatalog) compile.TableCatalog { return c })
	dir, name := filepath.Join(c.Root, x.dir()), filepath.Base(x.Path)
	if !c.ForCluster {
		return compile.Source(ctx, dir, name, x.source)
	}
	r, err := compile.SourceForCluster(ctx, dir, name, x.source)
	if err == nil && !r.LocalOnly() {
		r.ForCluster()
	}
	return r, err
}

// require compiles the writer of a table that the current pipeline reads. It returns nil if no other pipeline writes the table.
func (c *compiler) require(table string) (writer *Pipeline) {
	writer = c.writers[table]
	current := &c.active[len(c.active)-1]
	if writer == nil || writer == current.reader {
		return nil
	}
	if slices.Contains(current.reader.Upstream, writer) {
		return writer
	}
	current.table = table
	current.reader.Upstream = append(current.reader.Upstream, writer)
	if writer.state == compiling {
		c.reportCycle(writer, table)
	}
	c.compile(writer)
	return writer
}

func (c *compiler) reportCycle(writer *Pipeline, table string) {
	var links []string
	for _, l := range c.active[slices.IndexFunc(c.active, func(l link) bool { return l.reader == writer }):] {
		links = append(links, l.reader.Name+" reads "+l.table)
	}
	sink := writer.sinkOf(table)
	c.Report(writer, sink.Pos, sink.Width, "table %s depends on itself", table).Note("%s", strings.Join(links, ", whose writer ")).
		WithHint("remove one of these reads, or its table from on=")
}

// Names implements compile.TableCatalog.
func (c *compiler) Names(context.Context, string) ([]string, error) { return c.names, nil }

// Find implements compile.TableCatalog. An earlier version may have other columns than its writer has now.
func (c *compiler) Find(ctx context.Context, herd, name string, version int) (table.Info, error) {
	if writer := c.require(name); writer == nil || version != 0 && c.exists[name] {
		return c.Existing.Find(ctx, herd, name, version)
	}
	return c.writtenTable(name)
}

func (c *compiler) writtenTable(name string) (table.Info, error) {
	info, ok := c.written[name]
	if !ok {
		return info, compile.ErrWriterFailed
	}
	return info, nil
}

// recordWrites records the tables as they will be after a run of the pipeline.
func (c *compiler) recordWrites(x *Pipeline) {
	p := x.Plan()
	for i := range p.Blocks {
		sink := &p.Blocks[i]
		name := sink.ManagedTable()
		if sink.Kind != plan.KindSink || c.writers[name] != x {
			continue
		}
		info := table.Info{Schema: table.SchemaOf(p, sink, p.MaskedColumns(sink, false))}
		if c.exists[name] {
			info = c.afterWrite(x, sink, info.Schema)
		}
		c.written[name] = info
	}
}

// afterWrite returns an existing table after a write. Its number of rows is an estimate for the order of joins.
func (c *compiler) afterWrite(x *Pipeline, sink *plan.Block, rows table.Schema) table.Info {
	name := sink.ManagedTable()
	old, err := c.Existing.Find(c.ctx, x.Plan().Herd, name, 0)
	if err != nil && !errors.Is(err, errs.NotFound) {
		c.err = errors.Join(c.err, err)
	}
	if refusal := old.Definition.CheckStored("write table "+name, name); refusal != nil && c.ChecksWrites {
		c.refuseWrite(x, name, refusal)
	}
	if err != nil || old.Definition != nil || !sink.Appends && sink.Range == nil {
		return table.Info{Schema: rows, Rows: old.Rows}
	}
	extend := old.Schema.Append
	if sink.Range != nil {
		extend = old.Schema.Overwrite
	}
	extended, err := extend(name, rows)
	if err == nil {
		omitted := extended.Omitted(rows) // The table keeps them, but a reader would get only nulls.
		extended.Fields = slices.DeleteFunc(extended.Fields, func(f plan.Field) bool { return slices.Contains(omitted, f.Name) })
		return table.Info{Schema: extended, Rows: old.Rows}
	}
	if c.ChecksWrites {
		c.refuseWrite(x, name, err)
	}
	return table.Info{Schema: rows, Rows: old.Rows}
}

// refuseWrite leaves the pipeline itself valid, so that a plan can still show what its change breaks.
func (c *compiler) refuseWrite(x *Pipeline, table string, cause error) {
	at := x.sinkOf(table)
	c.addDiagnostic(x, at.Pos, at.Width, "cannot %v", cause).WithHint("%s", errs.HintOf(cause))
}

// checkContracts reports the columns that the contract of a source requires, but that the writer of its table does not write. The
// compiler does not look at the table of such a source.
func (c *compiler) checkContracts(x *Pipeline) {
	p := x.Plan()
	for i := range p.Blocks {
		b := &p.Blocks[i]
		info, isWritten := c.written[b.ManagedTable()]
		if b.Kind != plan.KindSource || !isWritten || b.TableColumns != nil || b.TableVersion != 0 {
			continue
		}
		for _, f := range p.Schemas[b.Out].Fields {
			isPresent := slices.ContainsFunc(info.Schema.Fields, func(have plan.Field) bool { return plan.NormalizeName(have.Name) == plan.NormalizeName(f.Name) })
			if !isPresent && !f.Optional && f.Default == nil {
				c.Report(x, b.Pos, len("@source"), "contract %s requires column %q, which %s does not write to table %s", b.Contract, f.Name, c.writers[b.ManagedTable()].Name, b.ManagedTable()).
					WithHint("remove the column from the contract, or write it")
			}
		}
	}
}
