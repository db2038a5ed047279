package logical

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/stored"
)

// Carrier is the types.Type.Carrier of a nested type. The engine holds such a value as JSON text, and needs its shape to read
// a part directly from a file.
type Carrier struct {
	PlanType string
	Shape    string // the text of a plan.Shape, unless PlanType says all
	Sampled  bool   // the shape comes from the first rows of a file, so later values may have other parts
}

// CarrierOf returns how a type is held, which is as in package stored unless the type says otherwise.
func CarrierOf(t types.Type) Carrier {
	if c, ok := t.Carrier.(Carrier); ok {
		return c
	}
	f := expr.FieldOf(VisibleType(t))
	if !t.IsNested() {
		return Carrier{PlanType: f.Type}
	}
	return Carrier{PlanType: f.Type, Shape: f.Stored}
}

// IsSampled reports whether values may have parts that their nested type lacks.
func IsSampled(t types.Type) bool { return t.IsNested() && CarrierOf(t).Sampled }

// HeldIn returns a type with the carrier for a shape.
func HeldIn(t types.Type, s plan.Shape, sampled bool) types.Type {
	if t.IsNested() {
		t.Carrier = Carrier{expr.NestedType(s), s.String(), sampled}
	}
	return t
}

// WithPlanType returns a nested type whose column has the given plan type. It returns any other type as it is.
func WithPlanType(t types.Type, planType string) types.Type {
	if t.IsNested() {
		t.Carrier = Carrier{planType, ShapeOf(t).String(), IsSampled(t)}
	}
	return t
}

// Described is like As, but keeps the plan type that the engine gives to s.
func (s *Expr) Described(t types.Type) *Expr { return s.As(WithPlanType(t, PlanTypeOf(s))) }

// ShapeOf returns the shape that a type has as a part of a nested value.
func ShapeOf(t types.Type) plan.Shape {
	switch {
	case t.IsNested():
		c := CarrierOf(t)
		return (&plan.Field{Type: c.PlanType, Stored: c.Shape}).Shape()
	case t.Kind == types.TimestampKind:
		t.Scale = types.Timestamp.Scale
	case t.Kind == types.EnumKind || t == types.UUID:
		t = types.Text
	}
	return stored.Shape(VisibleType(t))
}

// IsStorable reports whether a plan can describe a nested type.
func IsStorable(t types.Type) bool { return len(ShapeOf(t).Of) > 0 }

// DeclaredShape returns the shape that gives a JSON expression the plan type of t, or "" if it needs none.
func DeclaredShape(t types.Type) string {
	if !t.IsNested() {
		return ""
	}
	c, shape := CarrierOf(t), ShapeOf(t)
	if c.Sampled || expr.NestedType(shape) != c.PlanType {
		shape = (&plan.Field{Type: c.PlanType}).Shape()
	}
	if len(shape.Of) == 0 {
		return ""
	}
	return shape.String()
}

// PartType returns the type of the ith of a nested type's parts.
func PartType(t types.Type, i int) types.Type {
	part := t.Members()[i].Type
	if part.Kind == types.OpaqueKind {
		return types.Text
	}
	return HeldIn(part, ShapeOf(t).Of[i], IsSampled(t))
}

// ElementOf returns the type of a list's elements or of a map's values, and JSON for any other type.
func ElementOf(t types.Type) types.Type {
	if t.Kind != types.ListKind && t.Kind != types.MapKind {
		return types.JSON
	}
	return PartType(t, len(t.Members())-1)
}

// ListOf is types.List, but keeps how the elements are stored.
func ListOf(element types.Type) types.Type {
	shape := plan.Shape{Type: plan.List, Of: []plan.Shape{ShapeOf(element)}}
	return HeldIn(types.List(OrInt(element)), shape, IsSampled(element))
}

// StructOf is types.Struct, but keeps how the members are stored.
func StructOf(members []types.Member) types.Type {
	shape := plan.Shape{Type: plan.Struct}
	for _, m := range members {
		part := ShapeOf(m.Type)
		part.Name = m.Name
		shape.Of = append(shape.Of, part)
	}
	return HeldIn(types.Struct(members...), shape, slices.ContainsFunc(members, func(m types.Member) bool { return IsSampled(m.Type) }))
}

// VisibleType returns the type that functions and plans know a value by.
func VisibleType(t types.Type) types.Type {
	return t.MapLeaves(func(leaf types.Type) types.Type {
		if leaf.Kind == types.OpaqueKind {
			return types.Text
		}
		return leaf
	})
}

// OrInt gives NULL a type.
func OrInt(t types.Type) types.Type { return cmp.Or(t, types.Int64) }

// IsInteger reports whether the engine holds a type as an integer, and not as a decimal.
func IsInteger(t types.Type) bool { return t.Kind == types.IntegerKind && t.Bits <= 64 }

// IsJSON reports whether the engine holds a type as JSON text.
func IsJSON(t types.Type) bool { return t.IsNested() || t == types.JSON }

// IsText reports whether the functions of text accept a type.
func IsText(t types.Type) bool {
	return t == types.Text || t.Kind == types.EnumKind || t.Kind == types.OpaqueKind
}

// AreHeldAlike reports whether the engine holds two types in the same kind of vector.
func AreHeldAlike(a, b types.Type) bool { return expr.KindFor(a) == expr.KindFor(b) }

// NeedsKernels reports whether the engine's own operations would mistake a value for the text or the duration that holds it.
func NeedsKernels(t types.Type) bool { return t.Contains(types.TimeKind, types.IntervalKind) }
