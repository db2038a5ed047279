package compile

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/data/table"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/parquet"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
)

// managedTableKeys returns the keys that a source or sink with a table:// URI accepts.
func managedTableKeys(kind plan.BlockKind) []string {
	if kind == plan.KindSource {
		return []string{"name", "on_error", "max_rejected", "version"}
	}
	return []string{"name", "from", "when", "on_error", "mask", "mode", "time"}
}

// parseTableName omits the pipeline's own herd, so that one table has one name.
func (s *scenario) parseTableName(text string) (string, error) {
	name, err := plan.ParseSourceTable(text)
	if herd, own := plan.SplitHerd(name, s.herd); herd == s.herd {
		return own, err
	}
	return name, err
}

// resolveManagedTable parses the URI and the keys of a block that reads or writes a managed table.
func (s *scenario) resolveManagedTable(b *graph.Block, location string, uriError func(string, ...any) *lang.Diagnostic) {
	name, err := s.parseTableName(location)
	switch herd, _ := plan.SplitHerd(name, ""); {
	case herd != "" && b.Kind != plan.KindSource:
		uriError("a pipeline can write only the tables of its own herd").WithHint("remove %q from the name", herd+".")
		return
	case b.Kind == plan.KindDLQ:
		uriError("rejected rows can only be written to files").WithHint(`use a file:// URI that ends in .jsonl, or a @sink with from="BLOCK.rejected"`)
		return
	case err != nil:
		uriError("%v", err).WithHint(plan.TableNameHint)
		return
	}
	b.URI, b.Format = plan.TableScheme+name, parquet.Def.Name
	if name == plan.AnnotationsTable {
		s.checkAnnotationsTable(b)
	}
	for _, a := range b.AST.Head.Args {
		switch keys := managedTableKeys(b.Kind); {
		case a.Key == "":
		case !slices.Contains(keys, a.Key):
			s.Diags.AddAtKey(lang.CodeKey, &a, "the %s of a table has no key %q", b.Kind, a.Key).
				WithHint("%s", cmp.Or(lang.DidYouMean(a.Key, keys), "the valid keys are "+lang.JoinNames(keys)))
			b.BadOptions = true
		case a.Key == "version":
			if b.TableVersion, err = strconv.Atoi(a.Value.Text); err != nil || b.TableVersion < 1 {
				s.badValue(a.Value, "invalid version %q", a.Value.Text).WithHint("write a number from `runink table history %s`", name)
				b.BadOptions = true
			}
		case a.Key == "mode":
			if b.Appends = a.Value.Text == "append"; !b.Appends && a.Value.Text != "replace" && a.Value.Text != modeOverwrite {
				s.badValue(a.Value, "mode must be replace, append or overwrite, not %q", a.Value.Text).WithHint("for upserts, use an Iceberg table or a database")
			}
		}
	}
}

// checkManagedTables reports a table in a streaming pipeline, two sinks for one table, and a pipeline that would start itself.
func (s *scenario) checkManagedTables() {
	s.checkAnnotationsTrigger()
	writers := map[string]*graph.Block{}
	for _, b := range s.Blocks {
		name := b.ManagedTable()
		if name != "" && s.Stream != nil {
			s.Diags.AddAt(lang.CodeURI, b, "a streaming pipeline cannot use table://").WithHint("use an Iceberg table or a database")
		}
		if b.Kind != plan.KindSink || name == "" {
			continue
		}
		if first := writers[name]; first != nil {
			s.Diags.AddAt(lang.CodeURI, b, "sink %q writes the same table as sink %q", b.Name, first.Name).
				Note("the first one is at %s", first.Pos).WithHint("give one sink both streams with from=[a, b]")
		}
		if s.schedule != nil && slices.Contains(s.schedule.On, name) {
			s.Diags.AddAt(lang.CodeURI, b, "each run would start another one, because table %s is also in on=", name).WithHint("remove it from @schedule")
		}
		writers[name] = b
	}
}

// managedTableSchema returns the columns of a source without a contract.
func (s *scenario) managedTableSchema(b *graph.Block, fail func(reason, hint string, args ...any) *graph.Schema) *graph.Schema {
	info, err := s.managedTables.find(s.herd, b.ManagedTable(), b.TableVersion)
	if s.reportFailedWriter(err, b.ManagedTable(), b.Pos, b.Width()) {
		return nil
	}
	if err != nil {
		s.unavailable = true
		hint := cmp.Or(errs.HintOf(err), "try again")
		if b.Query != nil {
			s.Diags.AddAt(lang.CodeContract, b, "%v", err).WithHint("%s", hint)
			return nil
		}
		return fail(err.Error(), "%s, or add a contract", hint)
	}
	if d := info.Definition; d != nil {
		s.Diags.AddAt(lang.CodeURI, b, "%s %s has no stored versions that a source could read", d.Kind(), b.ManagedTable()).
			WithHint("read it without version=")
		return nil
	}
	b.TableColumns, b.PartitionColumn = info.Schema.Columns(), info.PartitionColumn
	t, err := readEmptyFile(info.Schema)
	if err == nil {
		t.Sampled = int(info.Rows)
	}
	sc := s.schemaFromSample(b, t, err, "", fail)
	if sc == nil {
		return nil
	}
	sc.Fields = table.Schema{Fields: sc.Fields}.WithMarks(info.Schema.Marks()).Fields
	return s.registerSchema(sc)
}

// readEmptyFile inspects a file that has a table's schema. The columns thereby get the types that the engine will
// find in the table's files, by the one rule for Parquet, and no data is downloaded.
func readEmptyFile(schema table.Schema) (*infer.Table, error) {
	var file bytes.Buffer
	if err := WriteEmptyFile(&file, schema); err != nil {
		return nil, err
	}
	t, err := infer.Columnar(&parquet.Def, bytes.NewReader(file.Bytes()), int64(file.Len()), plan.ReadOptions{}, format.SchemaOnly)
	if err != nil {
		return nil, err
	}
	t.AllowLaterNulls(true)
	return t, nil
}

// WriteEmptyFile writes a Parquet file that has a table's schema.
func WriteEmptyFile(file io.Writer, schema table.Schema) error {
	w, err := parquet.Def.Columns.ForSink(schema.Sink("").ReadOptions.TableOptions).Create(file, schema.Fields)
	if err != nil {
		return err
	}
	return w.Close()
}

// managedTableNamed returns the URI of the managed table that a name in a query refers to, or "".
func (x *expansion) managedTableNamed(text string, at int) (uri string, _ error) {
	name, err := x.s.parseTableName(text)
	if err != nil || x.s.Stream != nil {
		return "", nil
	}
	if name == plan.AnnotationsTable && x.Server() == nil { // The SQL endpoint does not have it.
		return plan.AnnotationsURI, nil
	}
	switch _, err := x.s.managedTables.find(x.s.herd, name, 0); {
	case errors.Is(err, errs.NotFound):
		return "", nil
	case x.s.reportFailedWriter(err, name, x.pos(at), len(text)):
		return "", errReported
	case err != nil:
		x.s.unavailable = true
		x.s.Diags.Add(lang.CodeSQL, x.pos(at), len(text), "cannot look up table %s: %v", name, err).WithHint("%s", cmp.Or(errs.HintOf(err), "try again"))
		return "", errReported
	}
	return plan.TableScheme + name, nil
}

// warnOfHiddenTable warns if a name in a query refers to a file or a stream although a managed table has that name.
// It does not if the pipeline uses that table itself, because the stream is then usually the table's own.
func (x *expansion) warnOfHiddenTable(text string, at int, what string) {
	name := strings.ToLower(text)
	isUsed := slices.ContainsFunc(x.s.Blocks, func(b *graph.Block) bool { return b.ManagedTable() == name })
	if !isUsed && x.s.Stream == nil && slices.Contains(x.s.managedTables.names(x.s.herd), name) {
		x.s.Diags.Add(lang.CodeSQL, x.pos(at), len(text), "%s hides table %s", what, name).Warn().WithHint("to read the table, write public.%s", name)
	}
}
