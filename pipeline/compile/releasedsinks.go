package compile

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format/formats"
)

// A query of language 0.4 computes with the types of dates, times and intervals, which release 0.4 lost on the way to a
// sink. The directories and tables that the release wrote must not get a second schema. Their types depend on every step,
// so they are taken from the plan for a cluster of 0.4.

// sinkFields holds some fields of typed sinks.
type sinkFields map[sinkColumn]plan.Field

type sinkColumn struct {
	sink plan.Pos
	name string
}

func fieldsOfSinks(plans []*plan.Plan) sinkFields {
	fields := sinkFields{}
	for _, p := range plans {
		for _, b := range p.Blocks {
			if b.Kind != plan.KindSink {
				continue
			}
			for _, f := range p.Schemas[b.In[0]].Fields {
				fields[sinkColumn{b.Pos, f.Name}] = f
			}
		}
	}
	return fields
}

// differsInStorage reports whether a sink can write the values of f as old without converting them, and would not on its own.
func differsInStorage(old, f plan.Field) bool {
	isHeldAlike := old.Type == f.Type || len(old.Shape().Of) > 0 && len(f.Shape().Of) > 0
	return isHeldAlike && (old.Type != f.Type || old.Stored != f.Stored || old.Layout != f.Layout)
}

// keepReleasedStorage adds the columns of a sink that may differ from release 0.4 to found, and applies options.releasedSinks.
func (s *scenario) keepReleasedStorage(b *graph.Block, found sinkFields) {
	format := formats.Find(b.Format)
	isTyped := b.Kind == plan.KindSink && format != nil && format.Columns != nil
	if !isTyped || s.Language.KeepsDeclaredTypes || b.ManagedTable() != "" || !s.hasQuery || s.Stream != nil || s.query != nil && s.query.IsPreview {
		return
	}
	fields := slices.Clone(b.InSchema.Fields)
	for i, f := range fields {
		column := sinkColumn{b.Pos, f.Name}
		if isComputedTime(b, f) {
			found[column] = f
		}
		if old, ok := s.releasedSinks[column]; ok {
			fields[i].Type, fields[i].Stored, fields[i].Layout = old.Type, old.Stored, old.Layout
			if f.Type != "duration" && b.InputShape(f.Name) == "" { // The file records a duration on its own.
				setSampledShape(b, f.Name, f.Shape().String())
			}
		}
	}
	if s.releasedSinks != nil {
		b.InSchema = s.registerSchema(&graph.Schema{Schema: plan.Schema{Name: b.Name + ".input", Fields: fields}})
	}
}

func isComputedTime(sink *graph.Block, f plan.Field) bool {
	t := stored.TypeOf(f.Shape())
	if t.Contains(types.TimeKind, types.IntervalKind) { // A union with NULL also lost these.
		return true
	}
	source, _ := sink.Inputs[0].Block.SourceOfColumn(f.Name)
	return source == nil && t.Contains(types.DateKind, types.TimestampKind)
}
