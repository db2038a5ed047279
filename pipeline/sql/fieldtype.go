package sql

import (
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/logical"
)

// FieldType returns the type that a field has in a query of the newest language. See logical.Table.SampledShape.
func FieldType(f *plan.Field, sampledShape func(field string) string) types.Type {
	b := &binder{Settings: logical.Settings{ExactTypes: true}}
	return b.typeOf(&logical.Table{SampledShape: sampledShape}, f)
}

// typeOf returns the type of a table's field.
func (b *binder) typeOf(t *logical.Table, f *plan.Field) types.Type {
	typ := b.typeOfShape(f.Shape())
	if typ.IsNested() {
		typ.Carrier = logical.Carrier{PlanType: f.Type, Shape: f.Stored}
	}
	if t.SampledShape != nil && (!b.hides(types.ListKind) || t.IsComputed == nil || !t.IsComputed(f.Name)) {
		typ = b.refine(typ, f, t.SampledShape(f.Name))
	}
	if b.ExactTypes || !registry.IsHeldAsDecimal(typ) {
		return typ
	}
	return releasedNumber(f.Type)
}

func (b *binder) hides(kind types.Kind) bool { return slices.Contains(b.hidden, kind) }

// refine adds what a sample or a database says about a field.
func (b *binder) refine(typ types.Type, f *plan.Field, sample string) types.Type {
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
	if b.hides(types.TimeKind) {
		shape = withClocksAsText(shape)
	}
	switch sampled := b.typeOfShape(shape); {
	case sampled.IsNested() && (typ == types.JSON || typ.Kind == sampled.Kind && typ.Bare() != sampled && !b.hides(types.ListKind)):
		return logical.WithPlanType(logical.HeldIn(sampled, shape, true), f.Type)
	case typ == types.TimestampTZ && sampled.HasDate():
		return sampled
	case typ == types.Text && sampled == types.Time:
		return types.Opaque("time")
	case typ == types.Text && logical.AreHeldAlike(typ, sampled) && !b.hides(sampled.Kind):
		return sampled
	}
	return typ
}

func (b *binder) typeOfShape(s plan.Shape) types.Type {
	t := stored.TypeOf(s)
	switch {
	case t.IsNested():
		i := -1
		return t.MapParts(func(types.Type) types.Type {
			i++
			return b.typeOfShape(s.Of[i])
		})
	case s.Type == "duration" && (t != types.Time || b.hides(t.Kind)):
		return types.Duration
	case b.hides(t.Kind) && s.Type == "string" && t != types.Binary:
		return types.Text
	case b.hides(t.Kind) && t == types.Date && s.Layout != time.DateOnly:
		return types.Timestamp
	case t.Kind == types.TimestampKind:

		t.Scale = max(t.Scale, types.Timestamp.Scale)
	}
	return t
}

func withClocksAsText(s plan.Shape) plan.Shape {
	if s.Storage().IsClock() {
		s.Field = plan.Field{Name: s.Name, Type: "string"}
	}
	s.Of = mapAll(s.Of, withClocksAsText)
	return s
}

// mayHaveLayout reports whether s is a column of dates that a sink might write in another form, such as 12/31/2023.
func mayHaveLayout(s *logical.Expr) bool {
	if s.Op != logical.OpColumn || s.Type != types.Date {
		return false
	}
	o := s.Column.Origin
	return o.Table == nil || o.Table.Fields[o.Field].Layout != time.DateOnly
}
