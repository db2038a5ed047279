package operator

import (
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// Call is one use of a step in a .dsl file, as seen by Def.Check during compilation.
type Call struct {
	Compiler
	Head  *lang.Annotation
	Diags *lang.Diagnostics
	// In holds the input columns, stripped of their contract metadata. It is nil if the columns could not be
	// determined. In that case, Check reports only the errors that do not depend on the columns.
	In []plan.Field
	// Step is the step as it will appear in the plan. Check fills it in.
	Step *plan.Step
	// Window is the window definition from the step's @window, or nil if there is none. A step that uses the window
	// sets Step.Timed.
	Window *plan.Timed
	// WindowTime is the time= of that @window for the first input.
	WindowTime string
	// Streaming is true if the input is an unbounded stream.
	Streaming bool
	// Changelog is true if its rows can also be retracted.
	Changelog bool
	// SQLNulls is true unless the pipeline has @nulls(reject).
	SQLNulls bool
	// Query is the result of Check for a step with Def.IsQuery. It stays empty after an error.
	Query string
}

// Compiler is the part of the compiler that a Call can use. Its methods report any problems they find as
// diagnostics.
type Compiler interface {
	// Args returns the step's own arguments. If allowed is not empty, any other argument is an error.
	Args(allowed ...string) []*lang.Arg
	// ReportMissing reports that a required argument is missing, with example as the hint.
	ReportMissing(key, example string)
	// Column returns the named input column. If the column does not exist, it reports an error at pos and returns
	// nil.
	Column(pos plan.Pos, name string) *plan.Field
	// Expr type-checks an expression against columns. If columns is nil, it checks only the expression's parameters.
	// want is the required plan type, or "" for any type. Expr returns nil after an error.
	Expr(v lang.Value, columns []plan.Field, want string) *Expr
	// SubstituteParams checks the parameter references in a value that contains expressions. It returns two forms of
	// the value. src is for parsing, and has the same offsets as v. text is for storing in the plan.
	SubstituteParams(v lang.Value) (src, text string, ok bool)
	// SubExpr type-checks the expression src, which starts at the given offset in the parameter-substituted source
	// of v. It returns nil after an error.
	SubExpr(v lang.Value, offset int, src string) *expr.Node
	// Params returns the pipeline's parameters.
	Params() []plan.Param

	// Join parses with=, on= and kind=; the kind must be inner or one of kinds. It returns the name and the columns
	// of the right side. fields is nil if the columns are unknown.
	Join(kinds ...string) (name string, fields []plan.Field)
	// UnionInputs returns the columns of each input stream of a union. It returns nil unless all streams have the same
	// column names and comparable types.
	UnionInputs() [][]plan.Field

	// PassThrough declares that the output has the same columns as the input.
	PassThrough()
	// SetOutput declares the output columns explicitly.
	SetOutput(fields []plan.Field)
	// SetLineage records the input columns that an output column is derived from.
	SetLineage(field string, from ...string)
	// AddRightLineage adds a column of a join's right side to an output column's lineage.
	AddRightLineage(field, from string)
	// CanReject declares whether the step can reject a row.
	CanReject(bool)
	// RarelyRejects declares that the step can reject a row, but that the pipeline is not required to handle the
	// rejection. An unhandled rejection fails the run.
	RarelyRejects()
}

// Expr is a type-checked expression.
type Expr struct {
	Text    string     // as stored in the plan, with parameters written as $name
	Field   plan.Field // the result column, without a name
	Reads   []string   // the columns it reads, in order of appearance
	CanFail bool       // whether a row can be rejected during evaluation
	// KeepsExact is true if evaluation can reject a row because an integer or decimal result would lose precision
	// when converted to a float.
	KeepsExact bool
	// Copies is true if the expression is a plain reference to a nullable column.
	Copies bool
}

// DeclareInexact declares that the step can reject a row whose result would lose precision as a float, if any of
// exprs has KeepsExact. Call it once, with all of the step's expressions.
func (c *Call) DeclareInexact(exprs ...*Expr) {
	if slices.ContainsFunc(exprs, func(e *Expr) bool { return e.KeepsExact }) && !slices.ContainsFunc(exprs, func(e *Expr) bool { return e.CanFail }) {
		c.RarelyRejects()
	}
}

// NoKeys is passed to Args by a step that takes no arguments.
const NoKeys = ""

// CopyInput returns a copy of the input columns for use as output columns, and records each one as derived from the
// input column of the same name.
func (c *Call) CopyInput() []plan.Field {
	for _, f := range c.In {
		c.SetLineage(f.Name, f.Name)
	}
	return slices.Clone(c.In)
}

// ErrorAt reports an error at the position of v.
func (c *Call) ErrorAt(code lang.Code, v lang.Value, format string, args ...any) *lang.Diagnostic {
	return c.Diags.AddAtText(code, v, format, args...)
}

var errReported = errors.New("already reported")

// ArgParser returns the function that type-checks the arguments of a call in v, and appends them to parsed.
func (c *Call) ArgParser(v lang.Value, parsed *[]*expr.Node) expr.ParseFunc {
	return func(f expr.Fragment) (*expr.Node, error) {
		n := c.SubExpr(v, f.At, f.Text)
		if n == nil {
			return nil, errReported
		}
		*parsed = append(*parsed, n)
		return n, nil
	}
}

// ReportCall reports an error from checking a call in v with ArgParser.
func (c *Call) ReportCall(v lang.Value, err error) {
	e, ok := errors.AsType[*expr.CallError](err)
	if !ok {
		return // ArgParser has reported it.
	}
	code := lang.CodeExpr
	if e.WrongType {
		code = lang.CodeType
	}
	c.Diags.Add(code, v.At(e.At), max(len(e.Text), 1), "%s", e.Message).WithHint("%s", e.Hint)
}

// TakeOption removes an option from args and returns it, or nil. An argument with the same key whose value has a call
// defines a column instead.
func TakeOption(args *[]*lang.Arg, key string) *lang.Arg {
	i := slices.IndexFunc(*args, func(a *lang.Arg) bool { return a.Key == key && !a.Column && !strings.Contains(a.Value.Text, "(") })
	if i < 0 {
		return nil
	}
	option := (*args)[i]
	*args = slices.Delete(*args, i, i+1)
	return option
}

// CheckNewName reports whether the key of a is a valid name for a new column, and emits a diagnostic if it is not.
func (c *Call) CheckNewName(a *lang.Arg) bool {
	valid := a.Key != "" && (a.Key[0] < '0' || a.Key[0] > '9') && strings.Trim(a.Key, "abcdefghijklmnopqrstuvwxyz0123456789_") == ""
	if !a.Column && !valid {
		c.Diags.AddAtKey(lang.CodeValue, a, "%q is not a valid field name", a.Key).
			WithHint("put the name in backquotes, `%s`=…, or use only lower-case letters, digits and _", a.Key)
	}
	return a.Column || valid
}

// Rows parses a positive row count. If the value is invalid, it reports an error and returns 0.
func (c *Call) Rows(a *lang.Arg) int64 {
	n, err := strconv.ParseInt(a.Value.Text, 10, 64)
	if err != nil || n < 1 {
		c.ErrorAt(lang.CodeValue, a.Value, "%s= must be a row count of 1 or more, not %q", a.Key, a.Value.Text).WithHint("use an integer, such as %s=10", a.Key)
		return 0
	}
	return n
}

// maxSpan limits durations so that timestamp arithmetic cannot overflow.
const maxSpan = 3650 * 24 * time.Hour

// Span parses a duration between minimum and 3650 days. If the value is invalid, it reports an error and returns a
// usable placeholder.
func Span(diags *lang.Diagnostics, key string, v lang.Value, minimum time.Duration) time.Duration {
	d, err := rule.Duration(v.Text)
	if err != nil || d < minimum || d > maxSpan || d < -maxSpan {
		diags.AddAt(lang.CodeValue, v, "%s= must be a duration between %s and 3650d, not %q", key, max(minimum, -maxSpan), v.Text).WithHint("use a number and a unit, such as 10s, 5m, 1h or 7d")
		return max(minimum, time.Second)
	}
	return d
}

// TTL parses the retention period of a step's state: a duration or "forever".
func TTL(diags *lang.Diagnostics, a *lang.Arg) time.Duration {
	if a.Value.Text == "forever" {
		return plan.Forever
	}
	return Span(diags, a.Key, a.Value, time.Millisecond)
}

// Windowed attaches the window to the step, and returns fields followed by the columns that a window adds.
func (c *Call) Windowed(fields []plan.Field) []plan.Field {
	c.Step.Timed = c.Window
	for _, f := range c.Window.WindowFields() {
		if plan.FieldIndex(fields, f.Name) >= 0 {
			c.Diags.AddAt(lang.CodeDuplicate, c.Head, "the window adds column %q, which already exists", f.Name).WithHint("rename the existing column before this step")
		}
		if f.Type == "time" && plan.FieldIndex(c.In, c.WindowTime) >= 0 {
			c.SetLineage(f.Name, c.WindowTime)
		} else {
			c.SetLineage(f.Name)
		}
	}
	return append(fields, c.Window.WindowFields()...)
}

// InTimeOrder makes the step process its rows in the order of one time column for each input. The compiler checks that
// @window names the same columns. ttl may be nil.
func (c *Call) InTimeOrder(ttl *lang.Arg, times ...string) {
	t := &plan.Timed{Ordered: true, TTL: plan.Forever}
	if ttl != nil {
		t.TTL = TTL(c.Diags, ttl)
	}
	for _, column := range times {
		t.Times = append(t.Times, plan.Time{Column: column})
	}
	c.Step.Timed = t
}

// RefuseTTL reports that ttl= lacks what it requires, unless ttl is nil.
func (c *Call) RefuseTTL(ttl *lang.Arg, required string) {
	if ttl != nil {
		c.ErrorAt(lang.CodeValue, ttl.Value, "ttl= requires %s on this step", required).WithHint("remove ttl=")
	}
}

// Columns parses a list of input columns. elementLabel describes a list element in error messages. ok is false if
// any column does not exist.
func (c *Call) Columns(a *lang.Arg, elementLabel string) (fields []plan.Field, ok bool) {
	ok = true
	for _, v := range a.Value.Elems() {
		switch f := c.Column(v.At(0), v.Text); {
		case f == nil:
			ok = false
		case plan.FieldIndex(fields, v.Text) >= 0:
			c.ErrorAt(lang.CodeDuplicate, v, "duplicate %s %q", elementLabel, v.Text).WithHint("remove one of them")
		default:
			fields = append(fields, *f)
		}
	}
	return fields, ok
}

// Keys parses the optional key=[…] argument and stores it in the plan.
func (c *Call) Keys() (fields []plan.Field, ok bool) {
	a := c.Head.Arg("key")
	if a == nil {
		return nil, true
	}
	fields, ok = c.Columns(a, "key field")
	for _, f := range fields {
		c.Step.Key = append(c.Step.Key, f.Name)
	}
	return fields, ok
}

// Order parses by=["-amount", "name"] and stores it in the plan.
func (c *Call) Order(by *lang.Arg) {
	seen := map[string]bool{}
	for _, v := range by.Value.Elems() {
		name := strings.TrimPrefix(v.Text, "-")
		pos := v.At(len(v.Text) - len(name))
		column, order, _ := strings.Cut(name, " ")
		switch {
		case plan.FieldIndex(c.In, name) < 0 && (strings.EqualFold(order, "desc") || strings.EqualFold(order, "asc")):
			c.Diags.Add(lang.CodeField, pos, len(name), "by= takes column names, and %q is not a column", name).
				WithHint("use %q for descending order or %q for ascending order", "-"+column, column)
		case c.Column(pos, name) == nil:
		case seen[name]:
			c.Diags.Add(lang.CodeDuplicate, pos, len(name), "by= lists %q twice", name).
				WithHint("remove the second occurrence; it cannot affect the order")
		default:
			c.Step.By = append(c.Step.By, v.Text)
		}
		seen[name] = true
	}
}

// SplitCall splits a call such as mean(delay) into the function name and the arguments, and returns the offset of
// each in src.
func SplitCall(src string) (name string, nameAt int, args string, argsAt int, ok bool) {
	before, inner, ok := strings.Cut(src, "(")
	inner, closed := strings.CutSuffix(strings.TrimRightFunc(inner, unicode.IsSpace), ")")
	name, args = strings.TrimSpace(before), strings.TrimSpace(inner)
	isIdentifier := name != "" && !strings.ContainsFunc(name, func(r rune) bool { return r != '_' && !unicode.IsLetter(r) && !unicode.IsDigit(r) })
	return name, strings.Index(before, name), args, len(before) + 1 + strings.Index(inner, args), ok && closed && isIdentifier
}
