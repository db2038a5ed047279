package sql

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// The engine holds lists, structs and maps as JSON. The binder knows their types, and converts each part that a query reads.

// part converts the part of a JSON value that a path of literal keys selects. shape is how that part is stored.
func part(at offset, whole *logical.Expr, path []*logical.Expr, typ types.Type, shape plan.Shape) *logical.Expr {
	switch {
	case logical.IsSampled(typ): // Later rows may have other members and elements.
		shape = logical.ShapeOf(types.JSON)
	case typ == types.Uint(64): // The engine reads it as a decimal.
		typ = types.Int(128)
	case typ == types.Time:
		return castByKernel(at, part(at, whole, path, types.Text, logical.ShapeOf(types.Text)), typ)
	}
	s := callAs(at, registry.Part, typ, slices.Concat([]*logical.Expr{whole, textLiteral(shape.String(), at)}, path)...).Described(typ)
	if typ == types.Binary {
		return asBinary(s)
	}
	return s
}

// fromJSON gives a JSON value a type.
func fromJSON(s *logical.Expr, typ types.Type) *logical.Expr {
	if typ == types.JSON {
		return s.As(typ)
	}
	return part(s.At, s, nil, typ, logical.ShapeOf(typ))
}

// toJSON returns the text that a nested value holds for s.
func toJSON(s *logical.Expr) *logical.Expr {
	function := "$json_of_number"
	switch t := s.Type; {
	case logical.IsJSON(t):
		return s
	case logical.NeedsKernels(t):
		return conversion(s.At, call(s.At, registry.Encode, s), types.JSON)
	case t.Kind == types.FloatKind:
		function = "$json_of_float"
	case t.Kind == types.TimestampKind && !t.Zoned:
		return callAs(s.At, "$json_of_local", types.JSON, s)
	case t.Zoned || t == types.Duration:
		function = "$json_of_time"
	case t == types.Date || logical.AreHeldAlike(t, types.Text):
		function = "$json_of_text"
		s = cast(s.At, s, types.Text)
	}
	return infallible(callAs(s.At, function, types.JSON, s))
}

// jsonOf is to_json. Unlike toJSON, it writes a time of day or an interval as a cast to text does.
func jsonOf(at offset, s *logical.Expr) *logical.Expr {
	held := toJSON(s)
	if s.Type.IsNested() {
		held = part(at, s, nil, types.JSON, logical.ShapeOf(types.JSON))
	}
	if logical.IsSampled(s.Type) || !logical.NeedsKernels(s.Type) {
		return held
	}
	return castByKernel(at, s, types.JSON)
}

// child selects the ith part of a type by a literal. A chain of these becomes one path, which a source can read on its own.
func child(at offset, s, key *logical.Expr, i int) *logical.Expr {
	typ, shape := logical.PartType(s.Type, i), logical.ShapeOf(s.Type).Of[i]
	if path := logical.PathOf(s); path != nil {
		return part(at, s.Args[0], append(path, key), typ, shape)
	}
	return part(at, s, []*logical.Expr{key}, typ, shape)
}

// typedPart is like fromJSON, for a part of a list, a struct or a map. Its null is SQL's, even if its type is JSON.
func typedPart(s *logical.Expr, typ types.Type) *logical.Expr {
	if typ != types.JSON {
		return fromJSON(s, typ)
	}
	return callAs(s.At, "$json_or_null", typ, s)
}

// member is s.name.
func member(at offset, s *logical.Expr, name string) *logical.Expr {
	const mapValue = 1
	i := mapValue
	switch s.Type.Kind {
	case types.JSONKind:
		return jsonChild(at, s, textLiteral(name, at))
	case types.StructKind:
		i = findMember(at, s.Type, name)
		name = s.Type.Members()[i].Name
	case types.MapKind:
	default:
		fail(at, "only structs, maps and JSON have members; select the elements of a list with [1] or unnest", "a value of type %s has no member %q", typeName(s.Type), name)
	}
	// A path would unquote a JSON string, and gives dots and numbers a meaning of their own.
	if typ := logical.PartType(s.Type, i); typ == types.JSON || strings.Contains(name, ".") || strings.Trim(name, "-0123456789") == "" {
		return typedPart(jsonChild(at, s, textLiteral(name, at)), typ)
	}
	return child(at, s, textLiteral(name, at), i)
}

func findMember(at offset, t types.Type, name string) int {
	// Files that spell a member differently each add their own, which is null in the rows of the others.
	spellings := slices.DeleteFunc(memberNames(t), func(m string) bool { return !strings.EqualFold(m, name) })
	if len(spellings) > 1 && !logical.IsSampled(t) {
		fail(at, "->> reads one spelling as text; combine them as in coalesce(v->>'"+strings.Join(spellings, "', v->>'")+"')",
			"member %q is ambiguous, because the data has both %q and %q", name, spellings[0], spellings[1])
	}
	if len(spellings) == 1 || slices.Contains(spellings, name) {
		return t.Find(name)
	}
	hint := suggest(name, "members", memberNames(t))
	if logical.IsSampled(t) {
		hint += " (->> reads a member that the first rows lack)"
	}
	fail(at, hint, "unknown member %q", name)
	return -1
}

func memberNames(t types.Type) []string {
	if t.Kind != types.StructKind {
		return nil
	}
	return slicesx.Map(t.Members(), func(m types.Member) string { return m.Name })
}

// rejectOtherMembers returns value, but rejects the rows in which a struct has a member that its type lacks.
func rejectOtherMembers(whole, value *logical.Expr) *logical.Expr {
	known := slicesx.Map(memberNames(whole.Type), func(name string) *logical.Expr { return textLiteral(name, whole.At) })
	return selection(whole.At, "$check_members", value.Type, makeList(whole.At, known, types.Text), whole, value)
}

// subscript is s[key]. A list counts from 1, and JSON from 0.
func subscript(at offset, s, key *logical.Expr) *logical.Expr {
	switch kind := s.Type.Kind; {
	case kind == types.MapKind && !findsKeyByText(s, key):
		return call(at, "map_extract_value", s, key)
	case !logical.IsJSON(s.Type):
		return call(at, "list_extract", s, key)
	case key.Op == logical.OpText:
		return member(at, s, key.Literal)
	case kind == types.ListKind && logical.IsPositive(key) && s.Type.Element() != types.JSON:
		place, _ := strconv.ParseInt(key.Literal, 10, 64) // It is an integer literal.
		return child(at, s, logical.IntLiteral(place-1, at), 0)
	case kind == types.ListKind && logical.IsInteger(logical.OrInt(key.Type)):
		return typedPart(callAs(at, "$list_extract", types.JSON, s, key), logical.ElementOf(s.Type))
	case kind == types.MapKind:
		return typedPart(jsonChild(at, s, cast(at, key, types.Text)), logical.ElementOf(s.Type))
	case kind != types.JSONKind:
		mismatch(at, "a subscript", s, key)
	}
	return jsonChild(at, s, key)
}

// findsKeyByText reports whether a key can be looked up in the JSON text of a map.
func findsKeyByText(m, key *logical.Expr) bool {
	keys := m.Type.Members()[0].Type
	if logical.IsText(key.Type) {
		return logical.IsText(keys) || key.Op == logical.OpText && (logical.IsInteger(keys) || keys == types.Date)
	}
	return logical.IsInteger(key.Type) && (logical.IsInteger(keys) || logical.IsText(keys))
}

func jsonChild(at offset, s, key *logical.Expr) *logical.Expr {
	if !logical.IsJSON(s.Type) || !logical.IsInteger(logical.OrInt(key.Type)) && !logical.IsText(key.Type) {
		mismatch(at, "a JSON member", s, key)
	}
	if logical.IsInteger(key.Type) {
		return callAs(at, "$json_index", types.JSON, s, key)
	}
	return callAs(at, "$json_key", types.JSON, s, adapt(key, textLiteral("", at)))
}

const compareJSONHint = "JSON and a database's own types have no order here; give a member a type, as in x.name::bigint, or take its text, as in x->>'name'"

// describeJSON names a type that cannot be compared.
func describeJSON(t types.Type) string {
	if t == types.JSON {
		return "JSON"
	}
	return fmt.Sprintf("a nested value of type %.200s", t)
}

// jsonOperator binds PostgreSQL's operators on JSON, and on structs, which may have been inferred from it. It returns nil for any other.
func jsonOperator(at offset, name string, l, r *logical.Expr) *logical.Expr {
	isDocument := func(s *logical.Expr) bool {
		return s.Type == types.JSON || s.Type.Kind == types.StructKind
	}
	asJSON := func(s *logical.Expr) *logical.Expr {
		if isDocument(s) {
			return cast(at, s, types.JSON)
		}
		return s
	}
	if registry.Signatures(registry.OnJSON+name) == nil || !isDocument(l) && (name != "<@" || !isDocument(r)) {
		return nil
	}
	return call(at, registry.OnJSON+name, asJSON(l), asJSON(r))
}

// refuseAmbiguousKey refuses the literals that are keys for PostgreSQL, but paths for DuckDB.
func (b *binder) refuseAmbiguousKey(key *logical.Expr) {
	if !b.Postgres && key.Op == logical.OpText && (key.Literal == "" || key.Literal[0] == '"') {
		refuse(key.At, "write a path, such as '$' or '$.\"a b\"', or select a key with x['…']", "a key that is empty or begins with a quote")
	}
}

// jsonExtract is s->key. The key may be a path such as $.items[0].name.
func jsonExtract(at offset, s, key *logical.Expr) *logical.Expr {
	if logical.IsText(s.Type) || s.Type == types.Null {
		s = cast(at, s, types.JSON)
	}
	if !logical.IsText(key.Type) {
		return jsonChild(at, s, key)
	}
	if key.Op != logical.OpText || strings.HasPrefix(key.Literal, "/") {
		return call(at, "json_extract", s.As(types.JSON), key.As(types.Text))
	}
	path, err := registry.ParseJSONPath(key.Literal)
	if err != nil {
		refuse(key.At, "write a path without wildcards, such as '$.items[0].name'", "this JSON path")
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
func jsonText(s *logical.Expr) *logical.Expr { return callAs(s.At, "$json_text", types.Text, s) }

const emptyList = `json("[]")`

// isEmptyList reports whether s is the literal [], which fits a list of any type.
func isEmptyList(s *logical.Expr) bool {
	return s.Function() == registry.Part && s.Type.Kind == types.ListKind && s.Args[0].Spelling == emptyList
}

// makeList is ARRAY[…]. The type of the elements is taken from them if it is not given.
func makeList(at offset, elements []*logical.Expr, typ types.Type) *logical.Expr {
	if typ == types.Null {
		elements, typ = unify(at, "ARRAY", elements...)
	}
	if len(elements) == 0 {
		return newNested(logical.Constant(emptyList, types.JSON, at), logical.ListOf(typ))
	}
	parts := slicesx.Map(elements, func(s *logical.Expr) *logical.Expr { return toJSON(convert(s, typ)) })
	return newNested(callAs(at, "$list", types.JSON, parts...), logical.ListOf(typ))
}

func newNested(s *logical.Expr, typ types.Type) *logical.Expr {
	if !logical.IsStorable(typ) {
		refuse(s.At, "use fewer levels and members", "such a large type")
	}
	return fromJSON(s, typ)
}

// makeStruct binds struct_pack(name := value, …).
func (e *exprBinder) makeStruct(f *syntax.Call) *logical.Expr {
	if len(f.Args) == 0 {
		refuse(f.Pos(), "write '{}'::json", "a struct without members")
	}
	return structOfTargets(f.Pos(), slicesx.Map(f.Args, e.namedValue))
}

func structOfTargets(at offset, targets []target) *logical.Expr {
	var args []*logical.Expr
	var members []types.Member
	for _, t := range targets {
		if t.name == "" || slices.ContainsFunc(members, func(m types.Member) bool { return m.Name == t.name }) {
			fail(t.value.At, "write struct_pack(a := 1, b := 2)", "each member needs a name of its own")
		}
		members = append(members, types.Member{Name: t.name, Type: logical.OrInt(t.value.Type)})
		args = append(args, toJSON(textLiteral(t.name, at)), toJSON(t.value))
	}
	return newNested(callAs(at, "$object", types.JSON, args...), logical.StructOf(members))
}

// reshaped gives a JSON value a nested type that its text already fits.
func reshaped(s *logical.Expr, t types.Type) *logical.Expr {
	if shape := logical.DeclaredShape(t); shape != "" {
		s = infallible(callAs(s.At, "$reshape", t, s, textLiteral(shape, s.At)))
	}
	return s.As(t)
}
