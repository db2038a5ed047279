package window

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator/aggregate"
)

// signature describes a function that is not an aggregate.
type signature struct {
	name             string
	minArgs, maxArgs int
	result           string // the type, or "" for that of the first argument
	framed           bool
	example          string
}

var signatures = []signature{
	{"row_number", 0, 0, "int64", false, ""},
	{"rank", 0, 0, "int64", false, ""},
	{"dense_rank", 0, 0, "int64", false, ""},
	{"percent_rank", 0, 0, "float64", false, ""},
	{"cume_dist", 0, 0, "float64", false, ""},
	{"ntile", 1, 1, "int64", false, "4"},
	{"lag", 1, 3, "", false, "amount, 1, 0"},
	{"lead", 1, 3, "", false, "amount, 1, 0"},
	{"nth_value", 2, 2, "", true, "amount, 2"},
}

// function is one parsed window function call.
type function struct {
	name      string
	aggregate *expr.Aggregate // nil if the function has a signature
	args      []*expr.Node    // of a function with a signature
	frame     frame
	field     plan.Field

	reducer *aggregate.Reducer // set by bind for an aggregate
}

// parser parses the calls of a step.
type parser struct {
	step   *plan.Step
	fields []plan.Field
	parse  expr.ParseFunc
}

func (p parser) function(src string) (*function, error) {
	var names []string
	for _, s := range signatures {
		names = append(names, s.name)
	}
	c, ok := expr.SplitCall(src)
	i := slices.Index(names, c.Name)
	if !ok || i < 0 && (!slices.Contains(expr.Aggregates, c.Name) || c.Name == "grouping") {
		hint := "use one call of an aggregate function or of " + strings.Join(names, ", ") + "; derive can combine the results"
		if ok {
			hint = cmp.Or(lang.DidYouMean(c.Name, append(names, expr.Aggregates...)), hint)
		}
		return nil, expr.Fragment{Text: src}.Errorf(hint, "%q is not a window function call", src)
	}
	f := &function{name: c.Name}
	var err error
	if i < 0 || signatures[i].framed {
		if f.frame, err = p.frame(&c); err != nil {
			return nil, err
		}
	}
	if i >= 0 {
		return f, cmp.Or(c.CheckNoOptions(), p.arguments(f, c, signatures[i]))
	}
	call, err := expr.NewAggregate(c, p.parse)
	if err != nil {
		return nil, err
	}
	call.Extended = true // The result keeps the layout of a computed date.
	f.name, f.aggregate, f.field = call.Func, &call, call.ResultField(p.fields)
	f.field.Nullable = f.field.Nullable || !call.NeverNull() && !f.frame.hasCurrentRow()
	return f, nil
}

// arguments parses the arguments of a function that is not an aggregate.
func (p parser) arguments(f *function, c expr.CallSyntax, s signature) (err error) {
	hint := fmt.Sprintf("write %s(%s)", s.name, s.example)
	if len(c.Args) < s.minArgs || len(c.Args) > s.maxArgs {
		return c.Errorf(hint, "wrong number of arguments for %s", s.name)
	}
	f.args = make([]*expr.Node, len(c.Args))
	for i, arg := range c.Args {
		if f.args[i], err = p.parse(arg); err != nil {
			return err
		}
		n := f.args[i]
		if (i == 1 || s.name == "ntile") && n.Kind != expr.Int {
			return expr.WrongType(s.name, arg, n, hint)
		}
	}
	f.field = plan.Field{Type: s.result}
	if s.result == "" {
		f.field = expr.Aggregate{Func: "first", Written: f.args[0], Extended: true}.ResultField(p.fields)
	}
	switch {
	case s.name == "ntile" && f.args[0].Op != expr.OpConst:
		f.args[0], err = p.around(c.Args[0], `((%[1]s) ?? 1) > 0 or fail("ntile needs 1 or more groups") ? (%[1]s) : nil`)
	case s.name == "ntile" && f.args[0].Int < 1:
		err = c.Args[0].Errorf(hint, "ntile needs 1 or more groups")
	case len(f.args) == 3:
		stored := ""
		if strings.HasPrefix(c.Args[0].Text, expr.Typed+"(") { // The default has that type too.
			stored = f.field.Stored
		}
		layout := expr.Aggregate{Func: "first", Written: f.args[2], Extended: true}.ResultField(p.fields).Layout
		if f.args[0], f.args[2], err = p.unified(c.Args[0].Text, c.Args[2]); err != nil {
			return err
		}
		if layout != f.field.Layout {
			layout = ""
		}
		f.field = plan.Field{Type: plan.Widened(f.args[0].PlanType()), Layout: layout, Stored: stored}
	}
	if err != nil {
		return err
	}
	f.field.Nullable = s.result == "" && len(f.args) < 3
	for i, n := range f.args {
		f.args[i] = expr.PropagateNulls(n)
		f.field.Nullable = f.field.Nullable || f.args[i].Nullable
	}
	return nil
}

// around parses an expression that is built around an argument.
func (p parser) around(arg expr.Fragment, format string, others ...any) (*expr.Node, error) {
	return p.parse(expr.Fragment{Text: fmt.Sprintf(format, append([]any{arg.Text}, others...)...), At: arg.At})
}

// unified parses two expressions, and converts them to a common type.
func (p parser) unified(first string, second expr.Fragment) (x, y *expr.Node, err error) {
	if x, err = p.parse(expr.Fragment{Text: first, At: second.At}); err == nil {
		y, err = p.parse(second)
	}
	switch {
	case err != nil || x.Kind == y.Kind && x.Scale == y.Scale:
		return x, y, err
	case !plan.IsNumber(x.PlanType()) || !plan.IsNumber(y.PlanType()):
		return nil, nil, second.Errorf("convert one of them", "%s does not have the type of %s", second.Text, first)
	}
	if x, err = p.around(second, "false ? (%s) : (%s)", first); err == nil {
		y, err = p.around(second, "true ? (%s) : (%s)", first)
	}
	return x, y, err
}

// expressions returns all that the function evaluates for each row.
func (f *function) expressions() []*expr.Node {
	nodes := append(slices.Clone(f.args), f.frame.from.value, f.frame.from.key, f.frame.to.value, f.frame.to.key)
	if f.reducer != nil {
		nodes = append(nodes, f.reducer.Args()...)
	}
	return slices.DeleteFunc(nodes, func(n *expr.Node) bool { return n == nil })
}

func canFail(n *expr.Node) bool { return n.Op != expr.OpField && n.FailsOnValues() }
