package sql

import (
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// The engine holds lists, structs and maps as JSON. The binder knows their types, and converts each part that a query reads.

// part converts the part of a JSON value that a path of literal keys selects. shape is how that part is stored.
func part(at offset, whole *scalar, path []*scalar, typ types.Type, shape plan.Shape) *scalar {
	switch {
	case isSampled(typ): // Later rows may have other members and elements.
		shape = shapeOf(types.JSON)
	case typ == types.Uint(64): // The engine reads it as a decimal.
		typ = types.Int(128)
	case typ == types.Time:
		return castByKernel(at, part(at, whole, path, types.Text, shapeOf(types.Text)), typ)
	}
	s := callAs(at, registry.Part, typ, slices.Concat([]*scalar{whole, textLiteral(shape.String(), at)}, path)...).described(typ)
	if typ == types.Binary {
		return asBinary(s)
	}
	return s
}

// pathOf returns the keys by which s is selected from its first argument, or nil.
func pathOf(s *scalar) []*scalar {
	if s.function() != registry.Part || len(s.args) == 2 {
		return nil
	}
	return slices.Clip(s.args[2:])
}

// fromJSON gives a JSON value a type.
func fromJSON(s *scalar, typ types.Type) *scalar {
	if typ == types.JSON {
		return s.as(typ)
	}
	return part(s.at, s, nil, typ, shapeOf(typ))
}

// toJSON returns the text that a nested value holds for s.
func toJSON(s *scalar) *scalar {
	function := "$json_of_number"
	switch t := s.typ; {
	case isJSON(t):
		return s
	case needsKernels(t):
		return conversion(s.at, call(s.at, registry.Encode, s), types.JSON)
	case t.Kind == types.FloatKind:
		function = "$json_of_float"
	case t.Kind == types.TimestampKind && !t.Zoned:
		return corrected(callAs(s.at, "$json_of_local", types.JSON, s), callAs(s.at, "$json_of_time", types.JSON, s), "")
	case t.Zoned || t == types.Duration:
		function = "$json_of_time"
	case t == types.Date || areHeldAlike(t, types.Text):
		function = "$json_of_text"
		s = cast(s.at, s, types.Text)
	}
	return infallible(callAs(s.at, function, types.JSON, s))
}

// jsonOf is to_json. Unlike toJSON, it writes each scalar as a cast to text does.
func jsonOf(at offset, s *scalar) *scalar {
	held := toJSON(s)
	if s.typ.IsNested() {
		held = part(at, s, nil, types.JSON, shapeOf(types.JSON))
	}
	if isSampled(s.typ) || !s.typ.Contains(types.TimestampKind, types.TimeKind, types.IntervalKind) {
		return held
	}
	return corrected(castByKernel(at, s, types.JSON), held, "")
}

// child selects the ith part of a type by a literal. A chain of these becomes one path, which a source can read on its own.
func child(at offset, s, key *scalar, i int) *scalar {
	typ, shape := partType(s.typ, i), shapeOf(s.typ).Of[i]
	if path := pathOf(s); path != nil {
		return part(at, s.args[0], append(path, key), typ, shape)
	}
	return part(at, s, []*scalar{key}, typ, shape)
}

// typedPart is like fromJSON, for a part of a list, a struct or a map. Its null is SQL's, even if its type is JSON.
func typedPart(s *scalar, typ types.Type) *scalar {
	if typ != types.JSON {
		return fromJSON(s, typ)
	}
	return corrected(callAs(s.at, "$json_or_null", typ, s), s, "a null in this place counts as a value")
}

// member is s.name.
func member(at offset, s *scalar, name string) *scalar {
	const mapValue = 1
	i := mapValue
	switch s.typ.Kind {
	case types.JSONKind:
		return jsonChild(at, s, textLiteral(name, at))
	case types.StructKind:
		i = findMember(at, s.typ, name)
		name = s.typ.Members()[i].Name
	case types.MapKind:
	default:
		fail(at, "only structs, maps and JSON have members; select the elements of a list with [1] or unnest", "a value of type %s has no member %q", typeName(s.typ), name)
	}
	// A path would unquote a JSON string, and gives dots and numbers a meaning of their own.
	if typ := partType(s.typ, i); typ == types.JSON || strings.Contains(name, ".") || strings.Trim(name, "-0123456789") == "" {
		return typedPart(jsonChild(at, s, textLiteral(name, at)), typ)
	}
	return child(at, s, textLiteral(name, at), i)
}

func findMember(at offset, t types.Type, name string) int {
	// Files that spell a member differently each add their own, which is null in the rows of the others.
	spellings := slices.DeleteFunc(memberNames(t), func(m string) bool { return !strings.EqualFold(m, name) })
	if len(spellings) > 1 && !isSampled(t) {
		fail(at, "->> reads one spelling as text; combine them as in coalesce(v->>'"+strings.Join(spellings, "', v->>'")+"')",
			"member %q is ambiguous, because the data has both %q and %q", name, spellings[0], spellings[1])
	}
	if len(spellings) == 1 || slices.Contains(spellings, name) {
		return t.Find(name)
	}
	hint := suggest(name, "members", memberNames(t))
	if isSampled(t) {
		hint += " (->> reads a member that the first rows lack)"
	}
	fail(at, hint, "unknown member %q", name)
	return -1
}

func memberNames(t types.Type) []string {
	if t.Kind != types.StructKind {
		return nil
	}
	return mapAll(t.Members(), func(m types.Member) string { return m.Name })
}

// rejectOtherMembers returns value, but rejects the rows in which a struct has a member that its type lacks.
func rejectOtherMembers(whole, value *scalar) *scalar {
	known := mapAll(memberNames(whole.typ), func(name string) *scalar { return textLiteral(name, whole.at) })
	return selection(whole.at, "$check_members", value.typ, makeList(whole.at, known, types.Text), whole, value)
}

// subscript is s[key]. A list counts from 1, and JSON from 0.
func subscript(at offset, s, key *scalar) *scalar {
	switch kind := s.typ.Kind; {
	case kind == types.MapKind && !findsKeyByText(s, key):
		return call(at, "map_extract_value", s, key)
	case !isJSON(s.typ):
		return call(at, "list_extract", s, key)
	case key.op == opText:
		return member(at, s, key.literal)
	case kind == types.ListKind && isPositive(key) && s.typ.Element() != types.JSON:
		place, _ := strconv.ParseInt(key.literal, 10, 64) // It is an integer literal.
		return child(at, s, intLiteral(place-1, at), 0)
	case kind == types.ListKind && isInteger(orInt(key.typ)):
		return typedPart(callAs(at, "$list_extract", types.JSON, s, key), elementOf(s.typ))
	case kind == types.MapKind:
		return typedPart(jsonChild(at, s, cast(at, key, types.Text)), elementOf(s.typ))
	case kind != types.JSONKind:
		mismatch(at, "a subscript", s, key)
	}
	return jsonChild(at, s, key)
}

// findsKeyByText reports whether a key can be looked up in the JSON text of a map.
func findsKeyByText(m, key *scalar) bool {
	keys := m.typ.Members()[0].Type
	if isText(key.typ) {
		return isText(keys) || key.op == opText && (isInteger(keys) || keys == types.Date)
	}
	return isInteger(key.typ) && (isInteger(keys) || isText(keys))
}

func jsonChild(at offset, s, key *scalar) *scalar {
	if !isJSON(s.typ) || !isInteger(orInt(key.typ)) && !isText(key.typ) {
		mismatch(at, "a JSON member", s, key)
	}
	if isInteger(key.typ) {
		return callAs(at, "$json_index", types.JSON, s, key)
	}
	return callAs(at, "$json_key", types.JSON, s, adapt(key, textLiteral("", at)))
}

// jsonExtract is s->key. The key may be a path such as $.items[0].name.
func jsonExtract(at offset, s, key *scalar) *scalar {
	if isText(s.typ) || s.typ == types.Null {
		s = cast(at, s, types.JSON)
	}
	if !isText(key.typ) {
		return jsonChild(at, s, key)
	}
	if key.op != opText || strings.HasPrefix(key.literal, "/") {
		return corrected(call(at, "json_extract", s.as(types.JSON), key.as(types.Text)), jsonChild(at, s, key), "")
	}
	path, err := registry.ParseJSONPath(key.literal)
	if err != nil {
		refuse(key.at, "write a path without wildcards, such as '$.items[0].name'", "this JSON path")
	}
	for _, step := range path {
		if step.IsIndex {
			s = jsonChild(at, s, numberLiteral(step.Key, at))
		} else {
			s = jsonChild(at, s, textLiteral(step.Key, at))
		}
	}
	return cast(at, s, types.JSON)
}

// jsonText removes the quotes of a JSON string, and makes JSON's null a null.
func jsonText(s *scalar) *scalar { return callAs(s.at, "$json_text", types.Text, s) }

const emptyList = `json("[]")`

// isEmptyList reports whether s is the literal [], which fits a list of any type.
func isEmptyList(s *scalar) bool {
	return s.function() == registry.Part && s.typ.Kind == types.ListKind && s.args[0].spelling == emptyList
}

// makeList is ARRAY[…]. The type of the elements is taken from them if it is not given.
func makeList(at offset, elements []*scalar, typ types.Type) *scalar {
	if typ == types.Null {
		elements, typ = unify(at, "ARRAY", elements...)
	}
	if len(elements) == 0 {
		return newNested(constant(emptyList, types.JSON, at), listOf(typ))
	}
	parts := mapAll(elements, func(s *scalar) *scalar { return toJSON(convert(s, typ)) })
	return newNested(callAs(at, "$list", types.JSON, parts...), listOf(typ))
}

func newNested(s *scalar, typ types.Type) *scalar {
	if !isStorable(typ) {
		refuse(s.at, "use fewer levels and members", "such a large type")
	}
	return fromJSON(s, typ)
}

// makeStruct binds struct_pack(name := value, …).
func (e *exprBinder) makeStruct(f *syntax.Call) *scalar {
	return structOfTargets(f.Pos(), mapAll(f.Args, func(n syntax.Expr) target {
		if named, ok := n.(*syntax.NamedArg); ok {
			return target{named.Name, e.bind(named.X)}
		}
		return target{e.defaultName(n), e.bind(n)}
	}))
}

func structOfTargets(at offset, targets []target) *scalar {
	var args []*scalar
	var members []types.Member
	for _, t := range targets {
		if t.name == "" || slices.ContainsFunc(members, func(m types.Member) bool { return m.Name == t.name }) {
			fail(t.value.at, "write struct_pack(a := 1, b := 2)", "each member needs a name of its own")
		}
		members = append(members, types.Member{Name: t.name, Type: orInt(t.value.typ)})
		args = append(args, toJSON(textLiteral(t.name, at)), toJSON(t.value))
	}
	return newNested(callAs(at, "$object", types.JSON, args...), structOf(members))
}
