package infer

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/csv"
)

// Partitioned adds the columns that the names of the files' folders give (plan.Partitions). They have the types that a CSV
// file of the same values would have. A column that the files have, too, stays in its place.
func (t *Table) Partitioned(paths []string) error {
	var names []string
	var rows [][]string
	for _, path := range paths {
		row := make([]string, len(names))
		for _, p := range plan.Partitions(path) {
			i := slices.IndexFunc(names, func(n string) bool { return plan.FoldName(n) == plan.FoldName(p.Name) })
			if i < 0 {
				i = len(names)
				names, row = append(names, p.Name), append(row, "")
			}
			row[i] = p.Value
		}
		rows = append(rows, row)
	}
	if len(names) == 0 {
		return nil
	}
	text := csv.AppendHeader(nil, names, ',')
	for _, row := range rows {
		for i := range names {
			if i > 0 {
				text = append(text, ',')
			}
			if i < len(row) && row[i] != "" {
				text = csv.AppendString(text, row[i], ',')
			}
		}
		text = append(text, '\n')
	}
	found, err := Read(bytes.NewReader(text), csv.Def.Name, plan.Reading{Delimiter: ","}, 0)
	if err != nil {
		return err
	}
	t.Reading.Partitions = true
	for at, f := range found.Fields {
		i := slices.IndexFunc(t.Fields, func(o plan.Field) bool { return plan.FoldName(o.Name) == plan.FoldName(f.Name) })
		if i < 0 {
			i = len(t.Fields)
			t.Fields = append(t.Fields, f)
		}
		f.Name = t.Fields[i].Name
		t.Fields[i] = f
		delete(t.blank, f.Name)
		var value *string
		if row := rows[t.from]; at < len(row) && row[at] != "" {
			value = &row[at]
		}
		for r := range t.Rows {
			if i == len(t.Rows[r]) {
				t.Rows[r] = append(t.Rows[r], nil)
			}
			t.Rows[r][i] = value
		}
	}
	return nil
}

// leaveFolders notes the columns that only the names of the files' folders have.
func (t *Table) leaveFolders(paths []string) {
	for _, path := range paths {
		for _, p := range plan.Partitions(path) {
			if !slices.Contains(t.LeftFolders, p.Name) && t.like(p.Name) == nil {
				t.LeftFolders = append(t.LeftFolders, p.Name)
				t.Notes = append(t.Notes, fmt.Sprintf("column %q stands only in the names of folders and is left out; hive_partitioning=true on @source reads it", p.Name))
			}
		}
	}
}
