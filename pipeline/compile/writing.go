package compile

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/xlsx"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/sql"
)

// plannedSuffixes lists the file extensions of formats that are not implemented yet.
var plannedSuffixes = []string{".lines"}

// parseWriteOptions determines how a sink's file is written. The format comes from format= if present, and otherwise
// from the file extension. An additional extension selects compression.
func (s *scenario) parseWriteOptions(b *graph.Block, v lang.Value, file string, uriError func(string, ...any) *lang.Diagnostic) {
	f, compression := formats.OfSink(file)
	r := plan.ReadOptions{Compression: compression}
	suffix := strings.ToLower(path.Ext(file))
	switch a := b.AST.Head.Arg("format"); {
	case a != nil:
		if f = formats.Find(a.Value.Text); f == nil {
			s.reportUnknownFormat(a)
			return
		}
		if len(f.Suffixes) == 0 {
			s.Diags.AddAt(lang.CodeValue, a.Value, "format %s is supported only for sources", f.Name).WithHint("sinks support %s", strings.Join(formats.Suffixes(), ", "))
			return
		}
	case f != nil:
	case slices.Contains(plannedSuffixes, suffix):
		s.notImplemented(v.At(strings.LastIndex(strings.ToLower(v.Text), suffix)), len(suffix), "format %s", suffix[1:])
		return
	default:
		uriError("unknown format %q", path.Ext(file)).
			WithHint("use one of the file extensions %s, optionally followed by .gz or .zst", strings.Join(formats.Suffixes(), ", "))
		return
	}
	b.Format = f.Name
	if f.Delimiter != "" {
		b.Format, r.Delimiter = f.Base, f.Delimiter
	}
	if a := b.AST.Head.Arg("delimiter"); a != nil {
		r.Delimiter = s.parseDelimiter(b, a)
	}
	if r.Delimiter == "," {
		r.Delimiter = ""
	}
	if r.Compression != "" && (f.Columns != nil || f == &xlsx.Def) {
		uriError("%s files are already compressed internally", f.Name).WithHint("end the file name with %s", f.Suffixes[0])
		return
	}
	if a := b.AST.Head.Arg("hive_partitioning"); a != nil {
		r.Partitions = s.parseBoolArg(a, "write hive_partitioning=true to omit the columns in directory names such as day={day} from the files")
	}
	if a := b.AST.Head.Arg("sheet"); a != nil && f == &xlsx.Def {
		r.Sheet = a.Value.Text
		if !xlsx.IsSheetName(r.Sheet) {
			s.Diags.AddAt(lang.CodeValue, a.Value, "invalid sheet name %q", r.Sheet).WithHint(`write 1 to 31 characters, without [ ] : * ? / and \`)
		}
	} else if a != nil && b.Connector == nil {
		s.Diags.AddAtKey(lang.CodeKey, a, "sheet= applies only to workbooks, but %q has format %s", b.URI, b.Format).WithHint("remove it")
	}
	if a := b.AST.Head.Arg("spreadsheet"); a != nil && b.Format == "csv" {
		r.EscapesFormulas = s.parseBoolArg(a, "write spreadsheet=true to keep a spreadsheet from evaluating cells as formulas")
	} else if a != nil {
		s.Diags.AddAtKey(lang.CodeKey, a, "spreadsheet= applies only to CSV files, but %q has format %s", b.URI, b.Format).WithHint("remove it")
	}
	if r.HasOptions() || r.Sheet != "" {
		b.ReadOptions = &r
	}
}

// setSinkTypes tells a sink what it needs to keep the types of its columns.
func (s *scenario) setSinkTypes(b *graph.Block) {
	format := formats.Find(b.Format)
	if format == nil {
		return
	}
	options := b.FileOptions()
	writesFiles := b.Connector == nil || b.WritesFiles
	for _, f := range b.InSchema.Fields {
		if format.Columns == nil {
			options.FullIntervals = options.FullIntervals || writesFiles && f.HasIntervals()
			continue
		}
		logical := f.WithoutLayout()
		differs := logical.Shape().String() != f.Shape().String() || columns.IsHeldAsText(&f) && b.Format != "parquet"
		options.LogicalTypes = options.LogicalTypes || writesFiles && differs
		if shape, ok := plan.ParseShape(shapeToRecord(b, f)); ok && (writesFiles || shape.Type == "string" || b.SampledShapes[f.Name] != "") {
			mapsx.Set(&options.Types, f.Name, shape.String())
		}
	}
	if options.HasOptions() {
		b.ReadOptions = &options
	}
}

// shapeToRecord returns the shape of a sink's column if the data would not show it.
func shapeToRecord(sink *graph.Block, f plan.Field) string {
	if sink.OmitsPartitionColumns() && slices.Contains(sink.PartitionColumns(), f.Name) && (f.IsEnum() || f.HasIntervals()) {
		return f.Shape().String()
	}
	shape := cmp.Or(sink.SampledShapes[f.Name], sink.InputShape(f.Name))
	if !strings.HasPrefix(shape, sql.NativePrefix) || len(sink.Inputs) > 1 {
		return shape
	}
	return ""
}

// parseBoolArg parses an argument that must be true or false.
func (s *scenario) parseBoolArg(a *lang.Arg, hint string) bool {
	value, err := strconv.ParseBool(a.Value.Text)
	if err != nil {
		s.Diags.AddAt(lang.CodeValue, a.Value, "%s= must be true or false, not %q", a.Key, a.Value.Text).WithHint("%s", hint)
	}
	return value
}

// checkPartitionDirs warns about NAME={column} directories that other tools would misread.
func (s *scenario) checkPartitionDirs(b *graph.Block) {
	for _, dir := range plan.Partitions(b.URI) {
		column := strings.Trim(dir.Value, "{}")
		switch {
		case !slices.Contains(b.Files, column):
		case strings.HasPrefix(dir.Name, "_") || strings.HasPrefix(dir.Name, "."):
			s.Diags.AddAt(lang.CodeURI, b, "pyarrow and pandas skip directories whose names start with %q, such as %s=", dir.Name[:1], dir.Name).Warn().
				WithHint("rename the directory")
		case dir.Name != column && b.InSchema.Field(dir.Name) != nil:
			s.Diags.AddAt(lang.CodeURI, b, "the %s= directories are named after the values of %q, so readers will lose column %[1]q in the files", dir.Name, column).Warn().
				WithHint("name the directory %s={%[1]s}, or rename the other column", column)
		}
	}
}

// checkPartitionColumns checks a sink's hive_partitioning= argument, and warns if it is missing where other tools
// need it.
func (s *scenario) checkPartitionColumns(b *graph.Block) {
	a, columns := b.AST.Head.Arg("hive_partitioning"), b.PartitionColumns()
	s.checkPartitionDirs(b)
	if a == nil {
		f := formats.Find(b.Format)
		if i := slices.IndexFunc(columns, func(c string) bool { return strings.Contains(b.URI, "/"+c+"={"+c+"}/") }); i >= 0 && f != nil && f.Columns != nil {
			s.Diags.AddAt(lang.CodeURI, b, "column %q is written to both the directory names and the files, which pandas and pyarrow cannot read", columns[i]).Warn().
				WithHint("add hive_partitioning=true to omit it from the files, or hive_partitioning=false to keep it")
		}
		return
	}
	if !b.OmitsPartitionColumns() {
		return
	}
	fileColumns := slices.DeleteFunc(b.InSchema.Names(), func(name string) bool { return slices.Contains(columns, name) })
	switch {
	case len(columns) == 0:
		s.Diags.AddAtKey(lang.CodeKey, a, "the URI of sink %q has no directory of the form NAME={column}", b.Name).
			WithHint("add one, as in file://out/year={year}/part.parquet, or remove hive_partitioning=")
	case len(fileColumns) == 0:
		s.Diags.AddAtKey(lang.CodeKey, a, "all columns of sink %q are used in directory names, so its files would have no columns", b.Name).
			WithHint("remove hive_partitioning=, or partition by fewer columns")
	}
}

// parseDelimiter parses the delimiter= argument of a source or sink. It returns "" if the value is invalid.
func (s *scenario) parseDelimiter(b *graph.Block, a *lang.Arg) string {
	if b.Format != "csv" {
		s.reportCSVOnly(b, a)
	}
	text, ok := Delimiter(a.Value.Text)
	if !ok {
		s.Diags.AddAt(lang.CodeValue, a.Value, "invalid value %s=%q for a %s", a.Key, a.Value.Text, b.Kind).
			WithHint("write one character, or comma, semicolon, tab, pipe or space")
		return ""
	}
	return text
}

func (s *scenario) reportCSVOnly(b *graph.Block, a *lang.Arg) {
	s.Diags.AddAtKey(lang.CodeKey, a, "%s= applies only to CSV files, but %q has format %s", a.Key, b.URI, b.Format).WithHint("remove it")
}

func (s *scenario) reportUnknownFormat(a *lang.Arg) {
	s.Diags.AddAt(lang.CodeValue, a.Value, "unknown format %q", a.Value.Text).WithHint("the formats are %s", strings.Join(formats.Names(), ", "))
}

// parseURIColumns parses the {column} placeholders that partition a sink's files.
func (s *scenario) parseURIColumns(b *graph.Block, location string, uriError func(string, ...any) *lang.Diagnostic) {
	if b.Files = bracedNames(withoutParams(location)); len(b.Files) == 0 {
		uriError("unclosed brace in the sink's URI").WithHint("write {column} to create one file per value of that column")
		return
	}
	takeFileNumber(b, withoutParams(location), uriError)
}

// bracedNames returns the names that appear in braces in uri.
func bracedNames(uri string) []string {
	var out []string
	for {
		_, rest, ok := strings.Cut(uri, "{")
		name, rest, closed := strings.Cut(rest, "}")
		if !ok || !closed {
			return out
		}
		out, uri = append(out, name), rest
	}
}

// checkURIColumns checks the columns that a sink's URI refers to.
func (s *scenario) checkURIColumns(b *graph.Block) {
	s.checkPartitionColumns(b)
	v := b.AST.Head.Positional(0).Value
	for _, name := range b.Files {
		i := slices.IndexFunc(b.InSchema.Fields, func(f plan.Field) bool { return f.Name == name })
		at := max(strings.Index(v.Text, "{"+name+"}"), 0)
		if i < 0 && "{"+name+"}" == plan.FileNumber {
			s.Diags.Add(lang.CodeURI, v.At(at), len(name)+2, "sink %q cannot write numbered files", b.Name).
				WithHint("%s needs a batch pipeline and an s3:// sink", plan.FileNumber)
			continue
		}
		if i < 0 {
			var inputColumns []string
			for _, f := range b.InSchema.Fields {
				inputColumns = append(inputColumns, f.Name)
			}
			s.Diags.Add(lang.CodeField, v.At(at), len(name)+2, "sink %q uses column %q in its URI, but its input has no such column", b.Name, name).
				WithHint("%s", cmp.Or(lang.DidYouMean(name, inputColumns), "the columns are "+strings.Join(inputColumns, ", ")))
			continue
		}
		if t := b.InSchema.Fields[i].Type; plan.IsFloat(t) || t == "json" || strings.HasPrefix(t, "[]") {
			s.Diags.Add(lang.CodeField, v.At(at), len(name)+2, "column %q has type %s, which cannot be used in file names", name, t).
				WithHint("use a text, integer, date or boolean column")
		}
	}
}
