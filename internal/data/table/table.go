// Package table holds the rules of managed tables that a cluster and a local run share: what a table's schema is, and which
// writes it accepts. It does no I/O.
package table

import (
	"cmp"
	"maps"
	"slices"

	"github.com/runink/runink/internal/data/logicaltype"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// Schema describes the Parquet files of a version.
type Schema struct {
	// Fields are all nullable, because a reader's bundle must also read the versions that follow. An Optional one was added
	// to a partitioned table, so some files lack it.
	Fields []plan.Field `json:"fields"`
	// Types is the plan.TableOptions.Types of the files.
	Types map[string]string `json:"types,omitempty"`
}

// SchemaOf returns the schema that a sink writes. Its marks cover every column that a viewer must not see. masked lists the
// columns that the sink masks.
func SchemaOf(p *plan.Plan, sink *plan.Block, masked []string) Schema {
	s := Schema{Types: sink.FileOptions().Types}
	for _, f := range p.FieldsForViewers(sink, masked) {
		f = f.WithoutLayout()
		column := plan.Field{Name: f.Name, Type: f.Type, Layout: f.Layout, Stored: f.Stored, Nullable: true, NullElements: true}
		if f.PII != "" {
			column.PII, column.Mask = f.PII, f.Mask
		}
		s.Fields = append(s.Fields, column)
	}
	return s
}

// Sink returns a block that writes files with this schema.
func (s Schema) Sink(table string) plan.Block {
	options := &plan.ReadOptions{Types: s.Types, LogicalTypes: true}
	return plan.Block{Name: table, Kind: plan.KindSink, URI: plan.TableScheme + table, Format: "parquet", ReadOptions: options}
}

// TypeOf names the type of a column.
func (s Schema) TypeOf(f *plan.Field) string { return cmp.Or(logicaltype.Of(s.described(f)), f.Type) }

// described returns a field with the shape that its files record.
func (s Schema) described(f *plan.Field) *plan.Field {
	described := *f
	if shape, ok := plan.ParseShape(s.Types[f.Name]); ok {
		described.Stored = cmp.Or(shape.Stored, shape.StoredAs(f.Type))
	}
	return &described
}

// Columns returns the names and types of the columns.
func (s Schema) Columns() (columns []plan.TableColumn) {
	for _, f := range s.Fields {
		columns = append(columns, plan.TableColumn{Name: f.Name, Type: s.TypeOf(&f)})
	}
	return columns
}

// CheckReader returns an Invalid error if a column that a reader was compiled with is gone, or has another type. The reader
// would otherwise get nulls or converted values.
func (s Schema) CheckReader(table string, compiled []plan.TableColumn) error {
	for _, c := range compiled {
		change := "is gone"
		if i := plan.FieldIndex(s.Fields, c.Name); i >= 0 && s.TypeOf(&s.Fields[i]) == c.Type {
			continue
		} else if i >= 0 {
			change = "has changed from " + c.Type + " to " + s.TypeOf(&s.Fields[i])
		}
		return errs.E(errs.Invalid, "", "column %q of table %s %s, so the pipeline must be compiled again", c.Name, table, change).
			WithHint("rebuild the bundle, or add the schedule again")
	}
	return nil
}

// Marks returns the PII columns.
func (s Schema) Marks() []plan.Field {
	return slicesx.Without(s.Fields, func(f plan.Field) bool { return f.PII == "" })
}

// WithMarks returns a copy in which the columns that are named in marks are PII too. Names match as they do when a source reads a file.
func (s Schema) WithMarks(marks []plan.Field) Schema {
	s.Fields = slices.Clone(s.Fields)
	for _, mark := range marks {
		for i := range s.Fields {
			if f := &s.Fields[i]; f.PII == "" && plan.NormalizeName(f.Name) == plan.NormalizeName(mark.Name) {
				f.PII, f.Mask = mark.PII, mark.Mask
			}
		}
	}
	return s
}

// Append returns the schema of a table after rows with the schema added have been appended. Columns match by name.
//
// Errors: Invalid if the columns or their types differ.
func (s Schema) Append(table string, added Schema) (Schema, error) {
	return s.extend("append to table "+table, added, "; to change the table's columns, write all of its rows with mode=replace")
}

// Overwrite is like Append, for the rows of a partition. Their new columns are added to the table. They need not have a column
// that was added, so that the earlier pipeline can finish its runs, or be deployed again.
func (s Schema) Overwrite(table string, added Schema) (Schema, error) {
	op := "write a partition of table " + table
	wider := Schema{Fields: slices.Clone(s.Fields), Types: maps.Clone(s.Types)}
	for _, f := range added.Fields {
		if plan.FieldIndex(s.Fields, f.Name) >= 0 {
			continue
		}
		if i := s.indexOf(f.Name); i >= 0 { // A reader of the earlier files would take one for the other.
			return s, errs.E(errs.Invalid, op, "the new column %q is named like column %q of the table", f.Name, s.Fields[i].Name).WithHint("rename it before the sink")
		}
		f.Optional = true
		wider.Fields = append(wider.Fields, f)
		if shape, ok := added.Types[f.Name]; ok {
			mapsx.Set(&wider.Types, f.Name, shape)
		}
	}
	return wider.extend(op, added, "; to remove a column or change its type, write another table and backfill it")
}

// indexOf returns the index of the column that a source would read under a name, or -1.
func (s Schema) indexOf(name string) int {
	return slices.IndexFunc(s.Fields, func(f plan.Field) bool { return plan.NormalizeName(f.Name) == plan.NormalizeName(name) })
}

// Omitted returns the columns that some rows do not have.
func (s Schema) Omitted(rows Schema) (names []string) {
	for _, f := range s.Fields {
		if plan.FieldIndex(rows.Fields, f.Name) < 0 {
			names = append(names, f.Name)
		}
	}
	return names
}

func (s Schema) extend(op string, added Schema, alternative string) (Schema, error) {
	refuse := func(format string, args ...any) *errs.Error {
		return errs.E(errs.Invalid, op, format, args...)
	}
	for _, f := range added.Fields {
		if plan.FieldIndex(s.Fields, f.Name) < 0 {
			return s, refuse("the table has no column %q", f.Name).WithHint("drop the column before the sink%s", alternative)
		}
	}
	for _, f := range s.Fields {
		i := plan.FieldIndex(added.Fields, f.Name)
		if i < 0 && f.Optional {
			continue
		} else if i < 0 {
			return s, refuse("the rows have no column %q", f.Name).WithHint("add the column before the sink%s", alternative)
		}
		has, gets := s.TypeOf(&f), added.TypeOf(&added.Fields[i])
		if has == gets { // The names omit the units of times, and the labels of enums.
			has, gets = s.described(&f).Shape().String(), added.described(&added.Fields[i]).Shape().String()
		}
		if has != gets {
			return s, refuse("column %q has type %s in the table, but %s in the rows", f.Name, has, gets).WithHint("cast the column, or declare its type in the source's contract or types=%s", alternative)
		}
	}
	return s.WithMarks(added.Marks()), nil
}

// Layout says how a table is partitioned. It cannot change.
type Layout struct {
	plan.Partitioning
	Column string `json:"column"`
	// IsLocal is the result of plan.TimeRange.IsLocal.
	IsLocal bool `json:"local,omitempty"`
}

// LayoutOf returns the layout that a sink gives its table, or nil if it does not overwrite a partition.
func LayoutOf(p *plan.Plan, sink *plan.Block) *Layout {
	if sink.Range == nil {
		return nil
	}
	l := &Layout{Partitioning: *p.Partitioned, Column: sink.Range.Column, IsLocal: sink.Range.IsLocal()}
	l.Lookback = 0
	return l
}

// String describes a layout, which may be nil.
func (l *Layout) String() string {
	if l == nil {
		return "not partitioned"
	}
	return "partitioned " + l.Partitioning.String() + " on column " + l.Column
}

// CheckWriter returns an Invalid error unless a sink has the layout of its table. Both may be nil.
func (l *Layout) CheckWriter(table string, sink *Layout) error {
	if l.String() == sink.String() {
		return nil
	}
	return errs.E(errs.Invalid, "write table "+table, "the table is %s, but the sink is %s", l, sink).
		WithHint("write another table, or drop this one first; only mode=overwrite writes a partitioned table")
}

// Info is what the compiler knows about a version.
type Info struct {
	Schema     Schema
	Rows       int64
	Definition *Definition // nil if the table has files
	// PartitionColumn is Layout.Column, or empty if that is unknown.
	PartitionColumn string
}

// NotFound returns the error for a table that does not exist in a place, such as "herd prod".
func NotFound(name, place string) *errs.Error {
	return errs.E(errs.NotFound, "", "table %s not found in %s", name, place).WithHint("first run the pipeline that writes it")
}

// Rewrites reports whether a sink replaces its table with rows that may derive from the table's latest version. Such a write
// must fail with Overtaken if another one has come between, because that one's rows would be lost.
func Rewrites(p *plan.Plan, sink *plan.Block) bool {
	return !sink.Appends && slices.ContainsFunc(p.Blocks, func(b plan.Block) bool {
		return b.Kind == plan.KindSource && b.URI == sink.URI && b.TableVersion == 0
	})
}

// Overtaken is described at Rewrites.
func Overtaken(name string, read, current int) error {
	return errs.E(errs.Invalid, "replace table "+name, "the run has read version %d, but the table is now at version %d", read, current).
		WithHint("no table was changed; run the pipeline again")
}

// ForViewers returns a copy in which the types of personal columns lack the names that plan.TypeHasNames finds.
func (s Schema) ForViewers(isPersonal func(*plan.Field) bool) Schema {
	s.Fields, s.Types = slices.Clone(s.Fields), maps.Clone(s.Types)
	for i := range s.Fields {
		if f := &s.Fields[i]; isPersonal(f) && plan.TypeHasNames(f.Stored+s.Types[f.Name]) {
			f.Stored = ""
			delete(s.Types, f.Name)
		}
	}
	return s
}
