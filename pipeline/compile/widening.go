package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/data/pii"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/compile/numeric"
)

// A database column can hold values that its pipeline type cannot represent: NaN, infinity, years BC, extra digits
// and, after an ALTER TABLE, nulls. A change data capture (CDC) source without a contract therefore gets wider
// column types, provided that this does not change the pipeline's results. The compiler knows which columns are safe
// to widen only after it has compiled the pipeline, so it compiles the pipeline a second time with the wider types.

type sourceColumn struct {
	source plan.Pos
	name   string
}

// withMoreDigits returns o with the proposals in graph.Widening.Decimals.
func (o options) withMoreDigits(proposed graph.Widenings) options {
	for at, c := range proposed {
		for _, name := range c.Decimals {
			o.decimals = append(slices.Clip(o.decimals), sourceColumn{at, name})
		}
	}
	return o
}

// proposeDecimals is called if a query cannot use a number that is read as text. That happens to a number without a
// precision in a changing table that has no values yet.
func (x *expansion) proposeDecimals() {
	for _, b := range x.blocks {
		for _, column := range b.OutSchema.Names() {
			source, name := b.SourceOfColumn(column)
			isNamed := pii.HasWord(strings.ToLower(x.text), []string{strings.ToLower(column)})
			if isNamed && numeric.IsText(b, column) && source.Operation != "" && slices.Contains(source.GuessedColumns, name) {
				x.s.proposedDecimals = append(x.s.proposedDecimals, sourceColumn{source.Pos, name})
			}
		}
	}
}

// findNumericText returns the database numbers that steps over changing rows would order or group as text, where 9 is
// above 10 and differs from 9.0. They must be read as decimals.
func (s *scenario) findNumericText() (found []sourceColumn) {
	for _, b := range s.Blocks {
		compares := b.Properties().Incremental || b.Properties().Aggregates
		if !compares || b.InSchema == nil || b.OutSchema == nil || !b.IsIncremental() || b.Step.Timed.AppendOnly || b.Query != nil {
			continue
		}
		for _, column := range graph.ComputedColumns(b) {
			if in := b.Inputs[0].Block; numeric.IsText(in, column) {
				source, name := in.SourceOfColumn(column)
				found = append(found, sourceColumn{source.Pos, name})
			}
		}
	}
	return found
}

// widenNumbers applies options.decimals, Numbers and NullElements. It must run before the columns are recorded for the
// next run. That run does not sample the source, so it could not determine these columns again.
func (s *scenario) widenNumbers(b *graph.Block, sc *graph.Schema) {
	for i, x := range sc.Fields {
		if slices.Contains(s.widenings[b.Pos].NullElements, x.Name) {
			sc.Fields[i].NullElements = true
		}
		if slices.Contains(s.widenings[b.Pos].Numbers, x.Name) {
			sc.Fields[i] = plan.Field{Name: x.Name, Type: "json", Nullable: x.Nullable}
		}
		if slices.Contains(s.decimals, sourceColumn{b.Pos, x.Name}) {
			sc.Fields[i] = plan.Field{Name: x.Name, Type: numeric.WideType(x.Type), Nullable: x.Nullable}
			isColumn := func(name string) bool { return name == x.Name }
			b.NumericTextColumns, b.GuessedColumns = slicesx.Without(b.NumericTextColumns, isColumn), slices.DeleteFunc(b.GuessedColumns, isColumn)
			s.registerSchema(sc)
		}
	}
}

// widenColumns applies the other fields of graph.Widening. These changes are not recorded for the next
// run, so every compilation determines them again.
func (s *scenario) widenColumns(b *graph.Block, sc *graph.Schema) *graph.Schema {
	c, ok := s.widenings[b.Pos]
	if !ok {
		return sc
	}
	b.Declared, b.UnwidenedFields = map[string]string{}, slices.Clone(sc.Fields)
	for i, x := range sc.Fields {
		if slices.Contains(c.Text, x.Name) {
			b.Declared[x.Name], x = x.Type, plan.Field{Name: x.Name, Type: "string", Nullable: x.Nullable}
			if declared := b.Declared[x.Name]; declared == "json" || strings.HasPrefix(declared, "[]") {
				x.Type = "json"
			}
		}
		x.Nullable = x.Nullable || c.Nullable && x.Name != b.Operation || slices.Contains(c.Counted, x.Name)
		sc.Fields[i] = x
	}
	return s.registerSchema(sc)
}
