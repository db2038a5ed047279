package sql

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// The engine holds lists, structs and maps as JSON. The binder knows their shapes, and converts each part that a query
// reads to that part's type.

// shapeOf returns the type as a part of a nested value.
func shapeOf(t valueType) plan.Shape {
	f := plan.Field{Type: t.orInt().name}
	switch {
	case t.shape != "":
		return expr.ParseShape(t.shape)
	case t.date:
		f.Layout = time.DateOnly
	case t == binaryType:
		f.Stored = plan.Bytes
	case t == timeType:
		f.Stored = plan.Storage{Unit: time.Microsecond, Zone: plan.Local}.Stored(f.Type)
	}
	return f.Shape()
}

// typeOfShape is the inverse of shapeOf.
func typeOfShape(s plan.Shape, sampled bool) valueType {
	if len(s.Of) == 0 {
		return typeOfField(&s.Field)
	}
	return valueType{name: expr.NestedType(s), shape: s.String(), sampled: sampled}
}

// typeOf returns the type of a field.
func (t *Table) typeOf(f *plan.Field) valueType {
	if declared, ok := declaredType(f); ok && t.DeclaresType != nil && t.DeclaresType(f.Name) {
		return declared
	}
	typ := typeOfField(f)
	if t.SampledShape != nil {
		if values, ok := strings.CutPrefix(t.SampledShape(f.Name), categoriesPrefix); ok && typ == textType {
			return valueType{name: f.Type, native: "enum", categories: values}
		}
		if native, ok := strings.CutPrefix(t.SampledShape(f.Name), NativePrefix); ok && typ == textType && !isCollation(native) {
			return valueType{name: f.Type, native: native}
		}
	}
	// A list of scalars, and a timestamp with a layout, have been inferred from the whole sample.
	if t.SampledShape == nil || typ != jsonType && typ != zonedType || f.Stored+f.Layout != "" {
		return typ
	}
	if sampled := typeOfShape(expr.ParseShape(t.SampledShape(f.Name)), true); sampled.kind() == typ.kind() {
		sampled.name = f.Type
		return sampled
	}
	return typ
}

func listOf(element valueType) valueType {
	if element.needsRegistry() {
		return valueTypeOf(types.List(element.logical))
	}
	return typeOfShape(plan.Shape{Field: plan.Field{Type: plan.List}, Of: []plan.Shape{shapeOf(element)}}, element.sampled)
}

func (t valueType) isList() bool { return t.kind() == expr.JSON && shapeOf(t).Type == plan.List }

// element returns the type of a list's elements or of a map's values, and JSON for any other type.
func (t valueType) element() valueType {
	if kind := t.logical.Kind; kind == types.ListKind || kind == types.MapKind {
		parts := t.logical.Members()
		return valueTypeOf(parts[len(parts)-1].Type)
	}
	if s := shapeOf(t); s.Type == plan.List || s.Type == plan.Map {
		return typeOfShape(s.Of[len(s.Of)-1], t.sampled)
	}
	return jsonType
}

// commonNestedType is commonType for nested values. It only allows differences that need no conversion.
func commonNestedType(a, b valueType) (_ valueType, ok bool) {
	if a.shape != b.shape && memberNames(a) != nil && memberNames(b) != nil {
		return commonStruct(a, b)
	}
	if !a.isList() || !b.isList() {
		a.sampled = a.sampled || b.sampled
		return a, a.shape == b.shape
	}
	element, ok := commonType(a.element(), b.element())
	return typeOfShape(shapeOf(listOf(element)), a.sampled || b.sampled), ok && (element.kind() != expr.Time || a.element() == b.element())
}

// commonStruct matches the members of two structs by name, and keeps the order of the first.
func commonStruct(a, b valueType) (_ valueType, ok bool) {
	shape, others, otherNames := shapeOf(a), shapeOf(b).Of, memberNames(b)
	shape.Of = slices.Clone(shape.Of)
	for i, m := range shape.Of {
		k := slices.Index(otherNames, m.Name)
		if k < 0 {
			return a, false
		}
		// Members can differ in the same ways as the elements of lists.
		list, ok := commonNestedType(listOf(typeOfShape(m, false)), listOf(typeOfShape(others[k], false)))
		if !ok {
			return a, false
		}
		shape.Of[i] = shapeOf(list.element())
		shape.Of[i].Name = m.Name
	}
	return typeOfShape(shape, a.sampled || b.sampled), len(shape.Of) == len(others)
}

// rejectOtherMembers returns value, but rejects the rows in which a struct has a member that its type lacks.
func rejectOtherMembers(whole, value *scalar) *scalar {
	const template = `(((sql_list_has_all({0}, sql_json_keys({1})) ?? true) or fail("a struct has a member that the sampled rows lack; ` +
		`list the members instead of .*, and read that one with ->>")) ? {2} : nil)`
	var known []*scalar
	for _, name := range memberNames(whole.typ) {
		known = append(known, textLiteral(name, whole.at))
	}
	return keepType(call(whole.at, ".*", template, makeList(whole.at, known, textType), whole, value), value.typ)
}

// withPlanType converts the text of a JSON expression so that its column has exactly the given nested type.
func withPlanType(text string, t valueType) string {
	shape := shapeOf(t)
	if t.sampled || expr.NestedType(shape) != t.name {
		shape = shapeOf(valueType{name: t.name})
	}
	if len(shape.Of) == 0 {
		return text
	}
	return "sql_as(" + text + ", " + quoted(shape.String()) + ")"
}

// quoted returns a string literal for use inside a template.
func quoted(text string) string {
	return strings.ReplaceAll(textLiteral(text, 0).template, "{", `\u007b`)
}

// part converts the part of a JSON value that a path such as ["items"][0] selects.
func part(at offset, whole *scalar, path string, shape plan.Shape, sampled bool) *scalar {
	typ, declared := typeOfShape(shape, sampled), shape.String()
	if typ.sampled { // Later rows may have other members and elements.
		declared = jsonType.name
	}
	// A value of the wrong type is a fault of the table, so it does not matter where the query finds it.
	s := infallible(call(at, "a member", "sql_as({0}"+path+", "+quoted(declared)+")", whole)).described(typ)
	s.path = path
	if typ == binaryType {
		return asBinary(s)
	}
	return s
}

// fromJSON gives a JSON value a type.
func fromJSON(s *scalar, typ valueType) *scalar {
	if typ.needsRegistry() {
		return fromJSON(s, typ.carrier()).described(typ)
	}
	if typ == jsonType {
		return s.described(typ)
	}
	return part(s.at, s, "", shapeOf(typ), typ.sampled)
}

func toJSON(s *scalar) *scalar {
	isNative := !s.typ.sortsAsText()
	template := "sql_to_json(string({0}))"
	switch kind := s.typ.kind(); {
	case kind == expr.JSON:
		return s
	case kind == expr.Float:
		template = "sql_json_of_float({0})"
	case kind == expr.String || s.typ.date:
		s, template = cast(s.at, s, textType), "sql_json_of_text({0})"
	case kind == expr.Time || kind == expr.Duration:
		template = "sql_json_of_text(string({0}))"
	}
	result := infallible(call(s.at, "a nested value", template, s))
	result.quotesNative = isNative
	return result
}

// child selects a part by a literal. A chain of these becomes one path, which a source can read on its own.
func child(at offset, s *scalar, key string, shape plan.Shape) *scalar {
	if s.path != "" {
		return part(at, s.args[0], s.path+"["+key+"]", shape, s.typ.sampled)
	}
	return part(at, s, "["+key+"]", shape, s.typ.sampled)
}

// member is s.name.
func member(at offset, s *scalar, name string) *scalar {
	if s.typ.kind() != expr.JSON || s.typ.isList() {
		fail(at, "only structs, maps and JSON have members; select the elements of a list with [1] or unnest", "a value of type %s has no member %q", s.typ, name)
	}
	if whole := s.typ.logical; whole.IsNested() {
		typ := s.typ.element().logicalType()
		if i := whole.Find(name); whole.Kind == types.StructKind && i >= 0 {
			typ = whole.Members()[i].Type
		}
		return partOf(s, typ, func(s *scalar) *scalar { return member(at, s, name) })
	}
	shape := shapeOf(s.typ.element())
	if whole := shapeOf(s.typ); whole.Type == plan.Struct {
		// Files that spell a member differently each add their own, which is null in the rows of the others.
		spellings := slices.DeleteFunc(memberNames(s.typ), func(m string) bool { return !strings.EqualFold(m, name) })
		if len(spellings) > 1 && !s.typ.sampled {
			fail(at, "->> reads one spelling as text; combine them as in coalesce(v->>'"+strings.Join(spellings, "', v->>'")+"')",
				"member %q is ambiguous, because the data has both %q and %q", name, spellings[0], spellings[1])
		}
		found := matching(whole.Of, name, func(m plan.Shape) string { return m.Name })
		if len(found) != 1 {
			fail(at, suggest(name, "members", memberNames(s.typ))+map[bool]string{true: " (->> reads a member that the first rows lack)"}[s.typ.sampled], "unknown member %q", name)
		}
		name, shape = found[0].Name, found[0]
	}
	// A path would unquote a JSON string, and gives dots and numbers a meaning of their own.
	if shape.Type == jsonType.name || strings.Contains(name, ".") || strings.Trim(name, "-0123456789") == "" {
		return fromJSON(jsonChild(at, s, textLiteral(name, at)), typeOfShape(shape, s.typ.sampled))
	}
	return child(at, s, quoted(name), shape)
}

func memberNames(t valueType) (names []string) {
	if s := shapeOf(t); s.Type == plan.Struct {
		for _, m := range s.Of {
			names = append(names, m.Name)
		}
	}
	return names
}

// subscript is s[key]. A list counts from 1, and JSON from 0.
func subscript(at offset, s, key *scalar) *scalar {
	switch shape := shapeOf(s.typ); {
	case shape.Type == plan.Map && !findsKeyByText(s, key):
		return typed(at, "map_extract_value", s, key)
	case s.typ == textType || s.typ.logical.Kind == types.ListKind:
		return typed(at, "list_extract", s, key)
	case key.op == opText:
		return member(at, s, key.literal)
	case shape.Type == plan.List && isPositive(key) && shape.Of[0].Type != jsonType.name:
		place, _ := strconv.ParseInt(key.literal, 10, 64) // It is an integer literal.
		return child(at, s, strconv.FormatInt(place-1, 10), shape.Of[0])
	case shape.Type == plan.List:
		return fromJSON(call(at, "a subscript", "sql_list_extract({0}, {1})", s, key), s.typ.element())
	case shape.Type == plan.Map:
		return fromJSON(jsonChild(at, s, cast(at, key, textType)), s.typ.element())
	case s.typ != jsonType:
		mismatch(at, "a subscript", s, key)
	}
	return jsonChild(at, s, key)
}

// findsKeyByText reports whether a template can look a key up in a map.
func findsKeyByText(m, key *scalar) bool {
	if needRegistry([]*scalar{m, key}) || key.typ.kind() != expr.Int && key.typ.kind() != expr.String {
		return false
	}
	isFromTable := m.path != "" || m.op == opColumn && m.column.origin.table != nil
	return isFromTable || m.typ.logicalType().Members()[0].Type.Contains(types.TextKind, types.IntegerKind, types.DateKind)
}

func jsonChild(at offset, s, key *scalar) *scalar {
	if key.typ.kind() == expr.Int {
		return call(at, "a JSON member", "sql_json_index({0}, {1})", s, key)
	}
	return call(at, "a JSON member", "sql_json_key({0}, {1})", s, adapt(key, textLiteral("", at)))
}

var jsonPathStep = regexp.MustCompile(`^(?:\.([^.\["*]+)|\."([^"\\]*)"|\[(-?\d{1,9})\])`)

// jsonExtract is s->key. A literal key may be a path such as $.items[0].name.
func jsonExtract(at offset, s, key *scalar) *scalar {
	if s.typ.kind() == expr.String || s.typ.name == "" {
		s = cast(at, s, jsonType)
	}
	if key.op != opText || strings.IndexAny(key.literal, "$/") != 0 {
		return jsonChild(at, s, key)
	}
	for rest := strings.TrimPrefix(key.literal, "$"); rest != ""; {
		m := jsonPathStep.FindStringSubmatch(rest)
		if m == nil {
			refuse(key.at, "write a path without wildcards, such as '$.items[0].name'", "this JSON path")
		}
		if rest = rest[len(m[0]):]; m[3] != "" {
			s = jsonChild(at, s, numberLiteral(m[3], at))
		} else {
			s = jsonChild(at, s, textLiteral(m[1]+m[2], at))
		}
	}
	return cast(at, s, jsonType)
}

// jsonText removes the quotes of a JSON string, and makes JSON's null a null.
func jsonText(s *scalar) *scalar { return call(s.at, "a JSON member", "sql_json_text({0})", s) }

const emptyList = `json("[]")`

// isEmptyList reports whether s is the literal [], which fits a list of any type.
func isEmptyList(s *scalar) bool {
	return s.typ.isList() && len(s.args) == 1 && s.args[0].template == emptyList
}

// makeList is ARRAY[…]. The type of the elements is taken from them if it is not given.
func makeList(at offset, elements []*scalar, typ valueType) *scalar {
	if typ.name == "" {
		elements, typ = unify(at, "ARRAY", elements...)
	}
	if len(elements) == 0 {
		return fromJSON(constant(emptyList, jsonType, at), listOf(typ))
	}
	if typ.needsRegistry() {
		return typed(at, "list_value", elements...)
	}
	return fromJSON(callAll(at, "list", mapAll(elements, func(s *scalar) *scalar { return toJSON(convert(s, typ)) })), listOf(typ))
}

// makeStruct binds struct_pack(name := value, …).
func (e *exprBinder) makeStruct(f *syntax.Call) *scalar {
	var args, values []*scalar
	var members []types.Member
	shape, sampled := plan.Shape{Field: plan.Field{Type: plan.Struct}}, false
	for _, n := range f.Args {
		name := e.defaultName(n)
		if named, ok := n.(*syntax.NamedArg); ok {
			name, n = named.Name, named.X
		}
		if name == "" || slices.ContainsFunc(shape.Of, func(m plan.Shape) bool { return m.Name == name }) {
			fail(n.Pos(), "write struct_pack(a := 1, b := 2)", "each member needs a name of its own")
		}
		value := e.bind(n)
		values = append(values, value)
		members = append(members, types.Member{Name: name, Type: value.logicalType()})
		m := shapeOf(value.typ)
		m.Name, sampled = name, sampled || value.typ.sampled
		shape.Of, args = append(shape.Of, m), append(args, toJSON(textLiteral(name, value.at)), toJSON(value))
	}
	if needRegistry(values) {
		return typedAs(f.Pos(), registry.Pack, types.Struct(members...), values...)
	}
	return part(f.Pos(), callAll(f.Pos(), "object", args), "", shape, sampled)
}

// comparesAsJSON reports whether the engine can compare elements of a type. Equal timestamps, intervals and nested
// values can have different texts.
func comparesAsJSON(t valueType) bool {
	return t.isNumber() || t == textType || t == binaryType || t.native == "enum" || t.native == "uuid" || t == boolType || t == dateType
}

// listFunction binds the functions that compute with the elements of lists. It returns nil for any other call.
func listFunction(at offset, name string, args []*scalar) *scalar {
	list, element := args[0], args[0].typ.element()
	switch kind, n := element.kind(), len(args); {
	case !comparesAsJSON(element) || kind == expr.Decimal:
	case (name == "list_has_any" || name == "list_has_all") && n == 2 && args[1].typ.isList() && args[1].typ.element().kind() == kind:
		return callAll(at, name, args)
	case n != 1:
	case name == "list_sort" || name == "list_distinct":
		return fromJSON(callAll(at, name, []*scalar{list, boolLiteral(element.isNumber(), at)}), list.typ)
	case name == "list_min" || name == "list_max":
		return subscript(at, listFunction(at, "list_distinct", args), intLiteral(map[string]int64{"list_min": 1, "list_max": -1}[name], at))
	case name == "list_sum" && kind == expr.Int:
		return callAll(at, "list_int_sum", args)
	case name == "list_sum" && kind == expr.Float:
		return callAll(at, name, args)
	case name == "list_avg" && element.isNumber():
		return call(at, name, "(sql_list_sum({0}) / sql_list_count({0}))", list)
	}
	return nil
}

// search calls a function that looks for a value in a list.
func search(at offset, function string, list, value *scalar) *scalar {
	if !list.typ.isList() {
		refuse(at, castToList, "searching in %s", list.typ)
	}
	element := list.typ.element()
	value = adapt(value, null(element, at))
	typ, ok := commonType(element, value.typ)
	if !ok || !comparesAsJSON(typ) {
		refuse(at, "use EXISTS with unnest", "searching for %s in %s", value.typ, list.typ)
	}
	return callAll(at, function, []*scalar{list, toJSON(value)})
}

// nestedFunction binds the functions whose types depend on a nested argument. It returns nil for any other call.
func nestedFunction(at offset, name string, args []*scalar) *scalar {
	switch n := len(args); {
	case name == "list_value":
		return makeList(at, args, valueType{})
	case name == "to_json" && n == 1:
		return cast(at, toJSON(args[0]), jsonType)
	case name == "json_extract" && n == 2:
		return jsonExtract(at, args[0], args[1])
	case name == "json_extract_string" && n == 2:
		return jsonText(jsonExtract(at, args[0], args[1]))
	case (name == "list_extract" || name == "struct_extract") && n == 2:
		return subscript(at, args[0], args[1])
	case (name == "list_contains" || name == "list_position") && n == 2:
		return search(at, name, args[0], args[1])
	case name == "map_keys" && n == 1 && shapeOf(args[0].typ).Type == plan.Map && shapeOf(args[0].typ).Of[0].Type == textType.name:
		return overloaded(at, "json_keys", args)
	case name == "map_values" && n == 1 && shapeOf(args[0].typ).Type == plan.Map:
		return fromJSON(call(at, name, "values({0})", args...), listOf(args[0].typ.element()))
	case n == 0 || !args[0].typ.isList():
	case name == "array_length" && (n == 1 || n == 2 && args[1].literal == "1"):
		return overloaded(at, "length", args[:1])
	case name == "list_slice":
		return fromJSON(callAll(at, name, args), args[0].typ)
	case name == "list_append" && n == 2:
		return nestedFunction(at, "list_concat", []*scalar{args[0], makeList(at, []*scalar{adapt(args[1], null(args[0].typ.element(), at))}, valueType{})})
	case name == "list_concat":
		lists, typ := unify(at, name, args...)
		return fromJSON(callAll(at, name, lists), typ)
	case name == "array_to_string" && slices.Contains([]expr.Kind{expr.String, expr.Int, expr.Bool}, args[0].typ.element().kind()):
		return callAll(at, "list_join", args)
	case name == "contains" && n == 2:
		return search(at, "list_contains", args[0], args[1])
	default:
		return listFunction(at, name, args)
	}
	return nil
}
