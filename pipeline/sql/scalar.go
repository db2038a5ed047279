package sql

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
)

// valueType is the type of a value. The zero value is the type of NULL, which has none until it meets another value.
type valueType struct {
	name  string // a plan type
	date  bool   // a time without a time of day
	zoned bool   // a timestamp with a time zone
	// shape is the text of a nested value's plan.Shape, unless the name says all. sampled is true if the shape comes from
	// the first rows of a file.
	shape   string
	sampled bool
	native  string // the database's type of a value that is carried as text
	// categories is a JSON array of an enum's values in their order, or "" if they are unknown.
	categories string
	// logical is set if the other fields describe only what holds the values.
	logical types.Type
	// hidesNative is true for a nested value with a part whose text does not sort like the part.
	hidesNative bool
}

var (
	boolType  = valueType{name: "bool"}
	intType   = valueType{name: "int64"}
	floatType = valueType{name: "float64"}
	textType  = valueType{name: "string"}
	timeType  = valueType{name: "time"}
	dateType  = valueType{name: "time", date: true}
	zonedType = valueType{name: "time", zoned: true}
	realType  = valueType{name: "float32"}
	jsonType  = valueType{name: "json"}

	intervalType = valueType{name: "duration"}
)

func typeOfField(f *plan.Field) valueType {
	if f.Type == "string" && strings.HasPrefix(f.Stored, plan.Bytes) {
		return binaryType
	}
	t := valueType{name: f.Type}
	if t.kind() == expr.JSON {
		t.shape = f.Stored
	} else if t.kind() == expr.Time {
		hasOffset := f.Layout == "" || strings.Contains(f.Layout, "07") || strings.Contains(f.Layout, "MST")
		t.date, t.zoned = f.Layout == time.DateOnly, hasOffset && f.Storage().Zone != plan.Local && !f.Storage().Int96
	}
	return t
}

func (t valueType) kind() expr.Kind {
	kind, _ := expr.KindOf(t.name)
	if t.name == "" {
		return 0
	}
	return kind
}

func (t valueType) isNumber() bool {
	return t.kind() == expr.Int || t.kind() == expr.Decimal || t.kind() == expr.Float
}

// String returns the type's name in SQL.
func (t valueType) String() string {
	switch {
	case t.needsRegistry():
		return t.logical.String()
	case t == binaryType:
		return t.native
	case t.native != "":
		return t.native + " (read as text)"
	case t.date:
		return "date"
	case t.isList():
		return t.element().String() + "[]"
	case t.shape != "":
		return shapeOf(t).Type
	}
	return map[expr.Kind]string{
		0: "null", expr.Bool: "boolean", expr.Int: "integer", expr.Float: "double", expr.String: "text", expr.Time: "timestamp",
		expr.Duration: "interval", expr.Decimal: "decimal", expr.JSON: "json",
	}[t.kind()]
}

// column is a column of a relation. Columns are identified by their address, and get unique names only when they are
// lowered.
type column struct {
	hint string // the name that it should have if possible
	typ  valueType
	// nullable is set later if the column turns out to be on the optional side of an outer join. Being true in too many
	// places only costs time.
	nullable bool
	origin   origin // zero for a computed column
}

// op is the operation of a scalar. Only those that the optimizer must recognize have their own.
type op int

const (
	opCall op = iota
	opColumn
	opNull
	opText   // a string literal
	opNumber // a numeric literal
	opAnd
	opOr
	opNot
	opEqual
	opSame   // IS NOT DISTINCT FROM
	opIsNull // the only operation besides opSame that never returns null
	opSubquery
)

// scalar is an expression. It is immutable.
type scalar struct {
	op op
	// template is the expression in the syntax of package expr, with {0}, {1} and so on in place of the arguments.
	// Without arguments it is used as it is.
	template string
	args     []*scalar
	column   *column // for opColumn
	literal  string  // the value of an opText, or the digits of an opNumber
	function string  // for a call of the registry
	// asWritten computes a duration again as an interval, which keeps its days and hours apart. It may be nil.
	asWritten func() *scalar
	subquery  *subquery // for opSubquery
	path      string    // for a part of a nested value: the subscripts that select it from the argument

	typ          valueType
	quotesNative bool // it is the JSON of a value that does not sort as text
	returnsNull  bool // even if no argument is null
	canFail      bool // it or an argument can reject a row
	constant     bool // it reads no column
	size         int  // the number of operations in its text
	at           offset
}

func columnRef(c *column, at offset) *scalar {
	return &scalar{op: opColumn, column: c, typ: c.typ, size: 1, at: at}
}

func constant(text string, typ valueType, at offset) *scalar {
	return &scalar{template: text, typ: typ, constant: true, size: 1, at: at}
}

func boolLiteral(v bool, at offset) *scalar { return constant(strconv.FormatBool(v), boolType, at) }

func intLiteral(v int64, at offset) *scalar {
	s := constant(strconv.FormatInt(v, 10), intType, at)
	s.op, s.literal = opNumber, s.template
	if v < 0 {
		s.template = "(" + s.template + ")"
	}
	return s
}

func textLiteral(v string, at offset) *scalar {
	var b strings.Builder
	for _, r := range v {
		switch {
		case r == '"' || r == '\\':
			b.WriteString(`\` + string(r))
		case r < ' ' || r == '$': // A string must not look like a reference to a parameter.
			fmt.Fprintf(&b, `\u%04x`, r)
		default:
			b.WriteRune(r)
		}
	}
	s := constant(`"`+b.String()+`"`, textType, at)
	s.op, s.literal = opText, v
	return s
}

func null(typ valueType, at offset) *scalar {
	s := constant("(false ? "+zero(typ, at).template+" : nil)", typ, at)
	if typ.needsRegistry() { // A union keeps only the type that all its inputs have.
		s.template = declareAs(s, typ.logical).text(nil)
	}
	s.op, s.returnsNull = opNull, true
	return s
}

// zero returns some value of a type.
func zero(typ valueType, at offset) *scalar {
	text := map[expr.Kind]string{
		0: "0", expr.Bool: "false", expr.Int: "0", expr.Float: "0.0", expr.String: `""`, expr.Time: `time("1970-01-01")`,
		expr.Duration: `duration("0s")`, expr.JSON: withPlanType(emptyList, typ),
	}[typ.kind()]
	if scale, ok := plan.Scale(typ.name); ok {
		text = fmt.Sprintf("decimal(0, %d)", scale)
	} else if typ.date {
		text = `date("1970-01-01")`
	} else if typ == binaryType {
		text = `sql_to_binary("")`
	}
	return constant(text, typ, at)
}

// tryCall builds an operation from a template, and returns the type checker's error if its arguments do not fit.
func tryCall(at offset, template string, args ...*scalar) (*scalar, error) {
	s := &scalar{template: template, args: args, constant: true, size: 1, at: at}
	// Each argument is checked as a column of its type, except for literals, which some functions require.
	var fields []plan.Field
	probe := s.print(func(i int) string {
		if s.size += args[i].size; len(args[i].args) == 0 && args[i].constant && !strings.HasPrefix(args[i].template, "${") {
			return args[i].template
		}
		name := "a" + strconv.Itoa(i)
		if plan.FieldIndex(fields, name) < 0 {
			fields = append(fields, plan.Field{Name: name, Type: args[i].typ.orInt().name})
		}
		return name
	})
	if s.size > maxParts {
		fail(at, "compute parts of it in a subquery", "the expression is too large")
	}
	n, err := expr.Parse(probe, fields, nil)
	if err != nil {
		return nil, err
	}
	s.typ = valueType{name: n.PlanType(), date: n.Layout() == time.DateOnly}
	s.typ.zoned = s.typ == timeType && slices.ContainsFunc(args, func(a *scalar) bool { return a.typ.zoned })
	if n.HasDecimalProduct() {
		s.typ.name = plan.WideDecimal(n.Scale)
	}
	s.returnsNull, s.canFail = expr.PropagateNulls(n).Nullable, n.FailsOnValues()
	for _, a := range args {
		s.constant, s.canFail = s.constant && a.constant, s.canFail || a.canFail
	}
	s.canFail = s.canFail && !s.constant // It would fail for every row, so moving it rejects no other rows.
	return s, nil
}

func (t valueType) orInt() valueType {
	if t.name == "" {
		return intType
	}
	return t
}

// call is like tryCall. what names the operation in the error.
func call(at offset, what, template string, args ...*scalar) *scalar {
	s, err := tryCall(at, template, args...)
	if invalid, ok := errors.AsType[expr.ValueError](err); ok {
		fail(at, seeFunctions, "%s: %v", what, invalid)
	} else if err != nil {
		mismatch(at, what, args...)
	}
	return s
}

// callAll calls a function of package sqlfn.
func callAll(at offset, function string, args []*scalar) *scalar {
	return call(at, "function "+function, "sql_"+function+"("+placeholders(0, len(args))+")", args...)
}

func placeholders(first, count int) string {
	list := make([]string, count)
	for i := range list {
		list[i] = "{" + strconv.Itoa(first+i) + "}"
	}
	return strings.Join(list, ", ")
}

// infallible records that a new operation fails only if an argument does, although package expr cannot tell.
func infallible(s *scalar) *scalar {
	s.canFail = slices.ContainsFunc(s.args, func(a *scalar) bool { return a.canFail })
	return s
}

// described is like as, but keeps the plan type that the engine gives to s.
func (s *scalar) described(typ valueType) *scalar {
	if typ.isList() {
		typ.shape = shapeOf(typ).String()
	}
	typ.name = s.typ.name
	return s.as(typ)
}

func mismatch(at offset, what string, args ...*scalar) {
	names, hint := make([]string, len(args)), "convert a value with CAST"
	for i, a := range args {
		switch names[i] = a.typ.String(); {
		case a.typ.native != "":
			hint = nativeHint(a.typ)
		case a.typ == jsonType:
			hint = "convert JSON with CAST, as in x::bigint, or x::bigint[] for an array"
		case memberNames(a.typ) != nil || memberNames(a.typ.element()) != nil:
			hint = "select a member, or build structs with the same members and types, as in struct_pack(a := s.a::text, b := NULL::bigint)"
		}
	}
	fail(at, hint, "%s is not defined for %s", what, strings.Join(names, " and "))
}

// with returns a copy of s with another operation.
func (s *scalar) with(op op) *scalar {
	c := *s
	c.op = op
	return &c
}

// as returns a copy of s with a more specific type.
func (s *scalar) as(typ valueType) *scalar {
	c := *s
	c.typ = typ
	c.typ.hidesNative = typ.hidesNative || typ.shape != "" && s.nestsNative()
	return &c
}

// print fills in the template.
func (s *scalar) print(arg func(i int) string) string {
	if len(s.args) == 0 {
		return s.template
	}
	var b strings.Builder
	for rest := s.template; ; {
		before, after, found := strings.Cut(rest, "{")
		if b.WriteString(before); !found {
			return b.String()
		}
		var number string
		number, rest, _ = strings.Cut(after, "}")
		i, _ := strconv.Atoi(number) // Templates are constants of this package.
		b.WriteString(arg(i))
	}
}

// text returns the expression in the syntax of package expr.
func (s *scalar) text(names map[*column]string) string {
	if s.op == opColumn {
		return names[s.column]
	}
	text := s.print(func(i int) string { return s.args[i].text(names) })
	if s.typ == boolType && infix(s) != "" && hasFloat(s.args) { // SQL has its own rule for comparing NaN.
		return "sql_ordered" + text
	}
	return text
}

func hasFloat(list []*scalar) bool {
	return slices.ContainsFunc(list, func(s *scalar) bool { return s.typ.kind() == expr.Float })
}

func (s *scalar) nullable() bool {
	switch s.op {
	case opColumn:
		return s.column.nullable
	case opIsNull, opSame:
		return false
	}
	return s.returnsNull || slices.ContainsFunc(s.args, (*scalar).nullable)
}

func (s *scalar) equal(t *scalar) bool {
	return s.op == t.op && s.template == t.template && s.column == t.column && s.subquery == t.subquery && slices.EqualFunc(s.args, t.args, (*scalar).equal)
}

// contains reports whether s or any part of it satisfies f.
func (s *scalar) contains(f func(*scalar) bool) bool {
	return f(s) || slices.ContainsFunc(s.args, func(a *scalar) bool { return a.contains(f) })
}

// rewrite replaces the outermost parts of s for which f returns a result. That result must have the same type.
func (s *scalar) rewrite(f func(*scalar) *scalar) *scalar {
	if replaced := f(s); replaced != nil {
		return replaced
	}
	if len(s.args) == 0 {
		return s
	}
	c := *s
	c.args = rewriteAll(s.args, f)
	c.constant = !slices.ContainsFunc(c.args, func(a *scalar) bool { return !a.constant })
	c.canFail = c.canFail || slices.ContainsFunc(c.args, func(a *scalar) bool { return a.canFail })
	return &c
}

func rewriteAll(list []*scalar, f func(*scalar) *scalar) []*scalar {
	out := make([]*scalar, len(list))
	for i, s := range list {
		out[i] = s.rewrite(f)
	}
	return out
}

// replacing returns the function for rewrite that replaces each column in from with the corresponding one in to.
func replacing(from, to []*column) func(*scalar) *scalar {
	return func(s *scalar) *scalar {
		if i := slices.Index(from, s.column); i >= 0 {
			return columnRef(to[i], s.at)
		}
		return nil
	}
}

// columnSet is a set of columns that keeps their order, so that a query always gives the same steps.
type columnSet struct {
	list []*column
	has  map[*column]bool
}

func setOf(lists ...[]*column) *columnSet {
	set := &columnSet{has: map[*column]bool{}}
	for _, list := range lists {
		set.add(list...)
	}
	return set
}

func (set *columnSet) add(columns ...*column) {
	for _, c := range columns {
		if !set.has[c] {
			set.has[c], set.list = true, append(set.list, c)
		}
	}
}

// among returns those of the columns that are in the set.
func (set *columnSet) among(columns []*column) []*column {
	return slices.DeleteFunc(slices.Clone(columns), func(c *column) bool { return !set.has[c] })
}

// covers reports whether the set has all columns that s reads, and touches whether it has any.
func (set *columnSet) covers(s *scalar) bool {
	read := columnsOf(s)
	return len(set.among(read)) == len(read)
}

func (set *columnSet) touches(list ...*scalar) bool { return len(set.among(columnsOf(list...))) > 0 }

// columnsOf returns the columns that some expressions read, including those that their subqueries take from outside.
func columnsOf(list ...*scalar) []*column {
	set := setOf()
	for _, s := range list {
		s.contains(func(part *scalar) bool {
			if part.op == opColumn {
				set.add(part.column)
			} else if part.op == opSubquery {
				set.add(freeColumns(part.subquery.rel)...)
			}
			return false
		})
	}
	return set.list
}
