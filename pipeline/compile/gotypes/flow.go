package gotypes

import (
	"go/ast"
	"go/token"
	"go/types"
	"maps"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
)

// goFlow is a data-flow analysis that tracks row fields through the body of a step's function, statement by
// statement. A struct is tracked field by field if it has the type of an input or of the result. Any other value is
// tracked as a unit.
//
// The analysis tracks data dependencies but not control dependencies, so a field that only decides a branch does not
// contribute to the result. If a called function returns or stores a value, the value is assumed to derive from all
// arguments of the call. If a value could be modified in an untracked way, its origin is unknown.
type goFlow struct {
	info     *types.Info
	context  types.Object // the *sdk.Context parameter, which never retains row data
	inputs   map[types.Object]inputRow
	out      types.Object // the *Out parameter or the named result, if any
	outRow   *types.Struct
	rowTypes []*types.Struct // struct types of the inputs and the result
	// usesOutPointer is true if the function writes its result through the *Out parameter.
	usesOutPointer bool

	escaped      map[location]bool     // locations that other code may modify
	aliased      map[location]origin   // for each aliased location, the origins of all values stored there, regardless of order
	aliasedGrew  bool                  // aliased gained an origin in the current pass
	nonNilErrors map[types.Object]bool // error variables known to be non-nil at this point
	jumps        []*jumpStates         // one entry per enclosing loop or switch
	fields       map[string]origin     // origins of the fields of the returned rows
}

// inputRow is a parameter that holds an input row.
type inputRow struct {
	schema *graph.Schema
	right  bool
}

// location is a variable, or one field of a row variable.
type location struct {
	variable types.Object
	field    string // Go field name, or "" for the variable itself
}

// flowState holds the origin of each location at one point in the function. It is nil if that point is unreachable.
// A location that is not in the map still has its initial value.
type flowState map[location]origin

// jumpStates holds the merged states at the break and continue statements of a loop or switch.
type jumpStates struct {
	loop              bool
	breaks, continues flowState
}

// origin is the set of input fields that a value is derived from. It is immutable.
type origin struct {
	refs    []goRef
	unknown bool
}

// goRef identifies a field of an input row by its Go name.
type goRef struct {
	row   inputRow
	field string
}

func (o origin) union(p origin) origin {
	out := origin{slices.Clip(o.refs), o.unknown || p.unknown}
	for _, r := range p.refs {
		out.refs = slicesx.AppendNew(out.refs, r)
	}
	return out
}

// newGoFlow prepares the analysis from the function's parameters. It returns nil if the body contains constructs
// that the analysis does not support, such as closures, labels and goroutines.
func newGoFlow(info *types.Info, b *graph.Block, decl *ast.FuncDecl) *goFlow {
	u := &goFlow{
		info: info, inputs: map[types.Object]inputRow{}, usesOutPointer: b.Step.Pointers && b.Step.Kind == plan.StepMap,
		escaped: map[location]bool{}, aliased: map[location]origin{}, nonNilErrors: map[types.Object]bool{},
	}
	supported := true
	ast.Inspect(decl.Body, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.FuncLit, *ast.LabeledStmt, *ast.GoStmt, *ast.DeferStmt, *ast.SelectStmt:
			supported = false
		case *ast.BranchStmt:
			supported = supported && n.Tok != token.GOTO && n.Tok != token.FALLTHROUGH
		}
		return supported
	})
	if !supported {
		return nil
	}
	var params []types.Object
	for _, f := range decl.Type.Params.List {
		u.addRowType(f.Type)
		for _, n := range f.Names {
			params = append(params, info.Defs[n])
		}
		if len(f.Names) == 0 {
			params = append(params, nil)
		}
	}
	if b.Step.Context {
		u.context, params = params[0], params[1:]
	}
	u.inputs[params[0]] = inputRow{schema: b.InSchema}
	switch {
	case b.Step.Kind == plan.StepJoin:
		u.inputs[params[1]] = inputRow{schema: b.RightSchema, right: true}
	case u.usesOutPointer:
		u.out = params[1]
	}
	if result := decl.Type.Results.List[0]; !u.usesOutPointer {
		u.addRowType(result.Type)
		if len(result.Names) > 0 {
			u.out = info.Defs[result.Names[0]]
		}
	}
	u.outRow = u.rowTypes[len(u.rowTypes)-1]
	delete(u.inputs, nil) // an unnamed parameter cannot be used
	u.findAliases(decl.Body)
	return u
}

func (u *goFlow) addRowType(e ast.Expr) {
	t := u.info.Types[e].Type
	if p, ok := t.Underlying().(*types.Pointer); ok {
		t = p.Elem()
	}
	if st, ok := t.Underlying().(*types.Struct); ok {
		u.rowTypes = append(u.rowTypes, st)
	}
}

// rowStruct returns the struct type of a variable that is tracked field by field, or nil for any other variable. A
// pointer to a row is tracked only if it is a parameter.
func (u *goFlow) rowStruct(obj types.Object) *types.Struct {
	v, ok := obj.(*types.Var)
	if !ok || v.IsField() || isGlobal(v) {
		return nil
	}
	t := v.Type().Underlying()
	if p, ok := t.(*types.Pointer); ok && (u.inputs[v] != (inputRow{}) || v == u.out) {
		t = p.Elem().Underlying()
	}
	st, ok := t.(*types.Struct)
	if !ok || !slices.ContainsFunc(u.rowTypes, func(s *types.Struct) bool { return types.IdenticalIgnoreTags(s, st) }) {
		return nil
	}
	return st
}

// isGlobal reports whether v is a package-level variable, which outlives the call.
func isGlobal(v types.Object) bool { return v.Pkg() != nil && v.Parent() == v.Pkg().Scope() }

// run analyses the body and returns the origin of each result field, by Go name.
func (u *goFlow) run(body *ast.BlockStmt) map[string]origin {
	for u.aliasedGrew = true; u.aliasedGrew; {
		u.aliasedGrew, u.fields = false, map[string]origin{}
		u.block(flowState{}, body.List)
	}
	return u.fields
}

// load returns the origin of the value in a location.
func (u *goFlow) load(s flowState, p location) origin {
	if u.escaped[p] || u.escaped[location{variable: p.variable}] {
		return origin{unknown: true}
	}
	var initial origin
	if row, ok := u.inputs[p.variable]; ok && slices.ContainsFunc(row.schema.Fields, func(f plan.Field) bool { return f.GoName == p.field }) {
		initial.refs = []goRef{{row, p.field}}
	}
	if stored, ok := u.aliased[p]; ok {
		// The order of the stores is not tracked, so the initial value may or may not have been overwritten. If both
		// the initial value and a stored value come from input fields, the origin is therefore unknown.
		stored.unknown = stored.unknown || len(initial.refs) > 0 && len(stored.refs) > 0
		return stored.union(initial)
	}
	if o, ok := s[p]; ok {
		return o
	}
	return initial
}

// store sets the origin of a location if replace is true, and otherwise adds to it.
func (u *goFlow) store(s flowState, p location, from origin, replace bool) {
	if v, ok := p.variable.(*types.Var); !ok || v.Name() == "_" || v == u.context {
		return
	}
	if _, ok := u.aliased[p]; ok || isGlobal(p.variable) {
		u.storeAliased(p, from)
		return
	}
	if st := u.rowStruct(p.variable); st != nil && p.field == "" {
		for f := range st.Fields() {
			u.store(s, location{p.variable, f.Name()}, from, replace)
		}
		return
	}
	if !replace {
		from = u.load(s, p).union(from)
	}
	s[p] = from
}

// storeThroughPointer records a store through a pointer, which may point to any aliased location.
func (u *goFlow) storeThroughPointer(from origin, typ types.Type) {
	for p := range u.aliased {
		t := p.variable.Type()
		if st := u.rowStruct(p.variable); st != nil {
			for f := range st.Fields() {
				if f.Name() == p.field {
					t = f.Type()
				}
			}
		}
		a, basic := t.Underlying().(*types.Basic)
		b, ok := typ.Underlying().(*types.Basic)
		if !basic || !ok || a.Kind() == b.Kind() { // a pointer to one basic type cannot point to a different one
			u.storeAliased(p, from)
		}
	}
}

func (u *goFlow) storeAliased(p location, from origin) {
	previous := u.aliased[p]
	u.aliased[p] = previous.union(from)
	u.aliasedGrew = u.aliasedGrew || len(u.aliased[p].refs) > len(previous.refs) || from.unknown && !previous.unknown
}

// locationOf returns the location that an assignable expression refers to. whole is false if the expression refers
// to only part of the location. pointer is true if the expression dereferences a pointer, and so may refer to any
// aliased location.
func (u *goFlow) locationOf(e ast.Expr) (p location, whole, pointer bool) {
	whole = true
	for {
		switch x := e.(type) {
		case *ast.ParenExpr:
			e = x.X
		case *ast.Ident:
			obj := u.info.Defs[x]
			if obj == nil {
				obj = u.info.Uses[x]
			}
			return location{variable: obj}, whole, pointer
		case *ast.StarExpr:
			if u.rowVariable(x) == nil {
				whole, pointer = false, true
			}
			e = x.X
		case *ast.SelectorExpr:
			if obj := u.rowVariable(x.X); obj != nil && u.isDirectField(x) {
				return location{obj, x.Sel.Name}, whole, pointer
			}
			if u.info.Selections[x] == nil { // a package-qualified identifier
				return location{variable: u.info.Uses[x.Sel]}, whole, pointer
			}
			whole, pointer = false, pointer || isPointer(u.info.TypeOf(x.X))
			e = x.X
		case *ast.IndexExpr:
			whole, e = false, x.X
		case *ast.SliceExpr:
			whole, e = false, x.X
		default:
			return location{}, false, true
		}
	}
}

// rowVariable returns the row variable that e refers to as r, (r) or *r, or nil if there is none.
func (u *goFlow) rowVariable(e ast.Expr) types.Object {
	e = ast.Unparen(e)
	if star, ok := e.(*ast.StarExpr); ok {
		e = ast.Unparen(star.X)
	}
	if id, ok := e.(*ast.Ident); ok && u.rowStruct(u.info.Uses[id]) != nil {
		return u.info.Uses[id]
	}
	return nil
}

// isDirectField reports whether a selector refers to a field of the struct itself, rather than to a method or a
// field of an embedded struct.
func (u *goFlow) isDirectField(x *ast.SelectorExpr) bool {
	sel := u.info.Selections[x]
	return sel != nil && sel.Kind() == types.FieldVal && len(sel.Index()) == 1
}

// merge returns the state at the point where two control-flow paths join.
func (u *goFlow) merge(a, b flowState) flowState {
	if a == nil || b == nil {
		return maps.Clone(firstNonNil(a, b))
	}
	out := flowState{}
	for _, s := range []flowState{a, b} {
		for p := range s {
			out[p] = u.load(a, p).union(u.load(b, p))
		}
	}
	return out
}

func firstNonNil(a, b flowState) flowState {
	if a == nil {
		return b
	}
	return a
}

// size returns a measure that increases whenever the state gains information.
func (s flowState) size() int {
	n := len(s)
	for _, o := range s {
		n += len(o.refs)
		if o.unknown {
			n++
		}
	}
	return n
}
