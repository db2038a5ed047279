// Package window is the step window.
package window

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// Def is the step.
var Def = operator.Def{
	Name: "window", Usage: `window(key=[shop], by=[day], total="sum(amount)", before="lag(amount)")`, Others: []string{"over"}, Shared: []string{"key"}, Check: check, Bind: bind,
	Doc: "The rows sorted by `key=` and then by `by=`, with these further columns, which look at the rows of the same key. " +
		"`row_number()`, `rank()` and `dense_rank()` count from 1. `lag(x)` and `lead(x)` are the value of the row before and after, `lag(x, 7)` that of seven rows before. " +
		"`count sum mean min max first last` take a column and leave nulls out. They run from the key's first row up to this one and those that are equal to it in `by=`; " +
		"with `rows=7`, over this row and the six before it; with `span=7d` and a time in `by=`, over the rows that are less than seven days before this one. The rows of one key must fit the memory",
}

var (
	ranks      = []string{"row_number", "rank", "dense_rank"}
	shifts     = []string{"lag", "lead"}
	aggregates = []string{"count", "sum", "mean", "min", "max", "first", "last"}
)

// function is one call.
type function struct {
	name   string
	column int // -1 for none
	rows   int // of a shift
	field  plan.Field
}

// parse reads a call about some fields, and finds the column of its result.
func parse(src string, fields []plan.Field) (f function, err error) {
	name, _, arg, _, ok := operator.Function(src)
	f = function{name: name, column: -1, rows: 1, field: plan.Field{Type: "int64"}}
	if all := slices.Concat(ranks, shifts, aggregates); !ok || !slices.Contains(all, name) {
		return f, fmt.Errorf("%q is no call of a window; there are %s", src, strings.Join(all, ", "))
	}
	if slices.Contains(ranks, name) || name == "count" && arg == "" {
		if arg != "" {
			err = fmt.Errorf("%s takes nothing", name)
		}
		return f, err
	}
	if value, rows := expr.SplitPart(arg); rows != "" && slices.Contains(shifts, name) {
		if f.rows, err = strconv.Atoi(rows); err != nil || f.rows < 1 || f.rows > math.MaxInt32 {
			return f, fmt.Errorf("%s takes a column and a number of rows, 1 or more", name)
		}
		arg = value
	}
	n, err := expr.Parse(arg, fields, nil)
	if err != nil || n.Op != expr.OpField {
		return f, fmt.Errorf("%s takes a column of the stream, and %q is none", name, arg)
	}
	f.column = plan.FieldIndex(fields, n.Name)
	in := &fields[f.column]
	f.field = plan.Field{Type: in.Type, Layout: in.Layout, Stored: in.Stored, Nullable: in.Nullable || slices.Contains(shifts, name)}
	switch number := n.Kind == expr.Int || n.Kind == expr.Decimal || n.Kind == expr.Float; {
	case name == "count":
		f.field = plan.Field{Type: "int64"}
	case (name == "sum" || name == "mean") && !number, (name == "min" || name == "max") && n.Kind == expr.JSON:
		return f, fmt.Errorf("%s does not fit %s, %s", name, n.Name, rule.Article(in.Type))
	case name == "sum":
		if f.field.Type, f.field.Stored = n.PlanType(), ""; n.Kind == expr.Decimal {
			f.field.Type = plan.WideDecimal(n.Scale)
		}
	case name == "mean":
		f.field.Type, f.field.Stored = "float64", ""
	}
	return f, nil
}

func check(c *operator.Call) {
	args := slices.DeleteFunc(c.Args(), func(a *lang.Arg) bool { return !a.Column && (a.Key == "by" || a.Key == "rows" || isSpan(a)) })
	if len(args) == 0 {
		c.Need("a call", `@step("window", key=[shop], by=[day], total="sum(amount)")`)
	}
	if c.In == nil {
		return
	}
	_, ok := c.Keys()
	if by := c.Head.Arg("by"); by != nil {
		c.Order(by)
	}
	if rows := c.Head.Arg("rows"); rows != nil {
		if strings.ContainsAny(rows.Value.Text, "dhms") {
			c.Wrong(lang.CodeValue, rows.Value, "rows= is a number of rows, not %q", rows.Value.Text).WithHint("write span=%s for a length of time", rows.Value.Text)
		} else {
			c.Step.N = c.Rows(rows)
		}
	}
	if span := c.Head.Arg("span"); span != nil && isSpan(span) {
		checkSpan(c, span)
	}
	out := c.Keeps()
	for _, a := range args {
		f, err := parse(a.Value.Text, c.In)
		switch {
		case err != nil:
			c.Wrong(lang.CodeExpr, a.Value, "%v", err).WithHint("write a call such as rank() or sum(amount); derive makes a column of an expression")
		case plan.FieldIndex(out, a.Key) >= 0:
			c.Diags.Add(lang.CodeDuplicate, a.KeyPos, len(a.Key), "there is a column %q already", a.Key).WithHint("give the result another name")
		case c.NewName(a):
			f.field.Name = a.Key
			out, c.Step.Exprs = append(out, f.field), append(c.Step.Exprs, plan.Named{Name: a.Key, Expr: a.Value.Text, Type: f.field.Type})
			if c.MadeOf(a.Key); f.column >= 0 && f.name != "count" {
				c.MadeOf(a.Key, c.In[f.column].Name)
			}
		}
	}
	if c.Step.Blocking = true; ok && len(out) == len(c.In)+len(args) {
		c.Third()
		c.Makes(out)
	}
}

// isSpan tells span=7d from a result of that name.
func isSpan(a *lang.Arg) bool { return a.Key == "span" && !strings.Contains(a.Value.Text, "(") }

func checkSpan(c *operator.Call, span *lang.Arg) {
	c.Step.Span = operator.Span(c.Diags, span.Key, span.Value, time.Microsecond)
	by := -1
	if len(c.Step.By) == 1 {
		by = plan.FieldIndex(c.In, c.Step.By[0])
	}
	switch {
	case c.Step.N > 0:
		c.Wrong(lang.CodeValue, span.Value, "span= and rows= exclude each other").WithHint("remove one of them")
	case by < 0 || c.In[by].Type != "time":
		c.Wrong(lang.CodeType, span.Value, "span= needs one ascending column of times or dates in by=").WithHint("write by=[day], or count rows with rows=")
	}
}
