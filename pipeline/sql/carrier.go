package sql

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/stored"
)

// carrier is the types.Type.Carrier of a nested type. The engine holds such a value as JSON text, and needs its shape to read
// a part directly from a file.
type carrier struct {
	planType string
	shape    string // the text of a plan.Shape, unless planType says all
	sampled  bool   // the shape comes from the first rows of a file, so later values may have other parts
}

func carrierOf(t types.Type) carrier {
	if c, ok := t.Carrier.(carrier); ok {
		return c
	}
	f := expr.FieldOf(visibleType(t))
	if !t.IsNested() {
		return carrier{planType: f.Type}
	}
	return carrier{planType: f.Type, shape: f.Stored}
}

func isSampled(t types.Type) bool { return t.IsNested() && carrierOf(t).sampled }

// heldIn returns a type with the carrier for a shape.
func heldIn(t types.Type, s plan.Shape, sampled bool) types.Type {
	if t.IsNested() {
		t.Carrier = carrier{expr.NestedType(s), s.String(), sampled}
	}
	return t
}

func withPlanType(t types.Type, planType string) types.Type {
	if t.IsNested() {
		t.Carrier = carrier{planType, shapeOf(t).String(), isSampled(t)}
	}
	return t
}

// described is like as, but keeps the plan type that the engine gives to s.
func (s *scalar) described(t types.Type) *scalar { return s.as(withPlanType(t, planTypeOf(s))) }

// shapeOf returns the shape that a type has as a part of a nested value.
func shapeOf(t types.Type) plan.Shape {
	switch {
	case t.IsNested():
		c := carrierOf(t)
		return (&plan.Field{Type: c.planType, Stored: c.shape}).Shape()
	case t.Kind == types.TimestampKind:
		t.Scale = types.Timestamp.Scale
	case t.Kind == types.EnumKind:
		t = types.Text
	}
	return stored.Shape(visibleType(t))
}

func isStorable(t types.Type) bool { return len(shapeOf(t).Of) > 0 }

// declaredShape returns the shape that gives a JSON expression the plan type of t, or "" if it needs none.
func declaredShape(t types.Type) string {
	if !t.IsNested() {
		return ""
	}
	c, shape := carrierOf(t), shapeOf(t)
	if c.sampled || expr.NestedType(shape) != c.planType {
		shape = (&plan.Field{Type: c.planType}).Shape()
	}
	if len(shape.Of) == 0 {
		return ""
	}
	return shape.String()
}

// reshaped gives a JSON value a nested type that its text already fits.
func reshaped(s *scalar, t types.Type) *scalar {
	if shape := declaredShape(t); shape != "" {
		s = infallible(callAs(s.at, "$reshape", t, s, textLiteral(shape, s.at)))
	}
	return s.as(t)
}

// partType returns the type of the ith of a nested type's parts.
func partType(t types.Type, i int) types.Type {
	part := t.Members()[i].Type
	if part.Kind == types.OpaqueKind {
		return types.Text
	}
	return heldIn(part, shapeOf(t).Of[i], isSampled(t))
}

// elementOf returns the type of a list's elements or of a map's values, and JSON for any other type.
func elementOf(t types.Type) types.Type {
	if t.Kind != types.ListKind && t.Kind != types.MapKind {
		return types.JSON
	}
	return partType(t, len(t.Members())-1)
}

func listOf(element types.Type) types.Type {
	shape := plan.Shape{Field: plan.Field{Type: plan.List}, Of: []plan.Shape{shapeOf(element)}}
	return heldIn(types.List(orInt(element)), shape, isSampled(element))
}

func structOf(members []types.Member) types.Type {
	shape := plan.Shape{Field: plan.Field{Type: plan.Struct}}
	for _, m := range members {
		part := shapeOf(m.Type)
		part.Name = m.Name
		shape.Of = append(shape.Of, part)
	}
	return heldIn(types.Struct(members...), shape, slices.ContainsFunc(members, func(m types.Member) bool { return isSampled(m.Type) }))
}

// visibleType returns the type that functions and plans know a value by.
func visibleType(t types.Type) types.Type {
	return t.MapLeaves(func(leaf types.Type) types.Type {
		if leaf.Kind == types.OpaqueKind {
			return types.Text
		}
		return leaf
	})
}

// orInt gives NULL a type.
func orInt(t types.Type) types.Type { return cmp.Or(t, types.Int64) }

// These report how the engine holds a type.

func isInteger(t types.Type) bool { return t.Kind == types.IntegerKind && t.Bits <= 64 }
func isJSON(t types.Type) bool    { return t.IsNested() || t == types.JSON }
func isText(t types.Type) bool {
	return t == types.Text || t.Kind == types.EnumKind || t.Kind == types.OpaqueKind
}

func areHeldAlike(a, b types.Type) bool { return expr.KindFor(a) == expr.KindFor(b) }

// needsKernels reports whether the engine's own operations would mistake a value for the text or the duration that holds it.
func needsKernels(t types.Type) bool { return t.Contains(types.TimeKind, types.IntervalKind) }
