package infer

import (
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

// SampledShapes returns what the files show beyond the types of their columns: the members of nested values, times of
// day, timestamps without a zone, and format.Table.Shapes. The values are the texts of plan.Shape.
func (t *Table) SampledShapes() (shapes map[string]string) {
	for _, f := range t.Fields {
		if shape, ok := t.shapeOf(&f); ok {
			if shapes == nil {
				shapes = map[string]string{}
			}
			if !t.hasSchema {
				shape = withTextMembers(shape)
			}
			shapes[f.Name] = shape.String()
		}
	}
	return shapes
}

// withTextMembers makes the times of day and intervals inside a nested value text, because later rows may have other text.
func withTextMembers(s plan.Shape) plan.Shape {
	for i, part := range s.Of {
		if part.Storage().IsClock() || part.Stored == plan.Interval {
			part.Field = plan.Field{Name: part.Name, Type: "string"}
		}
		s.Of[i] = withTextMembers(part)
	}
	return s
}

func (t *Table) shapeOf(f *plan.Field) (plan.Shape, bool) {
	isDeclared := t.declared[f.Name] || t.ReadOptions.Types[f.Name] != ""
	if shape, ok := t.fileShapes[f.Name]; ok {
		return shape, (!isDeclared || f.TypedMembers) && refines(shape, f)
	}
	s := t.notations[f.Name]
	if s == nil {
		return plan.Shape{}, false
	}
	shape := s.part.shape()
	switch s.part.typ {
	case localText:
		return shape, refines(shape, f)
	case clockText:
		return shape, !isDeclared && s.clocks == s.values && refines(shape, f)
	case plan.List, plan.Struct: // A declared column of a JSON file is sampled too.
		return shape, (!isDeclared || s.nested > 0) && refines(shape, f)
	}
	return shape, false
}

// refines reports whether f can hold the values of a shape, and does not already have that shape.
func refines(s plan.Shape, f *plan.Field) bool {
	switch {
	case s.String() == f.Shape().String():
		return false
	case f.Type == "json":
		return len(s.Of) > 0
	case isNested(f):
		return s.Type == plan.List && len(s.Of[0].Of) == 0 && s.Of[0].Type != "json"
	case f.Type == "string":
		return f.Stored == "" && (s.Type == f.Type || s.Type == "duration" || s.Type == "json")
	}
	return s.Type == f.Type && f.Layout == ""
}

// AdoptShapes makes the SampledShapes the types of their columns, so that they reach steps and sinks. A typed sink then
// rejects a value of another shape. JSON therefore stays as it is if its sample already has such values, or if the
// source is a stream, whose objects are likely to gain members.
func (t *Table) AdoptShapes(isStream bool) {
	for _, f := range t.Fields {
		if a, ok := t.asSpans(f); ok && t.hasIntervals(f.Name) {
			t.Retype(a.Field, "")
			continue
		}
		if t.adoptInfiniteTimes(f) {
			continue
		}
		s := t.notations[f.Name]
		isDeclared := t.declared[f.Name] || t.ReadOptions.Types[f.Name] != ""
		if s != nil && isDeclared && isNested(&f) {
			s.part = part{}
		} else if s != nil {
			s.completePart(&f)
		}
		shape, ok := t.shapeOf(&f)
		isMixed := s != nil && s.nested > 0 && s.values > s.nested
		if !ok || t.declared[f.Name] || f.Type == "json" && f.Stored == "" && (isMixed || isStream) {
			continue
		}
		if isNested(&f) {
			f.Stored = shape.StoredAs(f.Type)
		} else {
			f.Type, f.Layout, f.Stored = shape.Type, shape.Layout, shape.Stored
		}
		if s != nil && len(s.blanks) > 0 && f.Type == "duration" {
			f.Nullable = true
			t.ReadOptions.InferredNullMarkers = union(t.ReadOptions.InferredNullMarkers, s.blanks)
		}
		t.Retype(f, "")
		delete(t.Categories, f.Name)
	}
}

// completePart makes the part describe all sampled values.
func (s *notation) completePart(f *plan.Field) {
	if isNested(f) {
		if s.nested == 0 { // The values of a CSV file have been taken for text.
			s.part = part{}
		}
		s.examineDeferred(&s.part)
	}
	s.part.widenInexact()
}

// parseShapes returns the shapes that add to a file's fields. It ignores those that only a later release can read.
func parseShapes(file *format.Table) map[string]plan.Shape {
	shapes := map[string]plan.Shape{}
	for _, f := range file.Fields {
		if shape, ok := plan.ParseShape(file.Shapes[f.Name]); ok && refines(shape, &f) {
			shapes[f.Name] = shape
		}
	}
	return shapes
}

// omittedShapes returns the shapes of the columns that a sink has put only in directory names.
func omittedShapes(file *format.Table) map[string]plan.Shape {
	shapes := map[string]plan.Shape{}
	for name, text := range file.Shapes {
		if shape, ok := plan.ParseShape(text); ok && plan.FieldIndex(file.Fields, name) < 0 {
			shapes[name] = shape
		}
	}
	return shapes
}

// mergeFileShapes widens the shapes of t so that they also hold the values of o.
func (t *Table) mergeFileShapes(o *Table) {
	for name, current := range t.omittedShapes {
		if incoming, ok := o.omittedShapes[name]; ok {
			t.omittedShapes[name] = CommonShape(current, incoming)
		} else {
			delete(t.omittedShapes, name)
		}
	}
	for _, f := range t.Fields {
		g := o.findField(f.Name)
		if g == nil || o.valueless[g.Name] || t.fileShapes == nil {
			continue
		}
		current, hasCurrent := t.fileShapes[f.Name]
		incoming, hasIncoming := o.fileShapes[g.Name]
		if !hasCurrent && !hasIncoming {
			continue
		}
		if !hasIncoming {
			incoming = g.Shape()
		}
		if t.valueless[f.Name] {
			current = incoming
		} else if !hasCurrent {
			current = f.Shape()
		}
		t.fileShapes[f.Name] = CommonShape(current, incoming)
		if f.Type == "string" && current.Type != incoming.Type { // JSON would not hold the texts of both.
			delete(t.fileShapes, f.Name)
		}
	}
}

// CommonShape is like plan.Shape.Merge, but gives JSON for only those parts that differ. A list must stay a list,
// because SQL counts the elements of JSON from 0.
func CommonShape(a, b plan.Shape) plan.Shape {
	if merged, ok := a.Merge(b); ok {
		return merged
	}
	if a.Type != b.Type || a.Type != plan.List && a.Type != plan.Struct {
		return plan.Shape{Field: plan.Field{Name: a.Name, Type: "json"}}
	}
	a.Of = slices.Clone(a.Of)
	for _, part := range b.Of {
		if i := slices.IndexFunc(a.Of, func(p plan.Shape) bool { return p.Name == part.Name }); i >= 0 {
			a.Of[i] = CommonShape(a.Of[i], part)
		} else {
			a.Of = append(a.Of, part)
		}
	}
	return a
}

// IsInferred reports whether the type of a column comes only from its sampled values.
func (t *Table) IsInferred(column string) bool {
	return !t.hasSchema && !t.declared[column] && t.ReadOptions.Types[column] == ""
}
