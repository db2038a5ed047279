package local

import (
	"context"
	"errors"
	"maps"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/tabledir"
)

// tableSink writes a managed table. The lock of its directory must be held from Prepare until Commit has returned.
type tableSink struct {
	files.FileSink
	dir     tabledir.Dir
	name    string
	appends bool
	schema  table.Schema
	// layout and partition are set if the sink overwrites a partition.
	layout    *table.Layout
	partition string
	// rewrites is the result of table.Rewrites, and first is the version that the table had when the run began.
	rewrites bool
	first    int
	rows     int64

	current, next tabledir.Table // set by Prepare; current is zero if the table is new
}

// newTableSink fails if the table, as it is now, would refuse the rows.
func newTableSink(p *plan.Plan, b *plan.Block, params map[string]string, dir tabledir.Dir) (*tableSink, error) {
	s := &tableSink{dir: dir, name: b.ManagedTable(), appends: b.Appends, schema: table.SchemaOf(p, b, p.MaskedColumns(b, false))}
	if s.layout = table.LayoutOf(p, b); s.layout != nil {
		s.partition = params[plan.ParamPartition]
	}
	s.FileSink = files.FileSink{Path: dir.Incoming(s.name), Mode: files.ModeOf(p, b)}
	unlock, err := dir.Lock() // During an append, the version is ahead of the files that the run would read.
	if err != nil {
		return nil, err
	}
	err = errs.Join(s.planVersion(), s.RemoveAbandoned())
	s.rewrites, s.first = table.Rewrites(p, b), s.current.Version
	return s, errs.Join(err, unlock())
}

func (s *tableSink) planVersion() (err error) {
	if s.current, err = s.dir.Read(s.name); err != nil && !errors.Is(err, errs.NotFound) {
		return err
	}
	if err := s.current.Definition.CheckStored("write table "+s.name, s.name); err != nil {
		return err
	}
	if s.rewrites && s.first != s.current.Version {
		return table.Overtaken(s.name, s.first, s.current.Version)
	}
	if err := s.current.Layout.CheckWriter(s.name, s.layout); err != nil && s.current.Version > 0 {
		return err
	}
	s.next = tabledir.Table{Version: s.current.Version + 1, Rows: s.rows, Files: 1, Schema: s.schema, Layout: s.layout}
	if s.layout != nil {
		s.next.Partitions = map[string]int64{}
		maps.Copy(s.next.Partitions, s.current.Partitions)
		s.next.Partitions[s.partition] = s.rows
	}
	if !s.keepsRows() {
		return nil
	}
	replacedRows, replacesFile := s.current.Partitions[s.partition]
	s.next.Rows += s.current.Rows - replacedRows
	if s.next.Files = s.current.Files; !replacesFile {
		s.next.Files++
	}
	extend := s.current.Schema.Append
	if s.layout != nil {
		extend = s.current.Schema.Overwrite
	}
	s.next.Schema, err = extend(s.name, s.schema)
	return err
}

func (s *tableSink) keepsRows() bool { return (s.appends || s.layout != nil) && s.current.Version > 0 }

// Prepare implements files.Sink.
func (s *tableSink) Prepare(ctx context.Context) (files.Token, error) {
	if err := s.planVersion(); err != nil {
		return "", err
	}
	return s.FileSink.Prepare(ctx)
}

// Commit implements files.Sink.
func (s *tableSink) Commit(ctx context.Context, t files.Token) error {
	if s.appends && s.keepsRows() && s.rows == 0 {
		return s.Abort(ctx)
	}
	if err := s.FileSink.Commit(ctx, t); err != nil {
		return err
	}
	return s.dir.Commit(s.name, s.next, s.partition, s.keepsRows())
}

// tablePath returns the files that a source reads from its managed table, or the file that a sink writes.
func tablePath(b *plan.Block, dir tabledir.Dir) (string, error) {
	name := b.ManagedTable()
	switch {
	case b.Kind == plan.KindSink:
		return dir.Incoming(name), nil
	case name == plan.AnnotationsTable:
		return "", errs.E(errs.Unimplemented, "", "only a cluster has table %s", name).WithHint("run the pipeline or query with --herd, for example on `runink dev`")
	case b.TableVersion != 0:
		return "", errs.E(errs.Unimplemented, "", "a local table keeps only its latest version").WithHint("remove version=, or run the pipeline in a cluster")
	}
	return dir.Files(name), dir.Check(name)
}

// absentTable is the path of a source whose table is not written yet; see plan.Plan.MayLackTable.
const absentTable = ""

// noRows is the files.Source of such a table.
type noRows struct{}

func (noRows) Splits(context.Context) ([]files.Split, error) { return nil, nil }

func (noRows) Open(context.Context, files.Split, int64) (files.Reader, error) {
	return nil, errs.E(errs.Internal, "open source", "the table has no files")
}

// lockTables takes the lock that the run's tableSinks need, if it has any.
func (l *localRun) lockTables() (unlock func() error, err error) {
	if len(l.plan.ManagedTables(plan.KindSink)) == 0 {
		return func() error { return nil }, nil
	}
	return tabledir.In(l.dir).Lock()
}
