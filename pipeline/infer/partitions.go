package infer

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// AddPartitions adds the partition columns from the files' directory names (see plan.Partitions). Their types are
// inferred as if the values were in a CSV file. A column that is also in the files keeps its position.
func (t *Table) AddPartitions(paths []string, options plan.ReadOptions) {
	names, rows := partitionValues(paths, options.Null)
	if len(names) == 0 {
		return
	}
	cols := &columns{styles: candidateStyles(&plan.ReadOptions{Decimal: "."})}
	for col, name := range names {
		cols.indexOf(name)
		c := cols.list[col]
		for _, row := range rows {
			if col < len(row) && row[col] != nil {
				c.addText([]byte(*row[col]))
			} else {
				c.missing++
			}
		}
	}
	inferred := &Table{}
	inferred.assignTypes(cols)
	t.ReadOptions.Partitions = true
	t.ReadOptions.Null = union(t.ReadOptions.Null, inferred.ReadOptions.Null)
	t.ReadOptions.InferredNullMarkers = union(t.ReadOptions.InferredNullMarkers, inferred.ReadOptions.InferredNullMarkers)
	t.partitions = map[string]bool{}
	if t.notations == nil {
		t.notations = map[string]*notation{}
	}
	for col, f := range inferred.Fields {
		if inferred.valueless[f.Name] {
			f.Nullable = true
		} else if f.Type == "string" && inferred.markers[f.Name]["NULL"] {
			t.warn("column %q has the text NULL in a directory name; if that means a missing value, add null=[NULL] to @source", f.Name)
		}
		if f.Type == "string" && slices.ContainsFunc(rows, func(row []*string) bool { return col < len(row) && row[col] != nil && *row[col] == "" }) {
			t.noteChosenReading(f.Name, fmt.Sprintf(`the directory %s= is read as an empty string; set null=[""] on @source to read it as null`, f.Name))
		}
		for _, word := range slices.Sorted(maps.Keys(inferred.markers[f.Name])) {
			if f.Type != "string" && options.Types[f.Name] == "" && !strings.EqualFold(word, "null") {
				t.warn("column %q has %s in a directory name, which is read as a missing value; confirm that with null=[%q] on @source, or keep the value with types=[\"%s=string\"]", f.Name, word, word, f.Name)
			}
		}
		i := slices.IndexFunc(t.Fields, func(o plan.Field) bool { return plan.FoldName(o.Name) == plan.FoldName(f.Name) })
		if i < 0 {
			i = len(t.Fields)
			t.Fields = append(t.Fields, f)
		}
		t.notations[t.Fields[i].Name], t.partitions[t.Fields[i].Name] = inferred.notations[f.Name], true
		f.Name = t.Fields[i].Name
		t.Fields[i] = f
		if shape, ok := t.omittedShapes[f.Name]; ok && shape.Type == f.Type {
			t.fileShapes[f.Name] = shape
		}
		delete(t.valueless, f.Name)
		var value *string
		if row := rows[t.rowsFile]; col < len(row) {
			value = row[col]
		}
		for r := range t.Rows {
			if i == len(t.Rows[r]) {
				t.Rows[r] = append(t.Rows[r], nil)
			}
			t.Rows[r][i] = value
		}
	}
}

// partitionValues returns the names of the partition columns in paths, and one row of values per path. A missing
// value is nil, and a row may be shorter than names.
func partitionValues(paths, nulls []string) (names []string, rows [][]*string) {
	for _, path := range paths {
		row := make([]*string, len(names))
		for _, p := range plan.Partitions(path) {
			i := slices.IndexFunc(names, func(n string) bool { return plan.FoldName(n) == plan.FoldName(p.Name) })
			if i < 0 {
				i = len(names)
				names, row = append(names, p.Name), append(row, nil)
			}
			row[i] = &p.Value
			if p.Null || slices.Contains(nulls, p.Value) {
				row[i] = nil
			}
		}
		rows = append(rows, row)
	}
	return names, rows
}

// noteIgnoredPartitions records and warns about the columns that exist only in directory names.
func (t *Table) noteIgnoredPartitions(paths []string) {
	for _, path := range paths {
		for _, p := range plan.Partitions(path) {
			if !slices.Contains(t.IgnoredPartitions, p.Name) && t.findField(p.Name) == nil {
				t.IgnoredPartitions = append(t.IgnoredPartitions, p.Name)
				t.warn("column %q exists only in directory names and is ignored; set hive_partitioning=true on @source to read it", p.Name)
			}
		}
	}
}
