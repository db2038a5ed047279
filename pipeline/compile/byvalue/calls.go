package byvalue

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/lang"
)

// results rewrites the aggregate and window calls in the step's arguments.
func (r *rewriter) results() {
	for i, a := range r.Head.Args {
		v := &r.Head.Args[i].Value
		switch call, isCall := expr.SplitCall(v.Text); {
		case a.Key == "when" && !a.Column:
		case r.kind == "aggregate":
			v.Text = r.result(*v)
		case isCall:
			v.Text = strings.Replace(v.Text, call.Text, r.call(*v, call), 1)
		}
	}
}

// replaceCalls replaces each aggregate call in text.
func replaceCalls(text string, replace func(expr.CallSyntax) string) string {
	for _, c := range slices.Backward(expr.FindAggregates(text)) {
		text = text[:c.At] + replace(c) + text[c.At+len(c.Text):]
	}
	return text
}

func (r *rewriter) result(v lang.Value) string {
	text := replaceCalls(v.Text, func(c expr.CallSyntax) string { return r.call(v, c) })
	f := r.formulaOf(text)
	if len(f.calls) == 0 || f.calls[strings.TrimSpace(f.text)] != "" {
		return text
	}
	if columns, ok := f.typedColumns(v, f.text); ok {
		text = f.declare(text, columns, func(column string) string { return cmp.Or(f.calls[column], expr.QuoteColumn(column)) })
	}
	return f.keepType(text, f.typeOf(f.text))
}

// formula is an expression around aggregate calls, in which a column stands for each valid call.
type formula struct {
	*Scope
	text  string
	calls map[string]string
}

func (r *rewriter) formulaOf(text string) formula {
	f := formula{Scope: &Scope{g: r.g, fields: slices.Clip(r.fields), types: maps.Clone(r.types)}, calls: map[string]string{}}
	f.text = replaceCalls(text, func(c expr.CallSyntax) string {
		call, err := expr.ParseAggregate(r.substitute(c.Text), r.fields, r.g.Params.List)
		if err != nil {
			return c.Text
		}
		field := call.ResultField(r.fields)
		field.Name = "runink_call_" + strconv.Itoa(len(f.calls))
		f.fields = append(f.fields, field)
		f.calls[field.Name] = c.Text
		if returnsArgument(c.Name) {
			f.types[field.Name] = r.types.Of(call.Written)
		}
		return field.Name
	})
	return f
}

func returnsArgument(function string) bool {
	return slices.Contains([]string{"min", "max", "min_by", "max_by", "first", "last", "mode", "percentile_disc", "lag", "lead", "nth_value"}, function)
}

// call returns the text that replaces a call. An unchanged call keeps its spelling, which checkpoints depend on.
func (r *rewriter) call(at lang.Value, c expr.CallSyntax) string {
	before := c.String()
	for i, arg := range c.Args {
		c.Args[i].Text = r.comparisons(at, arg.Text)
	}
	for i, o := range c.Options {
		switch o.Key.Text {
		case "where":
			c.Options[i].Value.Text = r.comparisons(at, o.Value.Text)
		case "by":
			c.Options[i].Value.Text = r.callOrder(at, o.Value)
		}
	}
	if len(c.Args) > 0 {
		t := r.typeOf(c.Args[0].Text)
		isDistinct := slices.ContainsFunc(c.Options, func(o expr.Option) bool { return o.Key.Text == "distinct" && o.Value.Text == "true" })
		switch {
		case (isDistinct || c.Name == "mode") && expr.NeedsKey(t, false), c.Name == "sum" && t == types.Interval && r.kind != "aggregate":
			r.refuse(at, useSQL, "%s does not support %s for the type %s", r.kind, c.Text, t)
		case c.Name == "string_agg" && t == types.Binary:
			r.refuseBinary(at, c.Name)
		case c.Name == "sum" && t == types.Interval:
			return sumOfIntervals(c)
		}
		r.keyArguments(at, &c)
		c.Args[0].Text = r.typedArgument(at, c, t)
	}
	if c.String() == before {
		return c.Text
	}
	return c.String()
}

// typedArgument returns the first argument of a call, whose type is t, so that the result keeps the type.
func (r *rewriter) typedArgument(at lang.Value, c expr.CallSyntax, t types.Type) string {
	text := c.Args[0].Text
	isColumn := r.in.Schema.Field(strings.Trim(text, "`")) != nil
	switch {
	case returnsArgument(c.Name) && len(c.Args) == 3: // The last is a default.
		return r.keepType(text, r.typeOf(r.comparisons(at, fmt.Sprintf("(%s) ?? (%s)", text, c.Args[2].Text))))
	case c.Name == "list", returnsArgument(c.Name) && !isColumn:
		return r.keepType(text, t)
	}
	return text
}

func (s *Scope) typeOf(text string) types.Type {
	n, err := s.parse(text)
	if err != nil {
		return types.Null
	}
	return s.types.Of(n)
}

func (r *rewriter) callOrder(at lang.Value, by expr.Fragment) string {
	var order []string
	changed := false
	for _, element := range by.Elements() {
		sign, written := cutSign(element.Text)
		text := r.comparisons(at, written)
		text = cmp.Or(r.key(at, text, true), text)
		order = append(order, sign+text)
		changed = changed || text != written
	}
	if !changed {
		return by.Text
	}
	return "[" + strings.Join(order, ", ") + "]"
}

// keyArguments gives a call the sort keys of the arguments that it compares.
func (r *rewriter) keyArguments(at lang.Value, c *expr.CallSyntax) {
	hasOrder := slices.ContainsFunc(c.Options, func(o expr.Option) bool { return o.Key.Text == "by" })
	switch name, args := c.Name, c.Args; {
	case name == "count_distinct":
		for i, arg := range args {
			args[i].Text = cmp.Or(r.key(at, arg.Text, false), arg.Text)
		}
	case len(args) == 1 && (name == "min" || name == "max"):
		if key := r.key(at, args[0].Text, true); key != "" {
			c.Name += "_by"
			c.Args = append(args, expr.Fragment{Text: key})
		}
	case len(args) == 2 && (name == "min_by" || name == "max_by"):
		args[1].Text = cmp.Or(r.key(at, args[1].Text, true), args[1].Text)
	case len(args) == 2 && name == "percentile_disc" && !hasOrder:
		if key := r.key(at, args[0].Text, true); key != "" {
			c.Options = append(c.Options, expr.Option{Key: expr.Fragment{Text: "by"}, Value: expr.Fragment{Text: key}})
		}
	}
}

// sumOfIntervals sums the months, the days and the microseconds separately.
func sumOfIntervals(c expr.CallSyntax) string {
	interval := c.Args[0].Text
	var sums []string
	for _, field := range []string{registry.Months, registry.Days, registry.Micros} {
		c.Args[0].Text = kernelCall(field, types.Int64, types.Interval, interval)
		sums = append(sums, c.String())
	}
	return kernelCall(registry.Interval, types.Interval, types.Int64, sums...)
}

// kernelCall returns the expr.TypedTree for one call whose arguments all have the type param.
func kernelCall(name string, result, param types.Type, args ...string) string {
	items := []string{strconv.Quote(name), quoted(result)}
	for _, arg := range args {
		items = append(items, quoted(param), arg)
	}
	return fmt.Sprintf("%s(%s, [%s], [0])", expr.TypedTree, quoted(result), strings.Join(items, ", "))
}
