package expr

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/internal/types"
)

var (
	basicAggregates = []string{"count", "sum", "mean", "min", "max", "first", "last", "count_distinct", "median", "percentile", "stddev", "corr", "list"}
	// Aggregates lists the functions of the aggregate step.
	Aggregates = slices.Concat(basicAggregates, []string{
		"count_if", "min_by", "max_by", "percentile_disc", "mode", "string_agg", "stddev_pop", "variance", "variance_pop", "covariance", "covariance_pop", "grouping",
	})
	// OrderedAggregates lists the functions whose results can depend on the order of the rows.
	OrderedAggregates = []string{"first", "last", "list", "string_agg", "mode", "min_by", "max_by"}

	momentsOfOne = []string{"stddev", "stddev_pop", "variance", "variance_pop"}
	momentsOfTwo = []string{"corr", "covariance", "covariance_pop"}
)

// Aggregate is one call of an aggregate function. Its expressions follow SQL's null semantics, and are null in the rows
// that where= excludes.
type Aggregate struct {
	Func string // one of Aggregates; median is represented as percentile, and count_if as count
	Arg  *Node  // nil for count()
	// Written is the first argument without any conversion.
	Written *Node
	// SecondArg is the second argument of a correlation or a covariance. It is null whenever Arg is null.
	SecondArg *Node
	// Tuple holds the arguments of grouping, and those of count_distinct if it has several.
	Tuple []*Node
	// By is the order of the rows. For min_by and max_by it is the second argument.
	By []Order
	// Rows is the condition for the rows that count. If it is nil, those are the rows in which Arg is not null, and By
	// and Tuple are empty.
	Rows *Node

	Fraction   float64 // of a percentile, from 0 to 1
	Separator  string  // of string_agg
	Distinct   bool    // each value counts once
	KeepsNulls bool    // null counts as a value
	Extended   bool    // it has options, or is not a basic call such as sum(x)

	// DerivedNull is true if the argument can be null as the result of an operator, as in a + b where a is nullable.
	// It is false if the argument is simply a nullable column, or a call to a function that can return null.
	DerivedNull bool
	// KeepsExact is true if a row can fail because its argument would lose precision as a float (see
	// Node.KeepExact). It is set only for functions that return the argument's values or count its distinct values.
	KeepsExact bool
}

// Order is a value to sort by. Nulls come last in both directions.
type Order struct {
	Value, Written *Node // as in Aggregate
	Descending     bool
}

// Parser returns the function that parses arguments over fields.
func Parser(fields []plan.Field, params []plan.Param) ParseFunc {
	return func(f Fragment) (*Node, error) { return Parse(f.Text, fields, params) }
}

// ParseAggregate parses a call of an aggregate function.
func ParseAggregate(src string, fields []plan.Field, params []plan.Param) (Aggregate, error) {
	c, ok := SplitCall(src)
	if !ok || !slices.Contains(Aggregates, c.Name) {
		return Aggregate{}, fmt.Errorf("%q is not an aggregate such as mean(delay)", src)
	}
	return NewAggregate(c, Parser(fields, params))
}

// NewAggregate type-checks a call of one of Aggregates. An error is a *CallError, unless it comes from parse.
func NewAggregate(c CallSyntax, parse ParseFunc) (Aggregate, error) {
	a := Aggregate{Func: c.Name, Extended: len(c.Options) > 0 || !slices.Contains(basicAggregates, c.Name)}
	args, err := a.takeConstants(c, parse)
	if err != nil {
		return a, err
	}
	values := make([]*Node, len(args))
	for i, arg := range args {
		if values[i], err = parse(arg); err != nil {
			return a, err
		}
		if hint := a.typeHint(c.Name, i, values[i], arg.Text); hint != "" {
			return a, WrongType(c.Name, arg, values[i], hint)
		}
	}
	where, err := a.takeOptions(&c, parse)
	if err = cmp.Or(err, c.CheckNoOptions()); err != nil {
		return a, err
	}
	a.setValues(values, where)
	return a, nil
}

// WrongType returns the error for an argument that a function or an option does not accept.
func WrongType(name string, arg Fragment, n *Node, hint string) error {
	err := arg.Errorf(hint, "%s cannot be applied to %s, which is %s", name, arg.Text, rule.Article(n.PlanType()))
	err.WrongType = true
	return err
}

// takeConstants checks the number of arguments, and returns those that are evaluated for each row.
func (a *Aggregate) takeConstants(c CallSyntax, parse ParseFunc) (_ []Fragment, err error) {
	const maxBits = 62
	all := c.slice(strings.IndexByte(c.Text, '(')+1, len(c.Text)-1)
	switch n := len(c.Args); {
	case c.Name == "percentile" || c.Name == "percentile_disc":
		if n == 2 {
			a.Fraction, err = strconv.ParseFloat(c.Args[1].Text, 64)
		}
		if n != 2 || err != nil || !(a.Fraction >= 0 && a.Fraction <= 1) {
			return nil, all.Errorf("use "+c.Name+"(delay, 0.9) for the 90th percentile", "%s takes a field and a fraction from 0 to 1", c.Name)
		}
		return c.Args[:1], nil
	case c.Name == "string_agg":
		separator := &Node{}
		if n == 2 {
			if separator, err = parse(c.Args[1]); err != nil {
				return nil, err
			}
		}
		if separator.Op != OpConst || separator.Kind != String {
			return nil, all.Errorf("write string_agg(name, ', ')", "string_agg takes a field and a literal separator")
		}
		a.Separator = separator.Text
		return c.Args[:1], nil
	case slices.Contains(momentsOfTwo, c.Name) || a.IsExtremeBy():
		if n != 2 {
			return nil, all.Errorf("write "+c.Name+"(delay, distance)", "%s takes two fields", c.Name)
		}
	case n == 0 && c.Name != "count":
		return nil, c.Errorf("write "+c.Name+"(delay)", "%s needs a field", c.Name)
	case n > 1 && c.Name != "count_distinct" && (c.Name != "grouping" || n > maxBits):
		return nil, all.Errorf("write "+c.Name+"(delay)", "%s has too many arguments", c.Name)
	case c.Name == "median":
		a.Func, a.Fraction = "percentile", 0.5
	}
	return c.Args, nil
}

// typeHint returns "" if the function accepts n as argument i, and otherwise says what to write instead.
func (a Aggregate) typeHint(name string, i int, n *Node, text string) (hint string) {
	_, isElement := plan.Element("[]" + n.PlanType())
	sorts := name == "min" || name == "max" || name == "percentile_disc" || a.IsExtremeBy() && i == 1
	switch {
	case name == "count_if" && n.Kind != Bool:
		return "write a condition, as in count_if(delay > 15)"
	case name == "string_agg" && n.Kind != String, name == "list" && !isElement:
		return "convert it with string(…)"
	case a.Float() && !numeric(n.Kind), name == "sum" && !numeric(n.Kind) && n.Kind != Duration, sorts && n.Kind == JSON:
		if convert := map[types.Kind]string{JSON: "float", Duration: "hours"}[n.Kind]; convert != "" {
			return fmt.Sprintf("use %s(%s(%s)) to aggregate it as a number", name, convert, text)
		}
		return name + " takes numbers; convert text with float(…) or the cast step"
	}
	return ""
}

// takeOptions removes the options that the function accepts. It returns the condition of where=, or nil.
func (a *Aggregate) takeOptions(c *CallSyntax, parse ParseFunc) (where *Node, err error) {
	if a.Func == "grouping" {
		return nil, nil
	}
	flag := func(key, on, off string) bool {
		v, found := c.TakeOption(key)
		if found && v.Text != on && v.Text != off {
			err = v.Errorf("write "+key+"="+on, "%s= must be %s or %s", key, on, off)
		}
		return v.Text == on
	}
	a.Distinct = (a.Func == "sum" || a.Func == "list" || a.Func == "string_agg" || a.Float() && !slices.Contains(momentsOfTwo, a.Func)) && flag("distinct", "true", "false")
	a.KeepsNulls = (a.Func == "first" || a.Func == "last" || a.Func == "list" || a.IsExtremeBy()) && flag("nulls", "keep", "skip")
	if slices.Contains(OrderedAggregates, a.Func) && !a.IsExtremeBy() || a.Func == "percentile_disc" {
		if by, found := c.TakeOption("by"); found && err == nil {
			a.By, err = parseOrder(by, parse)
		}
	}
	if v, found := c.TakeOption("where"); found && err == nil {
		if where, err = parse(v); err == nil && where.Kind != Bool {
			err = WrongType("where=", v, where, "write a condition, such as where=delay > 15")
		}
	}
	return where, err
}

func parseOrder(by Fragment, parse ParseFunc) (order []Order, _ error) {
	for _, key := range by.Elements() {
		descending := strings.HasPrefix(key.Text, "-")
		if descending {
			key = key.slice(1, len(key.Text))
		}
		n, err := parse(key)
		if err != nil {
			return nil, err
		}
		if n.Kind == JSON {
			return nil, WrongType("by=", key, n, "sort by one of its members")
		}
		order = append(order, Order{Written: n, Descending: descending})
	}
	return order, nil
}

// onlyWhere returns an expression that is n where a condition holds, and null elsewhere. The condition may be nil.
func onlyWhere(condition, n *Node) *Node {
	if condition != nil {
		n = &Node{Op: OpIf, Kind: n.Kind, Type: n.Type, Scale: n.Scale, Nullable: true, Args: []*Node{
			condition, n, {Op: OpNull, Kind: n.Kind, Type: n.Type, Scale: n.Scale, Nullable: true},
		}}
	}
	return n
}

// setValues builds the expressions that are evaluated for each row.
func (a *Aggregate) setValues(values []*Node, where *Node) {
	one := &Node{Op: OpConst, Kind: Int, Int: 1}
	switch {
	case a.Func == "count_if":
		a.Func, values[0] = "count", onlyWhere(values[0], one)
	case len(values) == 0 && where == nil:
		return
	case len(values) == 0:
		values = []*Node{one}
	}
	n := values[0]
	a.Written = n
	if slices.Contains(momentsOfTwo, a.Func) {
		a.Arg, a.SecondArg = nullTogether(onlyWhere(where, toFloat(n)), toFloat(values[1]))
		return
	}
	a.KeepsExact = !a.Float() && a.Func != "sum" && a.Func != "count" && n.KeepExact()
	a.Arg = n
	v := a.Value()
	plain := v.Nullable && (v.Op == OpField || v.Op == OpCall || v.Name == "coalesce")
	if a.Arg = PropagateNulls(onlyWhere(where, n)); a.Float() {
		a.Arg = toFloat(a.Arg)
	}
	a.DerivedNull = a.Arg.Nullable && !plain && !a.Extended
	if a.IsExtremeBy() {
		a.By = []Order{{Written: values[1]}}
	} else if len(values) > 1 || a.Func == "grouping" {
		for _, v := range values {
			a.Tuple = append(a.Tuple, PropagateNulls(onlyWhere(where, v)))
		}
	}
	for i := range a.By {
		a.By[i].Value = PropagateNulls(onlyWhere(where, a.By[i].Written))
	}
	if len(a.By)+len(a.Tuple) > 0 || a.KeepsNulls && PropagateNulls(n).Nullable {
		a.setRows(where)
	}
	a.Extended = a.Extended || a.Rows != nil || n.Kind == Bool && (a.Func == "min" || a.Func == "max")
}

func (a *Aggregate) setRows(where *Node) {
	a.Rows = NullAsFalse(cmp.Or(where, boolLiteral(true)))
	require := func(n *Node) {
		if n.Nullable {
			a.Rows = both(a.Rows, not(&Node{Op: OpIsNull, Kind: Bool, Args: []*Node{n}}))
		}
	}
	if !a.KeepsNulls && a.Tuple == nil {
		require(a.Arg)
	}
	if a.IsExtremeBy() {
		require(a.By[0].Value)
	}
}

// IsExtremeBy reports whether the function is min_by or max_by.
func (a Aggregate) IsExtremeBy() bool { return a.Func == "min_by" || a.Func == "max_by" }

// PicksRow reports whether the result is the value of the first or last row in some order.
func (a Aggregate) PicksRow() bool { return a.Func == "first" || a.Func == "last" || a.IsExtremeBy() }

// IsMoment reports whether the function is a standard deviation, a variance, a covariance or a correlation.
func (a Aggregate) IsMoment() bool {
	return slices.Contains(momentsOfOne, a.Func) || slices.Contains(momentsOfTwo, a.Func)
}

// Float reports whether the result is a float regardless of the argument's numeric type.
func (a Aggregate) Float() bool { return a.Func == "mean" || a.Func == "percentile" || a.IsMoment() }

// IsCount reports whether the result is an integer regardless of the argument, as a number of rows or values is.
func (a Aggregate) IsCount() bool {
	return a.Func == "count" || a.Func == "count_distinct" || a.Func == "grouping"
}

// NeverNull reports whether the call has a non-null result even without input values: a count or an empty list.
func (a Aggregate) NeverNull() bool { return a.IsCount() || a.Func == "list" && !a.KeepsNulls }

// ResultField returns the result column, without a name, for groups that have at least one row. in holds the input columns,
// and widened returns the type of a sum or a product.
func (a Aggregate) ResultField(in []plan.Field) plan.Field {
	if a.IsCount() {
		return plan.Field{Type: "int64"}
	}
	n := a.Written
	f := plan.Field{Type: n.PlanType(), Nullable: !a.NeverNull() && (a.SkipsNull() || a.MinValues() > 1 || a.IsExtremeBy() && a.By[0].Value.Nullable)}
	switch {
	case a.Float():
		f.Type = "float64"
	case a.Func == "list":
		f.Type, f.NullElements = "[]"+n.PlanType(), a.KeepsNulls
		if n.declared != types.Null {
			f.Stored = FieldOf(types.List(n.declared)).Stored
		}
	case a.Func == "string_agg":
	case a.Func == "sum" && n.Op == OpField && in[plan.FieldIndex(in, n.Name)].Stored == plan.Elapsed:
		f.Stored = plan.Elapsed
	case a.Func == "sum" || n.HasDecimalProduct():
		f.Type = plan.Widened(f.Type)
	case n.Op == OpField:
		column := &in[plan.FieldIndex(in, n.Name)]
		f.Type, f.Layout, f.Stored = n.Type, column.Layout, column.Stored
	case n.declared != types.Null:
		f.Stored = n.Field.Stored
	case a.Extended:
		f.Layout = n.Layout()
	}
	return f
}

// MinValues returns the minimum number of values that the call needs to produce a result.
func (a Aggregate) MinValues() int64 {
	if a.IsMoment() && !strings.HasSuffix(a.Func, "_pop") {
		return 2
	}
	return 1
}

// SkipsNull reports whether the argument is nullable. The call skips rows in which the argument is null.
func (a Aggregate) SkipsNull() bool { return a.Arg != nil && a.Arg.Nullable }

// Exact reports whether the call is a sum of integers or decimals.
func (a Aggregate) Exact() bool { return a.Func == "sum" && a.Arg.Kind != Float }

// Value returns the argument without its conversion to float.
func (a Aggregate) Value() *Node {
	if a.Arg != nil && a.Arg.Op == OpFloat {
		return a.Arg.Args[0]
	}
	return a.Arg
}
