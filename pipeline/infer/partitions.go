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
	names, rows := partitionValues(paths, options)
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
	t.ReadOptions.Partitions, t.ReadOptions.PartitionColumns = true, options.PartitionColumns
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
func partitionValues(paths []string, options plan.ReadOptions) (names []string, rows [][]*string) {
	for _, path := range paths {
		row := make([]*string, len(names))
		for _, p := range plan.Partitions(path) {
			sameName := func(n string) bool { return plan.FoldName(n) == plan.FoldName(p.Name) }
			if only := options.PartitionColumns; len(only) > 0 && !slices.ContainsFunc(only, sameName) {
				continue
			}
			i := slices.IndexFunc(names, sameName)
			if i < 0 {
				i = len(names)
				names, row = append(names, p.Name), append(row, nil)
			}
			row[i] = &p.Value
			if p.Null || slices.Contains(options.Null, p.Value) {
				row[i] = nil
			}
		}
		rows = append(rows, row)
	}
	return names, rows
}

// WithFoundPartitions returns options with the partition columns that a source would otherwise lose. Those are the
// directory names in paths that the files lack as columns, and that the source's location does not spell out.
func (t *Table) WithFoundPartitions(options plan.ReadOptions, location string, paths []string) plan.ReadOptions {
	written := plan.Partitions(strings.TrimSuffix(location, "/") + "/")
	isFound := map[string]bool{}
	for _, path := range paths {
		for _, p := range plan.Partitions(path) {
			if name := plan.FoldName(p.Name); !isFound[name] && !slices.Contains(written, p) && t.findField(p.Name) == nil {
				isFound[name] = true
				options.Partitions, options.PartitionColumns = true, append(options.PartitionColumns, p.Name)
			}
		}
	}
	return options
}
