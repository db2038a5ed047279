package sql

import (
	"encoding/json"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/logical"
)

// FieldType returns the type that a field has in a query. See logical.Table.SampledShape.
func FieldType(f *plan.Field, sampledShape func(field string) string) types.Type {
	typ := typeOfShape(f.Shape())
	if typ.IsNested() {
		typ.Carrier = logical.Carrier{PlanType: f.Type, Shape: f.Stored}
	}
	if sampledShape == nil {
		return typ
	}
	return refine(typ, f, sampledShape(f.Name))
}

// refine adds what a sample or a database says about a field.
func refine(typ types.Type, f *plan.Field, sample string) types.Type {
	if values, ok := strings.CutPrefix(sample, categoriesPrefix); ok && typ == types.Text {
		var labels []string
		if json.Unmarshal([]byte(values), &labels) != nil || len(labels) == 0 {
			return types.Opaque("enum")
		}
		return types.Enum(labels...)
	}
	if native, ok := strings.CutPrefix(sample, NativePrefix); ok && typ == types.Text && !isCollation(native) {
		return types.Opaque(native)
	}
	if sample == "" || f.Stored+f.Layout != "" {
		return typ
	}

	shape := expr.ParseShape(sample)
	switch sampled := typeOfShape(shape); {
	case sampled.IsNested() && (typ == types.JSON || typ.Kind == sampled.Kind && typ.Bare() != sampled):
		return logical.WithPlanType(logical.HeldIn(sampled, shape, true), f.Type)
	case typ == types.TimestampTZ && sampled.HasDate():
		return sampled
	case typ == types.Text && sampled == types.Time:
		return types.Opaque("time")
	case typ == types.Text && logical.AreHeldAlike(typ, sampled):
		return sampled
	}
	return typ
}

func typeOfShape(s plan.Shape) types.Type {
	t := stored.TypeOf(s)
	switch {
	case t.IsNested():
		i := -1
		return t.MapParts(func(types.Type) types.Type {
			i++
			return typeOfShape(s.Of[i])
		})
	case s.Type == "duration" && t != types.Time:
		return types.Duration
	case t.Kind == types.TimestampKind:
		t.Scale = max(t.Scale, types.Timestamp.Scale)
	}
	return t
}

// mayHaveLayout reports whether s is a column of dates that a sink might write in another form, such as 12/31/2023.
func mayHaveLayout(s *logical.Expr) bool {
	if s.Op != logical.OpColumn || s.Type != types.Date {
		return false
	}
	o := s.Column.Origin
	return o.Table == nil || o.Table.Fields[o.Field].Layout != time.DateOnly
}
