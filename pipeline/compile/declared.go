package compile

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/sql"
)

// schemaFromConnector is like schemaFromSample, but also applies the types that the source's connector declares.
func (s *scenario) schemaFromConnector(b *graph.Block, sample *connect.Sample, t *infer.Table, err error, fail func(reason, hint string, args ...any) *graph.Schema) *graph.Schema {
	if err != nil {
		return s.schemaFromSample(b, t, err, "", fail)
	}
	undeclared := len(t.Fields)
	for _, column := range sample.Types {
		i := plan.FieldIndex(t.Fields, column.Name)
		if i < 0 || column.Declared == "" || b.FileOptions().Types[column.Name] != "" {
			continue
		}
		declared, err := types.ParseType(column.Declared)
		if err != nil {
			return fail(fmt.Sprintf("its connector describes column %q wrongly: %v", column.Name, err), "set the column's type with types=")
		}
		f := t.Fields[i]
		if column.Type == "time" && f.Type == "string" && !t.HasInfiniteTimes(column.Name) {
			continue // The sample has values such as 0000-00-00, which a warning reports.
		}
		f.Nullable = f.Nullable || column.Nullable
		t.Declare(s.declaredField(f, declared))
		undeclared--
		b.GuessedColumns = slices.DeleteFunc(b.GuessedColumns, func(name string) bool { return name == f.Name })
		if !needsNativeType(declared) {
			delete(sample.NativeTypes, column.Name)
		}
	}
	// The header of a database lists all its columns, whereas the older files of a lake table may lack some.
	t.ReadOptions.RequiresColumns = s.query != nil && s.query.isDefinition && len(sample.Types) > 0 && b.Format == "csv"
	if undeclared == 0 {
		t.Notes = slices.DeleteFunc(t.Notes, func(n format.Note) bool { return n.Text == infer.NoRowsWarning })
	}
	sc := s.schemaFromSample(b, t, nil, "", fail)
	if sc == nil {
		return nil
	}
	noteNativeTypes(b, sample, sc)
	for _, column := range sample.Types {
		b.DescribedColumns = append(b.DescribedColumns, column.Name)
		if !slices.Contains(b.GuessedColumns, column.Name) {
			b.DeclaredColumns = append(b.DeclaredColumns, column.Name)
		}
	}
	return sc
}

// declaredField returns a field that holds every value of t.
func (s *scenario) declaredField(inferred plan.Field, t types.Type) plan.Field {
	f := expr.FieldOf(t)
	f.Name = inferred.Name
	f.Nullable = inferred.Nullable
	f.NullElements = t.Kind == types.FloatKind
	if t.Kind == types.ListKind && !s.strictLists {
		f.NullElements = true
		s.nullElements = true
	}
	return f
}

// needsNativeType reports whether built-in steps compare a type's text differently than a database compares its values.
func needsNativeType(t types.Type) bool {
	return t.IsNested() || t.Contains(types.TextKind, types.EnumKind, types.IntervalKind)
}

// noteNativeTypes records which text columns have another type in their database.
func noteNativeTypes(b *graph.Block, sample *connect.Sample, sc *graph.Schema) {
	for _, f := range sc.Fields {
		native := sample.NativeTypes[f.Name]
		if (f.Type == "json" || strings.HasPrefix(f.Type, "[]")) && (b.Operation != "" || !b.IsStreaming()) && (native == "array" || native == "record") {
			b.NestedColumns = append(b.NestedColumns, f.Name)
		}
		if native != "" && f.Type == "string" {
			setSampledShape(b, f.Name, sql.NativePrefix+native)
			if native == "numeric" || native == "money" {
				b.NumericTextColumns = graph.AppendUnique(b.NumericTextColumns, f.Name)
			}
		}
	}
}

// adaptSinkColumns lets values reach an external system although the format that carries them there has no place for them.
func (s *scenario) adaptSinkColumns(b *graph.Block) {
	if b.InSchema == nil {
		return
	}
	encoding := ""
	if b.Connector.Options["registry"] != "" {
		encoding = cmp.Or(b.Connector.Options["messages"], "avro")
	}
	if encoding == "avro" { // Avro distinguishes JSON's null from a missing value.
		b.ReadOptions = new(b.FileOptions())
		b.ReadOptions.LogicalTypes = true
	}
	hasFloats := b.ParsesText || encoding == "avro" || encoding == "protobuf"
	fields := slices.Clone(b.InSchema.Fields)
	for i := range fields {
		switch f := &fields[i]; {
		case hasFloats && format.MayBeNonFinite(*f):
			f.NullElements = true
		case b.Format != "parquet":
		case f.Type == "time":
			*f = f.WithoutLayout()
		case f.HasIntervals(): // Lake tables have no intervals, and those of Parquet cannot be negative.
			setSampledShape(b, f.Name, f.Shape().String())
			f.Stored = strings.TrimPrefix(strings.ReplaceAll(f.Stored, "["+plan.Interval+"]", ""), plan.Interval)
		}
	}
	if !reflect.DeepEqual(fields, b.InSchema.Fields) {
		b.InSchema = s.registerSchema(&graph.Schema{Name: b.Name + ".input", Fields: fields})
	}
}
