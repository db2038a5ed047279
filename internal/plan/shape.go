package plan

import (
	"net/url"
	"slices"
	"strings"
	"time"
)

// Shape is the nested schema of a list or JSON value in typed file formats. Every part of a value is nullable,
// except for map keys.
//
// Its string form is kept in Field.Stored, as in "struct(id int32; at time[ns local]; tags map(string;
// list(date)))". The string contains no commas or quotes, so that it can be used in a Go struct tag. Member names
// are URL-escaped.
type Shape struct {
	// Field holds the name, if this is a struct member, and the type: List, Map, Struct or a scalar type.
	Field
	// Of holds the children: the element of a list, the key and value of a map, or the members of a struct.
	Of []Shape
}

// The types of nested shapes.
const (
	List   = "list"
	Map    = "map"
	Struct = "struct"
)

// A value whose shape exceeds these limits is stored as JSON text. The depth limit keeps Parquet's definition and
// repetition levels within one byte.
const (
	maxShapeDepth = 100
	maxShapeText  = 64 << 10
)

func isNested(typ string) bool {
	_, list := Element(typ)
	return list || typ == "json"
}

// Shape returns the shape in which the field is stored. The shape has no children if the values are scalars or are
// stored as JSON text.
func (f *Field) Shape() Shape {
	s := Shape{Type: f.Type, Layout: f.Layout, Stored: f.Stored}
	if element, list := Element(f.Type); list {
		s = Shape{Type: List, Of: []Shape{{Type: element}}}
	}
	if isNested(f.Type) && f.Stored != "" {
		s.Stored = ""
		if parsed, ok := parseShape(f.Stored, 0); ok && len(parsed.Of) > 0 {
			s = parsed
		}
	}
	s.Name = f.Name
	return s
}

// StoredAs returns the Field.Stored value for a field with this shape and the given type. It returns "" if the type
// already implies the shape or the shape is unusable.
func (s Shape) StoredAs(typ string) string {
	text := s.String()
	element, _ := Element(typ)
	if len(s.Of) == 0 || text == List+"("+element+")" || len(text) > maxShapeText {
		return ""
	}
	if _, ok := parseShape(text, 0); !ok {
		return ""
	}
	return text
}

// String returns the shape in the form used by Field.Stored.
func (s Shape) String() string {
	var parts []string
	for _, p := range s.Of {
		parts = append(parts, p.String())
		if s.Type == Struct {
			parts[len(parts)-1] = url.QueryEscape(p.Name) + " " + parts[len(parts)-1]
		}
	}
	switch {
	case len(parts) > 0:
		return s.Type + "(" + strings.Join(parts, "; ") + ")"
	case s.Layout == time.DateOnly:
		return "date"
	case s.Stored != "":
		return strings.Replace(s.Type, ",", " ", 1) + "[" + s.Stored + "]"
	}
	return strings.Replace(s.Type, ",", " ", 1)
}

// ParseShape is the inverse of Shape.String.
func ParseShape(text string) (s Shape, ok bool) { return parseShape(text, 0) }

func parseShape(text string, depth int) (s Shape, ok bool) {
	typ, inner, _ := strings.Cut(text, "(")
	if typ != List && typ != Map && typ != Struct {
		return parseLeaf(text)
	}
	if inner, ok = strings.CutSuffix(inner, ")"); !ok || depth == maxShapeDepth {
		return Shape{}, false
	}
	s.Type = typ
	names := map[string]bool{}
	for _, part := range splitParts(inner) {
		name := ""
		if typ == Struct {
			var err error
			name, part, _ = strings.Cut(part, " ")
			if name, err = url.QueryUnescape(name); err != nil || name == "" || names[name] {
				return Shape{}, false
			}
			names[name] = true
		}
		p, ok := parseShape(part, depth+1)
		if !ok {
			return Shape{}, false
		}
		p.Name = name
		s.Of = append(s.Of, p)
	}
	return s, typ == Struct || typ == List && len(s.Of) == 1 || typ == Map && len(s.Of) == 2 && len(s.Of[0].Of) == 0
}

// splitParts splits text at the semicolons that are not inside parentheses.
func splitParts(text string) (parts []string) {
	depth, from := 0, 0
	for i, c := range text {
		switch {
		case c == '(':
			depth++
		case c == ')':
			depth--
		case c == ';' && depth == 0:
			parts, from = append(parts, strings.TrimSpace(text[from:i])), i+1
		}
	}
	return append(parts, strings.TrimSpace(text[from:]))
}

var leafTypes = []string{
	"string", "bool", "time", "duration", "json", "float32", "float64",
	"int8", "int16", "int32", "int64", "uint8", "uint16", "uint32", "uint64",
}

func parseLeaf(text string) (s Shape, ok bool) {
	if text == "date" {
		return Shape{Type: "time", Layout: time.DateOnly}, true
	}
	typ, stored, hasStorage := strings.Cut(text, "[")
	s.Type = strings.Replace(typ, " ", ",", 1)
	if _, decimal := Scale(s.Type); !decimal && !slices.Contains(leafTypes, s.Type) {
		return s, false
	}
	if !hasStorage {
		return s, true
	}
	if stored, ok = strings.CutSuffix(stored, "]"); !ok || s.Type == "json" {
		return s, false
	}
	s.Stored, ok = ParseStored(s.Type, stored)
	return s, ok
}

// Merge returns a shape that can hold the values of both s and o, or false if there is none. Struct members are
// merged by name.
func (s Shape) Merge(o Shape) (_ Shape, ok bool) {
	if s.Type != o.Type || s.Layout != o.Layout {
		return s, false
	}
	if len(s.Of) == 0 {
		s.Stored = s.MergeStored(&o.Field)
		return s, true
	}
	s.Of = slices.Clone(s.Of)
	for i, p := range o.Of {
		if s.Type == Struct {
			i = slices.IndexFunc(s.Of, func(m Shape) bool { return m.Name == p.Name })
		}
		if i < 0 {
			s.Of = append(s.Of, p)
		} else if s.Of[i], ok = s.Of[i].Merge(p); !ok {
			return s, false
		}
	}
	return s, true
}
