package compile

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql"
)

// inferSchema infers the columns of a source without a contract from its current data. From then on the columns act
// as a contract: the plan stores them, and every later file must conform to them.
func (s *scenario) inferSchema(b *graph.Block) *graph.Schema {
	pos, width := b.Pos, b.Width()
	fail := func(reason, hint string, args ...any) *graph.Schema {
		s.Diags.Add(lang.CodeContract, pos, width, "source %q has no @contract, and %s", b.Name, reason).WithHint(hint, args...)
		return nil
	}
	switch {
	case b.Format == plan.BlobFormat:
		return s.blobSchema(b)
	case b.URI == plan.AnnotationsURI:
		return s.annotationsSchema(b)
	}
	s.applyReadAlternatives(b)
	if b.URI == "-" && b.IsStreaming() {
		return fail("its columns cannot be inferred from standard input with follow=true", "add a contract; `runink contract infer FILE` generates one from a sample file")
	}
	if b.URI == "-" {
		t, err := s.sampleStdin(b, b.Format)
		if err != nil {
			return fail("standard input cannot be sampled: "+err.Error(), "%s", cmp.Or(errs.HintOf(err), "provide rows on standard input, or add a contract"))
		}
		return s.schemaFromSample(b, t, nil, "", fail)
	}
	if b.Format == "" || plan.Scheme(b.URI) != "" && b.Connector == nil {
		return nil // already reported
	}
	if b.ManagedTable() != "" {
		return s.managedTableSchema(b, fail)
	}
	if b.Connector != nil {
		if strings.Contains(b.URI, "${") {
			return fail("it cannot be sampled because its URI contains a parameter", "add a contract; `runink contract infer FILE` generates one from a sample file")
		}
		sample, err := s.sampleSource(b)
		if err != nil {
			s.unavailable = true
			return fail("it cannot be sampled: "+err.Error(), "%s", cmp.Or(errs.HintOf(err), "add a contract"))
		}
		defer sample.Remove()
		if sample.Listing != nil {
			b.Listing = sample.Listing
			t, err := infer.Listed(b.Listing, b.Format, b.FileOptions())
			return s.schemaFromSample(b, t, err, "", fail)
		}
		b.GuessedColumns = slices.DeleteFunc(sample.GuessedColumns, func(name string) bool { return b.FileOptions().Types[name] != "" })
		if sample.Empty {
			t := &infer.Table{Fields: sample.Columns, ReadOptions: b.FileOptions(), SampledAll: true}
			err := t.Complete(nil, nil, b.FileOptions())
			return s.schemaFromConnector(b, &sample, t, err, fail)
		}
		if s.hasQuery && s.Stream == nil {
			if b.Sample, err = sample.Keep(); err != nil {
				return fail("it cannot be sampled: "+err.Error(), "add a contract")
			}
		}
		t, err := infer.FilesWithKnownColumns(sample.Files(), sample.Truncated, b.Format, b.FileOptions(), sample.Columns)
		if err == nil {
			b.EstimatedRows = extrapolateRows(t, &sample)
			t.SampledAll = t.SampledAll && !sample.HasUnsampledFiles
			err = t.Complete(sample.Names, sample.Columns, withDefaultPartitions(b, t, sample.Names))
		}
		return s.schemaFromConnector(b, &sample, t, err, fail)
	}
	path, ok := s.sourcePath(b)
	if !ok {
		return fail("it cannot be sampled because its file name contains a parameter", "add a contract; `runink contract infer FILE` generates one from a sample file")
	}
	paths, err := s.sourceFiles(b, path)
	if err == nil && len(paths) == 0 {
		return fail("there is no file yet to infer its columns from", "add a first file, or add a contract; `runink contract infer FILE` generates one from a sample file")
	}
	if errs.KindOf(err) == errs.NotFound && !files.IsDir(path) {
		paths = []string{path}
	} else if err != nil {
		return fail(err.Error(), "%s", errs.HintOf(err))
	}
	if info, err := os.Stat(paths[0]); err == nil && !info.Mode().IsRegular() {
		return fail("its columns cannot be inferred from a pipe", "add a contract; `runink contract infer FILE` generates one from a sample file")
	} else if os.IsNotExist(err) && b.Query != nil {
		s.Diags.Add(lang.CodeContract, pos, width, "file %q not found", strings.TrimPrefix(b.URI, "file://")).WithHint("check the path, which resolves to %s", path)
		return nil
	} else if err != nil {
		return fail("there is no file to infer its columns from", `add @contract("contracts.T"), where T is a struct in ./contracts, or put a sample file at %s`, b.URI)
	}
	names := make([]string, len(paths))
	for i, f := range paths {
		names[i] = files.PartitionName(s.dir, f)
	}
	t, err := infer.Files(paths, b.Format, b.FileOptions(), format.SchemaOnly)
	if err == nil {
		err = t.Complete(names, nil, withDefaultPartitions(b, t, names))
	}
	return s.schemaFromSample(b, t, err, filepath.Base(paths[0]), fail)
}

func setSampledShape(b *graph.Block, column, shape string) {
	mapsx.Set(&b.SampledShapes, column, shape)
}

// withDefaultPartitions returns a source's options, with the default of hive_partitioning= if it has none. A table of a
// query has all its partition columns, as in other SQL engines. A @source has those that it would otherwise lose.
func withDefaultPartitions(b *graph.Block, t *infer.Table, paths []string) plan.ReadOptions {
	options := b.FileOptions()
	switch {
	case b.AST.Head.Arg("hive_partitioning") != nil:
	case b.Query != nil || b.Defined != "":
		options.Partitions = true
	default:
		options = t.WithFoundPartitions(options, b.URI, paths)
	}
	return options
}

// extrapolateRows estimates the size of a connector's source from that of its sampled files. It returns 0 if those are
// incomplete.
func extrapolateRows(t *infer.Table, sample *connect.Sample) float64 {
	if !t.SampledAll {
		return 0
	}
	return float64(t.Sampled) * float64(len(sample.Names)) / float64(len(sample.Files()))
}

// schemaFromSample builds the schema of a source from the sampled table t. If sampling failed with err, it reports
// that error instead.
func (s *scenario) schemaFromSample(b *graph.Block, t *infer.Table, err error, file string, fail func(reason, hint string, args ...any) *graph.Schema) *graph.Schema {
	pos, width := b.Pos, b.Width()
	if err != nil {
		return fail("its file cannot be read: "+err.Error(), "%s", cmp.Or(errs.HintOf(err), "inspect the file with runink show"))
	}
	if t.EncodingGuessed {
		return fail("its file is not valid UTF-8", "if it was saved by a Windows program, add encoding=%q to @source", t.ReadOptions.Encoding)
	}
	s.applyAlternatives(b, t)
	if b.Format == "parquet" { // As in other SQL engines, a column's type does not depend on its values.
		t.ReadBinaryAsBytes(b.FileOptions().Types)
	}
	if s.hasQuery {
		t.AddQueryWarnings()
	}
	t.AdoptShapes(b.IsStreaming())
	t.AdoptNanosecondInfinities()
	b.FallbackColumns = t.FallbackColumns()
	for _, n := range t.Notes {
		if n.Topic == format.GuessedHeader {
			return fail("its header is uncertain: "+n.Cause(), "%s", n.Remedy)
		}
		if n.Topic == format.Unreadable {
			b.UnreadableColumns = append(b.UnreadableColumns, n.Column)
		}
		if n.Warning {
			s.Diags.Add(lang.CodeContract, pos, width, "source %q: %s", b.Name, n.Text).Warn()
			b.SourceWarnings = append(b.SourceWarnings, n.Text)
		}
	}
	if t.SampledAll {
		b.EstimatedRows = float64(max(t.Sampled, 1))
	}
	t.SkipPadding()
	t.SampledAll = t.SampledAll && !b.IsStreaming() // A followed source receives more rows after it was sampled.
	if (s.nulls == plan.NullsSQL || s.hasQuery) && !s.sampledNulls && t.AllowNulls() {
		s.unsampledNulls = true
	}
	if s.query != nil && s.query.isDefinition {
		t.AllowLaterNulls(true)
	}
	if s.hasQuery && s.query == nil && !s.sampledNulls && t.AllowLaterNulls(b.IsStreaming()) {
		s.unsampledNulls = true
	}
	if s.hasQuery && !s.sampledNulls && t.KeepNullRows() {
		s.unsampledNulls = true
	}
	b.NumericTextColumns, b.SampledShapes = t.NumericTextColumns(), t.SampledShapes()
	b.Guesses = guessesOf(t, b.SampledShapes)
	for name, values := range t.Categories {
		if s.hasQuery {
			setSampledShape(b, name, sql.CategoricalShape(values))
		}
	}
	sc := &graph.Schema{}
	sc.Name, sc.Contract, sc.Fields = b.Name, true, t.Fields
	if b.Format == "csv" && slices.ContainsFunc(t.Fields, isNumber) {
		t.ReadOptions.Inferred = true
	}
	if r := t.ReadOptions; r.HasOptions() {
		b.ReadOptions = &r
	}
	sc.Pos = plan.Pos{File: file}
	return s.registerSchema(sc)
}

// guessesOf returns graph.Block.Guesses for a sampled source.
func guessesOf(t *infer.Table, sampledShapes map[string]string) map[string]logical.Guess {
	guesses := map[string]logical.Guess{}
	for _, f := range t.Fields {
		if !t.IsInferred(f.Name) {
			continue
		}
		typ := sql.FieldType(&f, func(field string) string { return sampledShapes[field] })
		if typ.Contains(types.JSONKind) {
			guesses[f.Name] |= logical.GuessedJSON
		}
		if typ.IsNested() {
			guesses[f.Name] |= logical.GuessedParts
		}
	}
	return guesses
}

func isNumber(f plan.Field) bool { return f.Type == "int64" || f.Type == "float64" }

// sourcePath returns the local path of a source, which may contain wildcards. It returns false if the source is not
// a local file or the path is not known until run time.
func (s *scenario) sourcePath(b *graph.Block) (string, bool) {
	file, ok := strings.CutPrefix(b.URI, "file://")
	if !ok || strings.Contains(file, "${") {
		return "", false
	}
	if !filepath.IsAbs(file) {
		file = filepath.Join(s.dir, file)
	}
	return file, true
}

// learnXMLShapes makes an XML source with a contract learn the structure of its JSON and list columns from each
// document.
func learnXMLShapes(b *graph.Block) {
	nested := slices.ContainsFunc(b.OutSchema.Fields, func(f plan.Field) bool { return f.Type == "json" || strings.HasPrefix(f.Type, "[]") })
	if opts := b.FileOptions(); nested && opts.SourceFormat == "xml" && opts.XML == nil {
		b.ReadOptions.XML = &plan.XMLShapes{Infer: true}
	}
}
