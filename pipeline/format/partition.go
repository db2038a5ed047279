package format

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/types/text"
)

// ForFile returns the source for reading the file at path, whose directory names may supply partition columns.
func (s *Source) ForFile(path string) *Source {
	out := *s
	out.Path = path
	partitions := plan.Partitions(path)
	if len(partitions) == 0 {
		return &out
	}
	out.Columns = slices.Clone(s.Columns)
	only := s.ReadOptions.PartitionColumns
	for _, p := range partitions {
		i := slices.IndexFunc(out.Columns, func(c Column) bool { return plan.FoldName(c.Name) == plan.FoldName(p.Name) })
		if i < 0 {
			continue
		}
		switch c := &out.Columns[i]; {
		case !s.ReadOptions.Partitions, len(only) > 0 && !slices.Contains(only, c.Name):
			c.IgnoredPartition = true
		case s.isMissing(c, p):
			c.PartitionValue, c.NullPartition, c.Optional = nil, true, true
		default:
			c.PartitionValue, c.NullPartition, c.Optional = &p.Value, false, true
		}
	}
	return &out
}

// isMissing reports whether a partition value is missing, by the same rules as for values in a file.
func (s *Source) isMissing(c *Column, p plan.Partition) bool {
	if p.Null || slices.Contains(s.ReadOptions.Null, p.Value) {
		return true
	}
	return !c.Text && (strings.TrimSpace(p.Value) == "" || slices.Contains(s.ReadOptions.InferredNullMarkers, p.Value))
}

// IsPartition reports whether the column is a partition column from the file's directory name, even if its value is
// missing.
func (c *Column) IsPartition() bool { return c.PartitionValue != nil || c.NullPartition }

// ShadowedNote returns the note for a file column that a partition value overrides.
func (c *Column) ShadowedNote() string {
	return fmt.Sprintf("column %q is in both the file and the directory name, so the directory's value overrides the values in the file; set hive_partitioning=false to read the file's values", c.Name)
}

// ParsePartitionValue parses Column.PartitionValue like a CSV field of the column's type. It returns the same Go
// types as rule.Value.
func (c *Column) ParsePartitionValue() (value any, err error) {
	f, raw := &c.Field, []byte(*c.PartitionValue)
	switch {
	case f.Type == "bool":
		value, err = text.Bool(raw)
	case f.Type == "duration":
		value, err = text.Duration(raw)
	case f.Type == "time" && f.Epoch != "":
		value, err = text.Epoch(raw, f.Epoch)
	case f.Type == "time":
		value, err = text.TimeOrInfinity(raw, f.Layout)
	case strings.Contains(f.Type, "int"): // pandas writes 1 as 1.0 if the column has missing values
		value, err = rule.Value(f.Type, "", strings.TrimSuffix(*c.PartitionValue, ".0"))
	default:
		value, err = rule.Value(f.Type, "", *c.PartitionValue)
	}
	if err != nil {
		return nil, errs.E(errs.Invalid, "read source", "the directory name sets %s to %q, which is not %s", c.Name, *c.PartitionValue, rule.Article(f.Type)).
			WithHint("if it means a missing value, add it to null= on @source; otherwise read the column as a string or rename the directory")
	}
	return value, nil
}
