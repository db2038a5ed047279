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
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/sql"
)

// schemaFromConnector is like schemaFromSample, but also applies the types that the source's connector declares.
func (s *scenario) schemaFromConnector(b *graph.Block, sample *connect.Sample, t *infer.Table, err error, fail func(reason, hint string, args ...any) *graph.Schema) *graph.Schema {
	if err != nil {
		return s.schemaFromSample(b, t, err, "", fail)
	}
	lists, undeclared := map[string]string{}, len(t.Fields)
	b.DeclaredShapes = map[string]string{}
	for _, column := range sample.Types {
		i := plan.FieldIndex(t.Fields, column.Name)
		if i < 0 || column.Declared == "" || b.FileOptions().Types[column.Name] != "" {
			continue
		}
		declared, err := types.ParseType(column.Declared)
		if err != nil && !s.Language.KeepsDeclaredTypes { // Language 0.4 can do without the declaration.
			continue
		}
		if err != nil {
			return fail(fmt.Sprintf("its connector describes column %q wrongly: %v", column.Name, err), "set the column's type with types=")
		}
		isInfinite := s.Language.KeepsDeclaredTypes && t.HasInfiniteTimes(column.Name)
		switch f := t.Fields[i]; {
		case column.Type == "time" && f.Type == "string" && !isInfinite: // The sample has values such as 0000-00-00, which a warning reports.
		case s.Language.KeepsDeclaredTypes:
			f.Nullable = f.Nullable || column.Nullable
			t.Declare(s.declaredField(f, declared))
			undeclared--
			b.GuessedColumns = slices.DeleteFunc(b.GuessedColumns, func(name string) bool { return name == f.Name })
			s.NeedsV5 = true
			if !needsNativeType(declared) {
				delete(sample.NativeTypes, column.Name)
			}
		case declared == types.Interval && s.Stream == nil:
			b.DeclaredShapes[f.Name] = plan.Shape{Field: plan.Field{Type: "string", Stored: plan.IntervalText}}.String()
		case declared.Kind == types.EnumKind && s.Stream == nil:
			b.DeclaredShapes[f.Name] = stored.Shape(declared).String()
		case column.Type == "" && isWrongGuess(stored.TypeOf(f.Shape()), declared):
			if s.keepsGuess(b, f, "") {
				s.warnOfGuess(b, f, declared)
			} else {
				t.Declare(s.declaredField(f, withWideNumbers(declared)))
			}
		case f.Type == "json" && declared.Kind == types.ListKind: // SQL would count the elements of JSON from 0.
			shape := stored.Shape(withWideNumbers(declared)).String()
			if !s.keepsGuess(b, f, shape) {
				lists[f.Name] = shape
			} else if s.hasQuery {
				s.warnOfGuess(b, f, declared)
			}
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
	for name, shape := range lists {
		setSampledShape(b, name, shape)
	}
	noteNativeTypes(b, sample, sc)
	return sc
}

// keepsGuess reports whether a checkpoint may depend on the field that release 0.4 inferred for a column. shape is the
// sampled shape that would correct the field, or "" if its type would change.
func (s *scenario) keepsGuess(b *graph.Block, guess plan.Field, shape string) bool {
	if !b.IsStreaming() { // A stream does not record the columns of its bounded sources.
		return s.Stream != nil
	}
	previous := s.previousSource(b)
	if i := plan.FieldIndex(previous.Fields, guess.Name); i >= 0 { // The source's arguments have changed.
		return previous.Fields[i].Type == guess.Type && (shape == "" || previous.SampledShapes[guess.Name] != shape)
	}
	return false
}

func (s *scenario) warnOfGuess(b *graph.Block, guess plan.Field, declared types.Type) {
	s.Diags.Add(lang.CodeContract, b.Pos, b.Width(), "source %q: column %q is %s, but this stream reads it as %s, as release 0.4 did", b.Name, guess.Name, declared, guess.Type).Warn().
		WithHint(`add @language("0.5"); a stream that has a checkpoint then needs --reread`)
}

// isReadSinceVersion5 reports whether older engines would reject values of a declaredField.
func isReadSinceVersion5(f plan.Field) bool {
	return f.NullElements && f.Type != "json" || stored.TypeOf(f.Shape()).Contains(types.IntervalKind)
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

// isWrongGuess reports whether numbers were taken for text, or floats for integers.
func isWrongGuess(guess, declared types.Type) bool {
	if guess.Kind == types.ListKind && declared.Kind == types.ListKind {
		return declared.Element().Kind == types.FloatKind && isWrongGuess(guess.Element(), declared.Element())
	}
	return declared.IsNumber() && !guess.IsNumber() || declared.Kind == types.FloatKind && guess.Kind == types.IntegerKind
}

// withWideNumbers gives integers and floats the 64 bits that they have in language version 0.4.
func withWideNumbers(t types.Type) types.Type {
	switch {
	case t.Kind == types.FloatKind:
		return types.Float64
	case t.Kind == types.IntegerKind && !t.IsBig():
		return types.Int64
	}
	return t.MapParts(withWideNumbers)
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
		b.InSchema = s.registerSchema(&graph.Schema{Schema: plan.Schema{Name: b.Name + ".input", Fields: fields}})
		s.NeedsV5 = true
	}
}
