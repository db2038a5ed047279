package compile

import (
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/xlsx"
	"github.com/runink/runink/pipeline/lang"
)

// later are the suffixes of formats that are not built yet.
var later = []string{".lines"}

// writing finds out how a sink's file is written: by format=, else by its suffix. A suffix behind
// that compresses the file.
func (s *scenario) writing(b *block, v lang.Value, file string, bad func(string, ...any) *lang.Diagnostic) {
	f, compression := formats.OfSink(file)
	r := plan.Reading{Compression: compression}
	suffix := strings.ToLower(path.Ext(file))
	switch a := b.ast.Head.Arg("format"); {
	case a != nil:
		if f = formats.Find(a.Value.Text); f == nil {
			s.unknownFormat(a)
			return
		}
		if len(f.Suffixes) == 0 {
			s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "only a source has the format %s", f.Name).WithHint("a sink writes %s", strings.Join(formats.Suffixes(), ", "))
			return
		}
	case f != nil:
	case contains(later, suffix):
		s.notBuilt(v.At(strings.LastIndex(strings.ToLower(v.Text), suffix)), len(suffix), "format %s", suffix[1:])
		return
	default:
		bad("unknown format %q", path.Ext(file)).
			WithHint("the suffix says the format: %s, and .gz or .zst behind it", strings.Join(formats.Suffixes(), ", "))
		return
	}
	if b.Format = f.Name; f.Delimiter != "" {
		b.Format, r.Delimiter = f.Base, f.Delimiter
	}
	if a := b.ast.Head.Arg("delimiter"); a != nil {
		r.Delimiter = s.delimiter(b, a)
	}
	if r.Delimiter == "," {
		r.Delimiter = ""
	}
	if r.Compression != "" && (f.Columns != nil || f == &xlsx.Def) {
		bad("a %s file is compressed inside", f.Name).WithHint("end its name with %s", f.Suffixes[0])
		return
	}
	if a := b.ast.Head.Arg("hive_partitioning"); a != nil {
		r.Partitions = s.flag(a, "write hive_partitioning=true to leave the columns of folders such as day={day} out of the files")
	}
	if a := b.ast.Head.Arg("sheet"); a != nil && f == &xlsx.Def {
		if r.Sheet = a.Value.Text; !xlsx.IsSheetName(r.Sheet) {
			s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "%q cannot be the name of a sheet", r.Sheet).WithHint(`write 1 to 31 characters, without [ ] : * ? / and \`)
		}
	} else if a != nil && b.Outside == nil {
		s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "sheet= belongs to workbooks, and %q is of format %s", b.URI, b.Format).WithHint("remove it")
	}
	if r.Delimiter+r.Compression+r.Sheet != "" || r.Partitions {
		b.Reading = &r
	}
}

// flag reads an argument that is true or false.
func (s *scenario) flag(a *lang.Arg, hint string) bool {
	yes, err := strconv.ParseBool(a.Value.Text)
	if err != nil {
		s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "%s= is true or false, not %q", a.Key, a.Value.Text).WithHint("%s", hint)
	}
	return yes
}

// checkFolderNames warns of folders NAME={column} that other programs misread.
func (s *scenario) checkFolderNames(b *block) {
	for _, folder := range plan.Partitions(b.URI) {
		column := strings.Trim(folder.Value, "{}")
		switch {
		case !slices.Contains(b.Files, column):
		case strings.HasPrefix(folder.Name, "_") || strings.HasPrefix(folder.Name, "."):
			s.diags.Add(lang.CodeURI, b.Pos, b.ast.Head.Width(), "pyarrow and pandas skip folders whose name begins with %q, such as %s=", folder.Name[:1], folder.Name).Warn().
				WithHint("give the folder another name")
		case folder.Name != column && b.in.field(folder.Name) != nil:
			s.diags.Add(lang.CodeURI, b.Pos, b.ast.Head.Width(), "the folders %s= have the values of %q, so their readers lose the column %[1]q of the files", folder.Name, column).Warn().
				WithHint("name the folder %s={%[1]s}, or rename the other column", column)
		}
	}
}

// checkPartitionColumns checks hive_partitioning= of a sink, and warns where other programs need it.
func (s *scenario) checkPartitionColumns(b *block) {
	a, columns := b.ast.Head.Arg("hive_partitioning"), b.PartitionColumns()
	s.checkFolderNames(b)
	if a == nil {
		f := formats.Find(b.Format)
		if i := slices.IndexFunc(columns, func(c string) bool { return strings.Contains(b.URI, "/"+c+"={"+c+"}/") }); i >= 0 && f != nil && f.Columns != nil {
			s.diags.Add(lang.CodeURI, b.Pos, b.ast.Head.Width(), "column %q is written both to the folder names and to the files, which pandas and pyarrow refuse to read", columns[i]).Warn().
				WithHint("add hive_partitioning=true to leave it out of the files, or hive_partitioning=false to keep it")
		}
		return
	}
	if !b.OmitsPartitionColumns() {
		return
	}
	kept := slices.DeleteFunc(b.in.names(), func(name string) bool { return slices.Contains(columns, name) })
	switch {
	case len(columns) == 0:
		s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "the URI of sink %q has no folder of the form NAME={column}", b.Name).
			WithHint("write one, as in file://out/year={year}/part.parquet, or remove hive_partitioning=")
	case len(kept) == 0:
		s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "all columns of sink %q are in folder names, so its files would have none", b.Name).
			WithHint("remove hive_partitioning=, or partition by fewer columns")
	}
}

// delimiter reads delimiter= of a source or sink, "" if it is wrong.
func (s *scenario) delimiter(b *block, a *lang.Arg) string {
	if b.Format != "csv" {
		s.onlyCSV(b, a)
	}
	text, ok := Delimiter(a.Value.Text)
	if !ok {
		s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "%s=%q does not fit a %s", a.Key, a.Value.Text, b.Kind).
			WithHint("write one character, or comma, semicolon, tab, pipe or space")
		return ""
	}
	return text
}

func (s *scenario) onlyCSV(b *block, a *lang.Arg) {
	s.diags.Add(lang.CodeKey, a.KeyPos, len(a.Key), "%s= belongs to CSV files, and %q is of format %s", a.Key, b.URI, b.Format).WithHint("remove it")
}

func (s *scenario) unknownFormat(a *lang.Arg) {
	s.diags.Add(lang.CodeValue, a.Value.Pos, a.Value.Width(), "unknown format %q", a.Value.Text).WithHint("the formats are %s", strings.Join(formats.Names(), ", "))
}

// columnsOfURI reads the columns by whose values a sink writes files.
func (s *scenario) columnsOfURI(b *block, rest string, bad func(string, ...any) *lang.Diagnostic) {
	if b.Files = columnsIn(withoutParams(rest)); len(b.Files) == 0 {
		bad("a brace in the URI of a sink is not closed").WithHint("write {column} for a file for each value of a column")
	}
}

// columnsIn returns what stands in braces.
func columnsIn(uri string) []string {
	var out []string
	for {
		_, rest, ok := strings.Cut(uri, "{")
		name, rest, end := strings.Cut(rest, "}")
		if !ok || !end {
			return out
		}
		out, uri = append(out, name), rest
	}
}

// namesFiles checks the columns in a sink's URI.
func (s *scenario) namesFiles(b *block) {
	s.checkPartitionColumns(b)
	v := b.ast.Head.Positional(0).Value
	for _, name := range b.Files {
		i := slices.IndexFunc(b.in.Fields, func(f plan.Field) bool { return f.Name == name })
		at := max(strings.Index(v.Text, "{"+name+"}"), 0)
		if i < 0 {
			var have []string
			for _, f := range b.in.Fields {
				have = append(have, f.Name)
			}
			s.diags.Add(lang.CodeField, v.At(at), len(name)+2, "sink %q names its files by %q, and its rows have no such column", b.Name, name).
				WithHint("%s", orElse(lang.DidYouMean(name, have), "the columns are "+strings.Join(have, ", ")))
			continue
		}
		if t := b.in.Fields[i].Type; isFloat(t) || t == "json" || strings.HasPrefix(t, "[]") {
			s.diags.Add(lang.CodeField, v.At(at), len(name)+2, "column %q is a %s, which names no file", name, t).
				WithHint("name the files by text, whole numbers, dates or truth values")
		}
	}
}
