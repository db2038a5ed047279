package sql

import (
	"cmp"
	"slices"
	"strconv"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// Server supplies what a client of PostgreSQL expects of its database. Such a query cannot read files, and its results get
// PostgreSQL's names.
//
// Functions and parameters are expressions in SQL, which replace them during binding. The engine therefore needs to know
// nothing of a session.
type Server interface {
	// HasFunction also covers keywords such as current_user. Each type of object identifiers, such as regclass, has the
	// functions regclass_in and regclass_out, which convert from and to a name.
	HasFunction(name string) bool
	// Function returns an expression in which $1, $2 and so on stand for the arguments.
	Function(name string, args []Argument) (string, error)
	// ObjectType returns the type of a table's column if that is one of object identifiers, and otherwise "".
	ObjectType(table, column string) string
	// Parameter returns the value of $n, or "" if there is none.
	Parameter(n int) string
	// Describe receives the columns of the result. Their names need not be unique, so the steps use others.
	Describe(columns []types.Member)
}

// ServedCatalog is an optional interface of a Catalog.
type ServedCatalog interface {
	// Server may return nil.
	Server() Server
}

// Argument binds an argument of a call, and says whether it is a constant.
type Argument func() Constant

// Constant describes a null or a string. It is zero for any other value.
type Constant struct {
	IsNull, IsString bool
	Text             string
}

func (b *binder) isServerFunction(name string) bool {
	return b.server != nil && b.server.HasFunction(name)
}

// serverCall binds only the arguments that the function uses, because the plan must read each table that has been bound.
func (e *exprBinder) serverCall(at offset, name string, nodes ...syntax.Expr) *logical.Expr {
	enclosing := e.arguments
	values := slicesx.Map(nodes, func(n syntax.Expr) func() *logical.Expr {
		var value *logical.Expr
		return func() *logical.Expr {
			if value == nil {
				value = e.bindWith(enclosing, n)
			}
			return value
		}
	})
	body, err := e.server.Function(name, slicesx.Map(values, func(value func() *logical.Expr) Argument {
		return func() Constant {
			s := value()
			return Constant{IsNull: s.Op == logical.OpNull, IsString: s.Op == logical.OpText, Text: s.Literal}
		}
	}))
	if err != nil {
		fail(at, "", "%v", err)
	}
	return e.bindWith(values, parseInPlace(at, body))
}

func (e *exprBinder) bindWith(arguments []func() *logical.Expr, n syntax.Expr) *logical.Expr {
	defer func(enclosing []func() *logical.Expr) { e.arguments = enclosing }(e.arguments)
	e.arguments = arguments
	return e.bind(n)
}

func parseInPlace(at offset, text string) syntax.Expr {
	x, err := syntax.ParseExpression(text, syntax.At(at))
	if err != nil {
		fail(at, "", "%v", err)
	}
	return x
}

func (e *exprBinder) numberedParam(n *syntax.Param) *logical.Expr {
	if e.arguments != nil {
		return e.arguments[n.Number()-1]()
	}
	return e.bind(e.valueOfParam(n))
}

func (b *binder) valueOfParam(n *syntax.Param) syntax.Expr {
	if b.server == nil {
		refuse(n.Pos(), "write ${name}, and declare the parameter with @param", "a numbered parameter")
	}
	value := b.server.Parameter(n.Number())
	if value == "" {
		fail(n.Pos(), "", "there is no parameter %s", n.Name)
	}
	return parseInPlace(n.Pos(), value)
}

// withBoundCounts writes the values of parameters after LIMIT and OFFSET, because only a literal ends a scan early.
func (b *binder) withBoundCounts(q *syntax.Query) *syntax.Query {
	var literal func(n syntax.Expr) syntax.Expr
	literal = func(n syntax.Expr) syntax.Expr {
		switch x := n.(type) {
		case *syntax.Param:
			if x.Number() > 0 {
				return literal(b.valueOfParam(x))
			}
		case *syntax.Cast:
			if value := literal(x.X); smallInteger(value) > 0 && slices.Contains([]string{"int2", "int4", "int8"}, x.Type.Name) {
				return value
			}
		case *syntax.Literal:
			if _, err := strconv.ParseUint(x.Text, 10, 31); err == nil {
				return &syntax.Literal{At: x.At, Kind: syntax.Number, Text: x.Text}
			}
		}
		return n
	}
	if b.server == nil {
		return q
	}
	q = new(*q)
	q.Limit = literal(q.Limit)
	q.Offset = literal(q.Offset)
	return q
}

// objectCast binds the casts to and from PostgreSQL's object identifiers, which are integers here. It returns nil for any
// other cast.
func (e *exprBinder) objectCast(n *syntax.Cast) *logical.Expr {
	at, to := n.Pos(), n.Type.Name
	switch {
	case e.server == nil:
	case to == "oid":
		return e.bind(&syntax.Cast{At: n.At, X: n.X, Type: &syntax.Type{At: n.Type.At, Name: "int8"}})
	case e.isServerFunction(to + "_in"):
		value := e.bind(n.X)
		if logical.IsText(value.Type) {
			value = e.serverCall(at, to+"_in", &bound{value: value})
		}
		return cast(at, value, types.Int64)
	case typeAliases[to] == "varchar" || to == "varchar":
		if name := e.objectName(n.X); name != nil {
			return withinLength(name, n.Type)
		}
	}
	return nil
}

// objectName returns the name for an object identifier, such as x::regclass, and nil for any other expression.
func (e *exprBinder) objectName(node syntax.Expr) *logical.Expr {
	var typ string
	switch n := node.(type) {
	case *syntax.Cast:
		typ = n.Type.Name
	case *syntax.Name:
		table, path := e.scope.cutTable(n)
		if c := e.scope.find(n.Pos(), table, path[0].Spelling); c != nil {
			typ = c.objectType
		}
	}
	if !e.isServerFunction(typ + "_out") {
		return nil
	}
	return e.serverCall(node.Pos(), typ+"_out", node)
}

func (b *binder) markObjectColumns(table string, s source) {
	if b.server == nil {
		return
	}
	for i, c := range s.columns {
		s.columns[i].objectType = b.server.ObjectType(table, c.name)
	}
}

func (e *exprBinder) servedTarget(t *syntax.Target) target {
	value := e.objectName(t.Value)
	if value == nil {
		value = e.bind(t.Value)
	}
	return target{cmp.Or(t.Alias, e.ownName(t.Value), nameOfKind(t.Value)), value}
}

// ownName and nameOfKind follow FigureColname in PostgreSQL's parse_target.c.
func (e *exprBinder) ownName(node syntax.Expr) string {
	switch n := node.(type) {
	case *syntax.Call:
		return n.Name
	case *syntax.SessionValue:
		return n.Name
	case *syntax.List:
		return "array"
	case *syntax.Cast:
		return e.ownName(n.X)
	case *syntax.Case:
		return e.ownName(n.Else)
	case *syntax.Subquery:
		return nameOfSubquery(n)
	}
	return e.defaultName(node)
}

func nameOfSubquery(n *syntax.Subquery) string {
	s, isSelect := n.Query.Body.(*syntax.Select)
	switch {
	case n.Kind == syntax.Exists:
		return "exists"
	case n.Kind == syntax.Array:
		return "array"
	case !isSelect:
		return ""
	}
	withoutColumns := &exprBinder{scope: &scope{}}
	return cmp.Or(s.Targets[0].Alias, withoutColumns.ownName(s.Targets[0].Value))
}

func nameOfKind(node syntax.Expr) string {
	switch n := node.(type) {
	case *syntax.Case:
		return "case"
	case *syntax.Cast:
		if n.Type.Name == "list" {
			return n.Type.Of[0].Name
		}
		return n.Type.Name
	}
	return "?column?"
}

func (b *binder) describeToServer(q query) query {
	if b.server == nil {
		return q
	}
	b.server.Describe(slicesx.Map(q.outputs, func(o output) types.Member { return types.Member{Name: o.name, Type: o.column.Type} }))
	q.outputs = slices.Clone(q.outputs)
	for i := range q.outputs {
		q.outputs[i].name = "result_" + strconv.Itoa(i+1)
	}
	return q
}
