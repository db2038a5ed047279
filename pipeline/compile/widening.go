package compile

import (
	"context"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/sql"
)

// A database column can hold values that its pipeline type cannot represent: NaN, infinity, years BC, extra digits
// and, after an ALTER TABLE, nulls. A change data capture (CDC) source without a contract therefore gets wider
// column types, provided that this does not change the pipeline's results. The compiler knows which columns are safe
// to widen only after it has compiled the pipeline, so it compiles the pipeline a second time with the wider types.

// compileWidened is like compileOnce, but uses the widest column types with which the pipeline still compiles.
func compileWidened(ctx context.Context, dir, name string, src []byte, o options) (*Result, assumptions, error) {
	r, used, err := compileOnce(ctx, dir, name, src, o)
	for err == nil && !r.unavailable && (hasMore(r.tableReads, o.tableReads) || hasMore(r.decimals, o.decimals)) {
		o.tableReads, o.decimals = append(o.tableReads, r.tableReads...), append(o.decimals, r.decimals...)
		r, used, err = compileOnce(ctx, dir, name, src, o)
	}
	if err != nil || r.Diags.HasErrors() || len(r.proposedWidenings) == 0 {
		return r, used, err
	}
	for _, narrow := range []func(*graph.Widening){
		func(*graph.Widening) {},
		func(c *graph.Widening) { c.Nullable = false }, // A Go step or a contract may not accept nulls.
		func(c *graph.Widening) { c.Text, c.Numbers = nil, nil },
	} {
		o.widenings = graph.Widenings{}
		for at, c := range r.proposedWidenings {
			narrow(&c)
			o.widenings[at] = c
		}
		switch wider, _, err := compileOnce(ctx, dir, name, src, o); {
		case err != nil || !wider.Diags.HasErrors():
			return wider, used, err
		case wider.unavailable: // With narrower types, the next run could not resume from this one's checkpoint.
			return wider, assumptions{}, nil
		}
	}
	return r, used, nil
}

func hasMore[T comparable](found, known []T) bool {
	return slices.ContainsFunc(found, func(x T) bool { return !slices.Contains(known, x) })
}

type sourceColumn struct {
	source plan.Pos
	name   string
}

// numericScale is the scale of a database's number whose type and values suggest none. BigQuery's NUMERIC has the same.
const numericScale = 9

// findNumericText returns the database numbers that steps over changing rows would order or group as text, where 9 is
// above 10 and differs from 9.0. They must be read as decimals. Other steps keep the results of earlier releases.
func (s *scenario) findNumericText() (found []sourceColumn) {
	for _, b := range s.Blocks {
		compares := b.Properties().Incremental || b.Properties().Aggregates
		if !compares || b.InSchema == nil || b.OutSchema == nil || !b.IsIncremental() || b.Step.Timed.AppendOnly || b.Query != nil {
			continue
		}
		for _, column := range graph.ComputedColumns(b) {
			source, name := b.Inputs[0].Block.SourceOfColumn(column)
			if source == nil || source.FileOptions().Types[name] != "" {
				continue
			}
			if shape := source.SampledShapes[name]; shape == sql.NativePrefix+"numeric" || shape == sql.NativePrefix+"money" {
				found = append(found, sourceColumn{source.Pos, name})
			}
		}
	}
	return found
}

// widenNumbers applies graph.Widening.Numbers and options.decimals. It must run before the columns are recorded for the
// next run. That run does not sample the source, so it could not determine these columns again.
func (s *scenario) widenNumbers(b *graph.Block, sc *graph.Schema) {
	for i, x := range sc.Fields {
		if slices.Contains(s.widenings[b.Pos].Numbers, x.Name) {
			sc.Fields[i] = plan.Field{Name: x.Name, Type: "json", Nullable: x.Nullable}
		}
		if slices.Contains(s.decimals, sourceColumn{b.Pos, x.Name}) {
			sc.Fields[i] = plan.Field{Name: x.Name, Type: plan.WideDecimal(numericScale), Nullable: x.Nullable}
			b.NumericTextColumns = slices.DeleteFunc(slices.Clone(b.NumericTextColumns), func(name string) bool { return name == x.Name })
			s.registerSchema(sc)
		}
	}
}

// widenColumns applies the fields of graph.Widening other than Numbers. These changes are not recorded for the next
// run, so every compilation determines them again.
func (s *scenario) widenColumns(b *graph.Block, sc *graph.Schema) *graph.Schema {
	c, ok := s.widenings[b.Pos]
	if !ok {
		return sc
	}
	b.Declared = map[string]string{}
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
