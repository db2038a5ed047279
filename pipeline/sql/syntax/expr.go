package syntax

import (
	"strconv"
	"strings"
)

// At is a byte offset in the query. That of an operation is the offset of its operator.
type At int

// Pos returns the offset.
func (a At) Pos() int { return int(a) }

// Ident is a name.
type Ident struct {
	At
	Name     string // in lower case, unless it is quoted
	Spelling string // in its written case
}

// Expr is an expression.
type Expr interface {
	Pos() int
	isExpr()
}

// LiteralKind is the lexical form of a literal.
type LiteralKind int

// The kinds of literals.
const (
	Null LiteralKind = iota
	Bool
	Number
	String
)

// SubqueryKind says how the rows of a subquery become a value.
type SubqueryKind int

// The kinds of subqueries.
const (
	Scalar SubqueryKind = iota
	Exists
	Array // the list of its values
)

type (
	// Literal is a constant. Text is true or false, a number in base ten with its sign, or the value of a string.
	Literal struct {
		At
		Kind LiteralKind
		Text string
	}

	// Name is a column, which a table may precede and members may follow.
	Name struct {
		At
		Path []Ident
	}

	// Star stands for all columns. Of is a table or a struct, or nil.
	Star struct {
		At
		Of      Expr
		Exclude []*Name
		Replace []*Target
		Rename  []*Target // Each value is a *Name.
	}

	// Param is ${Name}, or a numbered parameter, whose Name is $1, $2 and so on.
	Param struct {
		At
		Name string
	}

	// SessionValue is a keyword such as current_date.
	SessionValue struct {
		At
		Name string
	}

	// Unary is a prefix operator, including "not". A negated form, such as NOT IN, is "not" around the plain form.
	Unary struct {
		At
		Op string
		X  Expr
	}

	// Binary is an operator that is written with symbols.
	Binary struct {
		At
		Op          string
		Left, Right Expr
	}

	// Logical is a chain of "and" or of "or".
	Logical struct {
		At
		Op   string
		Args []Expr
	}

	// Is tests whether a value is "null", "true", "false" or "unknown".
	Is struct {
		At
		X    Expr
		Test string
	}

	// NotDistinct is IS NOT DISTINCT FROM.
	NotDistinct struct {
		At
		Left, Right Expr
	}

	// Between is X BETWEEN Low AND High.
	Between struct {
		At
		X, Low, High Expr
		Symmetric    bool
	}

	// In is IN with a list of values. With a subquery, IN is parsed as = ANY, and without brackets as a call of contains.
	In struct {
		At
		X    Expr
		List []Expr
	}

	// Match is LIKE, ILIKE or SIMILAR TO, whose operators are ~~, ~~* and "similar". Escape may be nil.
	Match struct {
		At
		Op                 string
		X, Pattern, Escape Expr
	}

	// Quantified is X Op ANY (Of) or X Op ALL (Of). Of is a scalar *Subquery, which stands for all its rows, or a list.
	Quantified struct {
		At
		Op    string
		X, Of Expr
		All   bool
	}

	// Subquery is a query in an expression.
	Subquery struct {
		At
		Kind  SubqueryKind
		Query *Query
	}

	// Case is a CASE expression. Subject and Else may be nil.
	Case struct {
		At
		Subject Expr
		Arms    []CaseArm
		Else    Expr
	}

	// Cast is CAST, TRY_CAST, :: or a type before a string.
	Cast struct {
		At
		X    Expr
		Type *Type
		Try  bool
	}

	// List is [a, b] or ARRAY[a, b].
	List struct {
		At
		Elements []Expr
	}

	// Row is (a, b) or ROW(a, b).
	Row struct {
		At
		Values []Expr
	}

	// Member is X.Name, where X is not a Name.
	Member struct {
		At
		X          Expr
		Name       Ident
		InBrackets bool // it decides the name of a column such as (f(x).tags)[1]
	}

	// Index is X[Key].
	Index struct {
		At
		X, Key Expr
	}

	// Slice is X[From:To:Step]. Only X is required.
	Slice struct {
		At
		X, From, To, Step Expr
	}

	// Call is a call of a function. The standard's forms with keywords, such as extract(year FROM t) and AT TIME ZONE,
	// are calls of the functions that PostgreSQL has for them.
	Call struct {
		At
		Name        string
		Args        []Expr
		Star        bool
		Distinct    bool
		OrderBy     []Ordering
		WithinGroup bool // OrderBy was written in WITHIN GROUP
		IgnoreNulls bool
		Filter      Expr    // may be nil
		Over        *Window // may be nil
	}

	// Lambda is the argument lambda x, i: Body. The form x -> Body is a Lambda only in a call of one of LambdaFunctions.
	Lambda struct {
		At
		Params []string
		Body   Expr
	}

	// Comprehension is [Value FOR Params IN List IF Condition]. Condition may be nil.
	Comprehension struct {
		At
		Params                 []string
		Value, List, Condition Expr
	}

	// NamedArg is the argument Name => X. Name has its written case, because it may become the name of a member.
	NamedArg struct {
		At
		Name string
		X    Expr
	}

	// GroupingSets is "rollup", "cube" or "sets". It appears only in GROUP BY.
	GroupingSets struct {
		At
		Kind  string
		Items []Expr
	}
)

// CaseArm is WHEN When THEN Then.
type CaseArm struct{ When, Then Expr }

// Type is a type as it is written. The standard's types have PostgreSQL's short names, such as int4 and timestamptz.
type Type struct {
	At
	Name      string // "list" for T[]
	Modifiers []int  // such as the precision
	Unit      string // of an interval, such as "day" or "day to second"
	HasLength bool   // for T[3], and for a list of such lists
	Of        []*Type
	Labels    []string // the names of a struct's members, or the values of an enum
}

func (*Literal) isExpr()       {}
func (*Name) isExpr()          {}
func (*Star) isExpr()          {}
func (*Param) isExpr()         {}
func (*SessionValue) isExpr()  {}
func (*Unary) isExpr()         {}
func (*Binary) isExpr()        {}
func (*Logical) isExpr()       {}
func (*Is) isExpr()            {}
func (*NotDistinct) isExpr()   {}
func (*Between) isExpr()       {}
func (*In) isExpr()            {}
func (*Match) isExpr()         {}
func (*Quantified) isExpr()    {}
func (*Subquery) isExpr()      {}
func (*Case) isExpr()          {}
func (*Cast) isExpr()          {}
func (*List) isExpr()          {}
func (*Row) isExpr()           {}
func (*Member) isExpr()        {}
func (*Index) isExpr()         {}
func (*Slice) isExpr()         {}
func (*Call) isExpr()          {}
func (*Lambda) isExpr()        {}
func (*Comprehension) isExpr() {}
func (*NamedArg) isExpr()      {}
func (*GroupingSets) isExpr()  {}

// LiteralText returns the text of x if it is a literal of the given kind.
func LiteralText(x Expr, kind LiteralKind) (string, bool) {
	l, ok := x.(*Literal)
	if !ok || l.Kind != kind {
		return "", false
	}
	return l.Text, true
}

// Number returns the number of a parameter, or 0 if it has a name or an invalid number.
func (p *Param) Number() int { return parameterNumber(p.Name) }

func parameterNumber(name string) int {
	digits, isNumbered := strings.CutPrefix(name, "$")
	n, err := strconv.ParseUint(digits, 10, 16)
	if !isNumbered || err != nil {
		return 0
	}
	return int(n)
}

// ScalarQuery returns the query of x if x is a scalar subquery, and otherwise nil.
func ScalarQuery(x Expr) *Query {
	if s, ok := x.(*Subquery); ok && s.Kind == Scalar {
		return s.Query
	}
	return nil
}
