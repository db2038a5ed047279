package sql

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// Session is an optional interface of a Catalog.
type Session interface {
	Settings() logical.Settings
	// DividesIntegers reports whether / on two integers returns an integer.
	DividesIntegers() bool
	// DeclareStart adds the parameter plan.RunStarted, which the query uses at an offset. It returns false for a stream,
	// in which a fixed time would mislead, and if a parameter of another type has the name.
	DeclareStart(at int) bool
	// ConstantParam returns the type and text of a parameter that has one of the ConstantTypes, or an empty type.
	ConstantParam(name string) (typ, text string)
	// WindowZone returns the time zone to whose days windows of time are aligned, or "".
	WindowZone() string
}

// ConstantTypes are the types of parameters that only a query can have. They are compiled as constants.
var ConstantTypes = []string{"decimal", "date", "timestamp", "bytes", "null"}

// exprBinder binds the expressions of one clause.
type exprBinder struct {
	*binder
	scope *scope
	with  *withQuery
	stmt  syntax.Select // for its aliases and named windows
	// grouping and windows collect the calls of aggregate and window functions. They are nil where such a call is not
	// allowed, and clause then names the place.
	grouping *grouping
	windows  *windows
	clause   string
	// expansion collects the calls of unnest. It is nil outside the select list.
	expansion *expansion
	// expanding holds the aliases whose expressions are being bound.
	expanding []*syntax.Target
	// cell holds the conditions that a pivot adds to each aggregate.
	cell []*logical.Expr
}

// in returns a binder for a place that allows neither aggregate nor window functions.
func (e *exprBinder) in(clause string) *exprBinder {
	c := e.outsideLambdas()
	c.grouping, c.windows, c.expansion, c.clause = nil, nil, nil, clause
	return c
}

func (e *exprBinder) bindAll(nodes []syntax.Expr) []*logical.Expr {
	return slicesx.Map(nodes, e.bind)
}

func (e *exprBinder) bind(node syntax.Expr) *logical.Expr {
	if b, ok := node.(*bound); ok {
		return b.value
	}
	s := *settle(e.checkedPart(e.bindNode(node)))
	s.Written = cmp.Or(e.statement.Written(node), s.Written)
	if _, isCall := node.(*syntax.Call); isCall && s.Op == logical.OpColumn && s.Column.Origin.Table == nil && s.Column.Written == "" {
		s.Column.Written = s.Label()
	}
	return &s
}

func (e *exprBinder) bindNode(node syntax.Expr) *logical.Expr {
	at := node.Pos()
	switch n := node.(type) {

	case *syntax.Literal:
		if n.Kind == syntax.Number && longInteger().MatchString(n.Text) {
			refuse(at, "add e0 to make it a float", "an integer with more than %d digits", types.MaxDigits)
		}
		if e.Postgres && n.Kind == syntax.Number {
			return postgresLiteral(n.Text, at)
		}
		e.refuseQuotedParam(n)
		return literalOf(n)
	case *syntax.Name:
		return e.column(n)
	case *syntax.Param:
		if strings.HasPrefix(n.Name, "$") {
			return e.numberedParam(n)
		}
		return e.param(at, n.Name)
	case *syntax.SessionValue:
		if e.isServerFunction(n.Name) {
			return e.serverCall(at, n.Name)
		}
		return e.sessionValue(n)
	case *syntax.Unary:
		return unary(at, n.Op, signed(e.bind(n.X)))
	case *syntax.Binary:
		return e.operator(at, n.Op, n.Left, n.Right)
	case *syntax.Logical:
		return e.connective(n)
	case *syntax.Is:
		return truthTest(n.Test, e.bind(n.X))
	case *syntax.NotDistinct:
		left, right := e.comparands(at, e.row(n.Left), e.row(n.Right))
		return logical.And(pairwise(at, left, right, func(l, r *logical.Expr) *logical.Expr { return same(at, l, r) })...)
	case *syntax.Between:
		return e.between(n)
	case *syntax.In:
		return e.inList(at, n.X, n.List)
	case *syntax.Match:
		return e.patternTest(n)
	case *syntax.Quantified:
		return e.quantified(n)
	case *syntax.Subquery:
		return e.subquery(n)
	case *syntax.Case:
		return e.caseExpr(n)
	case *syntax.Cast:
		if s := e.objectCast(n); s != nil {
			return s
		}
		if text := intervalText(n); text != "" && (!n.Try || isInterval(text)) {
			return intervalOfText(text, n.Type.Pos())
		}
		if n.Try && n.Type.HasLength {
			refuse(n.Type.Pos(), "remove the length, and test len(list)", "TRY_CAST to a list with a length")
		}
		return e.castExpr(&syntax.Cast{At: n.At, X: withNamedRows(n.X, n.Type), Type: n.Type, Try: n.Try})
	case *syntax.Comprehension:
		return e.comprehension(n)
	case *syntax.List:
		return makeList(at, e.bindAll(n.Elements), types.Null)
	case *syntax.Member:
		return member(at, e.bind(n.X), n.Name.Spelling)
	case *syntax.Index:
		if isRow(n.X) {
			return e.nthMember(n.X, n.Key)
		}
		whole, key := e.bind(n.X), e.bind(n.Key)
		e.checkSubscript(at, n.X, whole, key)
		return subscript(at, whole, e.postgresIndex(whole, key))
	case *syntax.Slice:
		return e.slice(n)
	case *syntax.Call:
		return e.function(n)
	case *syntax.Row:
		refuse(at, "name its members, as in struct_pack(a, b), or cast it to a STRUCT", "a row as a value")
	case *syntax.NamedArg:
		refuse(at, "pass the arguments in their order", "a named argument of this function")
	case *syntax.Star:
		refuse(at, "list the columns", "* in an expression")
	}
	refuse(at, seeManual, "this expression")
	return nil
}

func (e *exprBinder) slice(n *syntax.Slice) *logical.Expr {
	at := n.Pos()
	number := func(n syntax.Expr, missing *logical.Expr) *logical.Expr {
		return wholeNumber("a slice", e.bindOr(n, missing))
	}
	first, last := logical.IntLiteral(1, at), logical.IntLiteral(-1, at)
	if n.Step == nil {
		whole, to := e.bind(n.X), last
		if n.To != nil {
			to = e.postgresBound(whole, number(n.To, nil), 0)
		}
		return scalarCall(at, "list_slice", []*logical.Expr{whole, e.postgresBound(whole, number(n.From, first), 1), to})
	}
	step := number(n.Step, nil)
	isBackward := compare(at, "<", step, first)
	return call(at, "list_slice", e.bind(n.X), number(n.From, choose(isBackward, last, first)), number(n.To, choose(isBackward, first, last)), step)
}

// bindOr binds an optional expression.
func (e *exprBinder) bindOr(n syntax.Expr, missing *logical.Expr) *logical.Expr {
	if n == nil {
		return missing
	}
	return e.bind(n)
}

// refuseQuotedParam refuses '${name}', which tools that use text templates would substitute.
func (b *binder) refuseQuotedParam(n *syntax.Literal) {
	if n.Kind != syntax.String || !strings.Contains(n.Text, "${") {
		return
	}
	for _, p := range b.catalog.Params() {
		if strings.Contains(n.Text, "${"+p.Name+"}") {
			hint := fmt.Sprintf("write ${%s} without quotes, or concatenate it: '…' || ${%[1]s}; for these very characters, write '$' || '{%[1]s}'", p.Name)
			fail(n.Pos(), hint, "parameter %s is not substituted inside a string", p.Name)
		}
	}
}

func literalOf(n *syntax.Literal) *logical.Expr {
	switch n.Kind {
	case syntax.Number:
		return numberLiteral(n.Text, n.Pos())
	case syntax.Bool:
		return boolLiteral(n.Text == "true", n.Pos())
	case syntax.String:
		return textLiteral(n.Text, n.Pos())
	default:
		return null(types.Null, n.Pos())
	}
}

func (e *exprBinder) column(ref *syntax.Name) *logical.Expr {
	at := ref.Pos()
	table, path := e.scope.cutTable(ref)
	s := e.columnOrAlias(at, table, path[0])
	for _, m := range path[1:] {
		s = member(at, s, m.Spelling)
	}
	return s
}

func (e *exprBinder) columnOrAlias(at offset, table string, name syntax.Ident) *logical.Expr {
	if c := e.scope.find(at, table, name.Spelling); c != nil {
		if c.hidden {
			c.column.Origin.Table.ReadAsEvents = true
		}
		return logical.ColumnRef(c.column, at)
	}
	for _, t := range e.stmt.Targets {
		if table == "" && strings.EqualFold(t.Alias, name.Name) && !slices.Contains(e.expanding, t) {
			return e.outsideLambdas().alias(at, t)
		}
	}
	if table == "" {
		if row := e.scope.wholeRow(at, name.Name); row != nil {
			return row
		}
	}
	e.scope.unknownColumn(at, table, name.Name)
	return nil
}

func (e *exprBinder) param(at offset, name string) *logical.Expr {
	if s, ok := e.catalog.(Session); ok {
		switch typ, text := s.ConstantParam(name); typ {
		case "decimal":
			return numberLiteral(text, at)
		case "date":
			return cast(at, textLiteral(text, at), types.Date)
		case "timestamp":
			return cast(at, textLiteral(text, at), types.Timestamp)
		case "bytes":
			return cast(at, textLiteral(text, at), types.Binary)
		case "null":
			return null(types.Null, at)
		}
	}
	var known []string
	for _, p := range e.catalog.Params() {
		if known = append(known, p.Name); p.Name == name && p.IsLocal {
			return parameter(name, types.Timestamp, at)
		} else if p.Name == name {
			typ := cmp.Or(map[string]string{"int": "int64", "float": "float64"}[p.Type], p.Type, "string")
			return parameter(name, typeOfShape(plan.Shape{Type: typ}), at)
		}
	}
	fail(at, suggest(name, "parameters", known), "unknown parameter %q", name)
	return nil
}

func isTextParam(s *logical.Expr) bool { return s.Op == logical.OpParam && s.Type == types.Text }

// aliasUse is an item of a select list, and what its binding depends on.
type aliasUse struct {
	target    *syntax.Target
	scope     *scope
	grouping  *grouping
	windows   *windows
	expansion *expansion
}

// alias binds a reference to an item of the select list. Aliases can refer to each other, so each is bound only once.
func (e *exprBinder) alias(at offset, t *syntax.Target) *logical.Expr {
	use := aliasUse{t, e.scope, e.grouping, e.windows, e.expansion}
	if s := e.aliases[use]; s != nil {
		return s
	}
	e.countRelation(at)
	c := *e
	c.expanding = append(slices.Clip(e.expanding), t)
	s := c.bind(t.Value)
	if e.clause != "GROUP BY" && isVolatile(s) {
		fail(at, "compute it in a subquery", "%q has a random value, which would be computed again here", t.Alias)
	}
	if !hasSubquery(s) { // Each use of a subquery needs columns of its own.
		e.aliases[use] = s
	}
	return s
}

func negatedIf(negate bool, s *logical.Expr) *logical.Expr {
	if negate {
		return not(s)
	}
	return s
}

func (e *exprBinder) connective(n *syntax.Logical) *logical.Expr {
	args := slicesx.Map(e.bindAll(n.Args), func(s *logical.Expr) *logical.Expr { return condition(strings.ToUpper(n.Op), s) })
	if n.Op == "and" {
		return logical.And(args...)
	}
	return logical.Or(args...)
}

func truthTest(test string, s *logical.Expr) *logical.Expr {
	switch test {
	case "true":
		return isTrue(condition("IS TRUE", s))
	case "false":
		return isTrue(not(condition("IS FALSE", s)))
	case "unknown":
		return isNull(condition("IS UNKNOWN", s))
	}
	return isNull(s)
}

func (e *exprBinder) caseExpr(n *syntax.Case) *logical.Expr {
	subject := e.bindOr(n.Subject, nil)
	var conditions, results []*logical.Expr
	for _, arm := range n.Arms {
		when := e.bind(arm.When)
		if subject != nil {
			when = e.comparison(when.At, "=", subject, when)
		}
		conditions = append(conditions, condition("WHEN", when))
		results = append(results, e.bind(arm.Then))
	}
	results = append(results, e.bindOr(n.Else, null(types.Null, n.Pos())))
	results, _ = unify(n.Pos(), "CASE", results...)
	value := results[len(conditions)]
	for i, when := range slices.Backward(conditions) {
		value = choose(when, results[i], value)
	}
	return value
}

func (e *exprBinder) between(n *syntax.Between) *logical.Expr {
	values := e.bindAll([]syntax.Expr{n.X, n.Low, n.High})
	if !e.Postgres { // PostgreSQL types the two comparisons separately.
		values = adaptTimes(values)
	}
	x, low, high := values[0], values[1], values[2]
	within := func(low, high *logical.Expr) *logical.Expr {
		return logical.And(e.comparison(n.Pos(), ">=", x, low), e.comparison(n.Pos(), "<=", x, high))
	}
	if n.Symmetric {
		return logical.Or(within(low, high), within(high, low))
	}
	return within(low, high)
}
