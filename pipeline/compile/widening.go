package compile

import (
	"context"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/cdc"
	"github.com/runink/runink/pipeline/compile/graph"
)

// A database column can hold values that its pipeline type cannot represent: NaN, infinity, years BC, extra digits
// and, after an ALTER TABLE, nulls. A change data capture (CDC) source without a contract therefore gets wider
// column types, provided that this does not change the pipeline's results. The compiler knows which columns are safe
// to widen only after it has compiled the pipeline, so it compiles the pipeline a second time with the wider types.

// compileWidened is like compileOnce, but uses the widest column types with which the pipeline still compiles.
func compileWidened(ctx context.Context, dir, name string, src []byte, o options) (*Result, assumptions, error) {
	r, used, err := compileOnce(ctx, dir, name, src, o)
	for err == nil && slices.ContainsFunc(r.tableReads, func(read cdc.TableRead) bool { return !slices.Contains(o.tableReads, read) }) {
		o.tableReads = append(o.tableReads, r.tableReads...)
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
		if wider, _, err := compileOnce(ctx, dir, name, src, o); err != nil || !wider.Diags.HasErrors() {
			return wider, used, err
		}
	}
	return r, used, nil
}

// widenNumbers applies graph.Widening.Numbers. It must run before the columns are recorded for the next run. That
// run does not sample the source, so it could not determine these columns again.
func (s *scenario) widenNumbers(b *graph.Block, sc *graph.Schema) {
	for i, x := range sc.Fields {
		if slices.Contains(s.widenings[b.Pos].Numbers, x.Name) {
			sc.Fields[i] = plan.Field{Name: x.Name, Type: "json", Nullable: x.Nullable}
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
