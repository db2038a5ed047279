package infer

import (
	"cmp"
	"errors"
	"maps"
	"path/filepath"
	"reflect"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/plaintext"
	"github.com/runink/runink/pipeline/format/xmlrows"
	"github.com/runink/runink/pipeline/parallel"
)

// If a source has several text files, only laterSampleSize bytes are sampled from each file after the first, and at
// most maxFiles files are sampled. Files with a schema are all inspected.
const (
	laterSampleSize = 64 << 10
	maxFiles        = 100
	filesAtOnce     = 4096
)

type readResult struct {
	table   *Table
	err     error
	repeats bool // an equal table has been merged
}

// describesSame reports whether two tables differ at most in their numbers of rows.
func (t *Table) describesSame(o *Table) bool {
	sized := *t
	sized.Sampled = o.Sampled
	return reflect.DeepEqual(&sized, o)
}

// Files infers one table from all files of a source. The table has the union of the files' columns, matched by name.
// Each column has a type that can hold the values of all files. A column keeps its type if a later text file is text
// only because its values are ambiguous, such as 01/02/2024. The run fails if they do not fit that type.
func Files(files []string, formatName string, opts plan.ReadOptions, rows int) (*Table, error) {
	return Samples(files, nil, formatName, opts, rows)
}

// Samples is like Files, for copies of which those in truncated end before their originals do.
func Samples(files, truncated []string, formatName string, opts plan.ReadOptions, rows int) (*Table, error) {
	inputs, closeAll, err := inputsOf(files, truncated, &opts)
	if err != nil {
		return nil, errors.Join(err, closeAll())
	}
	fileOpts := opts
	if opts.HasMemberPattern() {
		fileOpts = plaintext.WithinArchive(opts)
	}
	t, err := mergeInputs(inputs, formatName, fileOpts, rows)
	if err == nil && t.shapes != nil && (len(inputs) > 1 || !reflect.DeepEqual(t.shapes, t.ReadOptions.XML)) {
		// The sample revealed XML shapes that were not known when its first rows were converted. Infer the table
		// again with all shapes.
		fileOpts.XML = t.shapes
		t, err = mergeInputs(inputs, formatName, fileOpts, rows)
	}
	if err == nil && opts.HasMemberPattern() {
		t.ReadOptions.Member, t.ReadOptions.Compression, t.ReadOptions.Unpack = opts.Member, opts.Compression, true
	}
	return t, errors.Join(err, closeAll())
}

func mergeInputs(inputs []input, formatName string, opts plan.ReadOptions, rows int) (*Table, error) {
	t, err := inputs[0].read(formatName, opts, rows, SampleSize)
	var emptyTables []*Table
	var (
		ahead  []readResult // for the next inputs
		merged *Table       // the file that was merged last
	)
	for i, in := range inputs[1:] {
		name := in.name
		if err != nil && !errors.Is(err, format.ErrEmpty) {
			return nil, err
		}
		if t != nil && !t.hasSchema && i+1 >= maxFiles {
			t.SampledAll = false
			break
		}
		size, previewRows := laterSampleSize, min(rows, 1)
		if err != nil || t.Sampled == 0 {
			size, previewRows = SampleSize, rows
		} else if t.hasSchema {
			previewRows = min(rows, 0) // request no rows, because a connector's sample file may contain the schema but not the rows
		}
		fileOpts := opts
		if size == laterSampleSize {
			fileOpts.SourceFormat, fileOpts.Element = t.ReadOptions.SourceFormat, t.ReadOptions.Element
		}
		if len(ahead) == 0 {
			count := 1
			if size == laterSampleSize && t.hasSchema && in.member == nil && merged != nil { // All other files are read, and in this way.
				count = min(filesAtOnce, len(inputs)-1-i)
			}
			ahead = parallel.Map(inputs[1+i:1+i+count], func(in input) (r readResult) {
				r.table, r.err = in.read(formatName, fileOpts, previewRows, size)
				r.repeats = count > 1 && r.err == nil && r.table.describesSame(merged)
				return r
			})
		}
		incoming, readErr, repeats := ahead[0].table, ahead[0].err, ahead[0].repeats
		ahead = ahead[1:]
		switch {
		case readErr != nil || incoming.EncodingGuessed || size == laterSampleSize && incoming.Format != t.Format: // leave this file out of the sample; the run will report any problem with it
			if t != nil && !errors.Is(readErr, format.ErrEmpty) {
				t.SampledAll = false
			}
		case err != nil || t.Sampled == 0:
			if t != nil {
				emptyTables = append(emptyTables, t)
			}
			t, err = incoming, nil
			t.rowsFile = in.file
		case incoming.Sampled > 0 && repeats:
			t.Sampled += incoming.Sampled
		case incoming.Sampled > 0:
			merged = incoming
			t.addColumnsFrom(incoming)
			if opts.Decimal == "" && opts.Thousands == "" && t.separators != nil {
				t.mergeNumberStyles(incoming, filepath.Base(name))
			}
			t.mergeUntidy(incoming)
			t.mergeTypes(incoming, filepath.Base(name))
			t.Sampled, t.SampledAll = t.Sampled+incoming.Sampled, t.SampledAll && incoming.SampledAll
		default:
			emptyTables = append(emptyTables, incoming)
		}
	}
	if t != nil && len(inputs) > 1 {
		t.header = nil
	}
	for _, incoming := range emptyTables {
		t.markAbsentNullable(incoming)
	}
	return t, err
}

// canMergeByName reports whether the columns of o can be merged into t by name. That is not possible for CSV files
// without a header. It is also not possible if a CSV file shares no column name with t. Such a file does not belong
// to this source, and fails the run.
func (t *Table) canMergeByName(o *Table) bool {
	if t.base != csv.Def.Name {
		return true
	}
	return !t.ReadOptions.NoHeader && !o.ReadOptions.NoHeader && slices.ContainsFunc(o.Fields, func(g plan.Field) bool { return t.findField(g.Name) != nil })
}

// addColumnsFrom adds the columns that are in o but not in t. They have no type until mergeTypes assigns one.
func (t *Table) addColumnsFrom(o *Table) {
	if !t.canMergeByName(o) {
		return
	}
	for _, g := range o.Fields {
		if t.findField(g.Name) != nil {
			continue
		}
		t.Fields = append(t.Fields, plan.Field{Name: g.Name, Type: "string", Nullable: true})
		t.valueless[g.Name] = true
		if t.markers != nil {
			t.markers[g.Name] = map[string]bool{}
		}
		for i := range t.Rows {
			t.Rows[i] = append(t.Rows[i], nil)
		}
	}
}

// markAbsentNullable marks the columns of t that o lacks as nullable. It also records whether o has all-null rows.
func (t *Table) markAbsentNullable(o *Table) {
	t.hasNullRows = t.hasNullRows || o.hasNullRows
	byName := t.canMergeByName(o)
	for i := range t.Fields {
		if f := &t.Fields[i]; byName && o.findField(f.Name) == nil {
			f.Nullable = true
		}
	}
}

// mergeNumberStyles finds a number style that works for both t and o. A source has only one style, so a column
// becomes text if 1.5 would have different meanings in the two files.
func (t *Table) mergeNumberStyles(o *Table, name string) {
	var current, incoming separators // the merges below cannot conflict, because each separator has a single meaning within one file
	for _, s := range t.separators {
		current, _ = current.merge(s)
	}
	for _, s := range o.separators {
		incoming, _ = incoming.merge(s)
	}
	_, compatible := current.merge(incoming)
	if compatible && current.decimal == "" && incoming.decimal != "" {
		t.ReadOptions.Decimal = o.ReadOptions.Decimal
	}
	if compatible && current.thousands == "" && incoming != (separators{}) {
		t.ReadOptions.Thousands = o.ReadOptions.Thousands
	}
	for i := range t.Fields {
		f, g := &t.Fields[i], o.findField(t.Fields[i].Name)
		switch {
		case g == nil || o.separators[g.Name] == separators{}:
		case compatible:
			t.separators[f.Name], _ = t.separators[f.Name].merge(o.separators[g.Name])
		case isNumber(f) || t.valueless[f.Name]:
			t.warnReadAsText(f.Name, "column %q is text because %s formats numbers differently from the earlier files, as in 1,5 and 1.5; read each kind of file with its own @source", f.Name, name)
			f.Type = "string"
			delete(t.separators, f.Name)
			delete(t.valueless, f.Name)
		}
	}
}

// findField returns the column with the given name. If there is no exact match, it tries the other spellings that a
// source accepts. It returns nil if no column matches.
func (t *Table) findField(name string) *plan.Field {
	if index := plan.FieldIndex(t.Fields, name); index >= 0 {
		return &t.Fields[index]
	}
	for _, normalise := range []func(string) string{plan.FoldName, plan.NormalizeName} {
		if index := slices.IndexFunc(t.Fields, func(f plan.Field) bool { return normalise(f.Name) == normalise(name) }); index >= 0 {
			return &t.Fields[index]
		}
	}
	return nil
}

// union returns the sorted union of a and b, or nil if both are empty.
func union(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// mergeTypes widens the column types of t so that they can also hold the values of o.
func (t *Table) mergeTypes(o *Table, name string) {
	t.ReadOptions.Null = union(t.ReadOptions.Null, o.ReadOptions.Null)
	t.ReadOptions.InferredNullMarkers = union(t.ReadOptions.InferredNullMarkers, o.ReadOptions.InferredNullMarkers)
	t.ReadOptions.Bytes, t.ReadOptions.Nested = union(t.ReadOptions.Bytes, o.ReadOptions.Bytes), t.ReadOptions.Nested || o.ReadOptions.Nested
	t.ReadOptions.Unpack, t.listsWithNulls = t.ReadOptions.Unpack || o.ReadOptions.Unpack, union(t.listsWithNulls, o.listsWithNulls)
	t.hasBareNaN = t.hasBareNaN || o.hasBareNaN
	t.shapes = xmlrows.MergeShapes(t.shapes, o.shapes)
	t.markAbsentNullable(o)
	t.mergeCategories(o)
	t.mergeFileShapes(o)
	for i := range t.Fields {
		f, g := &t.Fields[i], o.findField(t.Fields[i].Name)
		if g == nil {
			continue
		}
		f.Nullable = f.Nullable || g.Nullable
		if current := t.markers[f.Name]; current != nil {
			maps.Copy(current, o.markers[g.Name])
		}
		if current, incoming := t.notations[f.Name], o.notations[g.Name]; current != nil && incoming != nil {
			current.merge(incoming)
		} else if t.notations != nil && incoming != nil {
			t.notations[f.Name] = incoming
		}
		hasLongIntegers := t.longIntegers[f.Name] || o.longIntegers[g.Name]
		if t.longIntegers != nil {
			t.longIntegers[f.Name] = hasLongIntegers
		}
		if slices.Contains(t.ReadOptions.Bytes, f.Name) {
			f.ReadAsBytes()
			g.ReadAsBytes()
		}
		number := plan.CommonNumber(f, g)
		switch oldType := typeName(f); {
		case o.valueless[g.Name]:
		case t.valueless[f.Name]:
			f.Type, f.Layout, f.Stored = g.Type, g.Layout, g.Stored
			delete(t.valueless, f.Name)
		case oldType == typeName(g):
			f.Stored = f.MergeStored(g)
		case number.Type != "" && !(hasLongIntegers && number.Type == "float64"):
			f.Type, f.Stored = number.Type, number.Stored
		case isNested(f) && isNested(g):
			f.Type, f.Stored = "json", f.Shape().StoredAs("json")
			f.Stored = f.MergeStored(g)
		case t.hasSchema && f.Type == "time" && g.Type == "time": // one file has dates and the other has timestamps
			f.Layout, f.Stored = "", cmp.Or(f.Stored, g.Stored)
		case !t.hasSchema && t.base != csv.Def.Name && (!isTextInJSON(f) || !isTextInJSON(g)) && !mayBeUntidy(t, f) && !mayBeUntidy(o, g):
			f.Type, f.Layout, f.Stored = "json", "", ""
		case !t.hasSchema && (f.Type == "string" || g.Type == "string" && !o.codes[g.Name] && !(o.hasWords[g.Name] && f.Type != "time")): // keep the current type
		default:
			if t.hasSchema || !o.codes[g.Name] {
				t.warnOnce(format.ReadAsText, f.Name, "column %q is text because it is %s in one file and %s in %s", f.Name, describeType(f), describeType(g), name)
			}
			f.Type, f.Layout, f.Stored = "string", "", ""
		}
	}
}

// mergeCategories makes the order of a column unknown if two files disagree on it.
func (t *Table) mergeCategories(o *Table) {
	for name, values := range o.Categories {
		if t.Categories == nil {
			t.Categories = map[string][]string{}
		}
		if current, ok := t.Categories[name]; ok && !slices.Equal(current, values) {
			values = nil
		}
		t.Categories[name] = values
	}
}

// mayBeUntidy reports whether a column is text although it has no words, so that it may fit the type in another file.
func mayBeUntidy(t *Table, f *plan.Field) bool { return f.Type == "string" && !t.hasWords[f.Name] }

// isTextInJSON reports whether a text column can read the JSON values of f.
func isTextInJSON(f *plan.Field) bool { return f.Type != "bool" && !isNested(f) }

func describeType(f *plan.Field) string {
	if f.Type == "duration" && f.Storage().IsClock() {
		return "a time of day"
	}
	return typeName(f)
}

func typeName(f *plan.Field) string { return strings.TrimSpace(f.Type + " " + f.Layout) }
func isNumber(f *plan.Field) bool   { return plan.IsInteger(f.Type) || plan.IsFloat(f.Type) }
func isNested(f *plan.Field) bool   { return f.Type == "json" || strings.HasPrefix(f.Type, "[]") }
