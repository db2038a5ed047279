package compile

import (
	"regexp"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// call is what an aggregate's expression looks like: mean(delay).
var call = regexp.MustCompile(`^\s*([A-Za-z_]\w*)\s*\(\s*(.*?)\s*\)\s*$`)

func (s *scenario) aggregate(b *block) {
	key := b.ast.Head.Arg("key")
	if key == nil {
		s.need(b, "key=", `@step("aggregate", key=["origin"], flights="count()"), or key=[] for one row of all rows`)
	}
	args := s.ownArgs(b)
	if len(args) == 0 {
		s.need(b, "a call", `@step("aggregate", key=["origin"], flights="count()")`)
	}
	if b.in == nil || key == nil {
		return
	}
	from := b.inputs[0].block.Name
	out := &schema{}
	out.Name = b.Name
	broken := false
	for _, v := range key.Value.Elems() {
		f := b.in.field(v.Text)
		switch {
		case f == nil:
			s.missing(v.At(0), max(len(v.Text), 1), b.Name, v.Text, b.in, from)
			broken = true
		case out.field(v.Text) != nil:
			s.diags.Add(lang.CodeDuplicate, v.At(0), len(v.Text), "key field %q twice", v.Text).WithHint("remove one of them")
		case isFloat(f.Type):
			s.diags.Add(lang.CodeType, v.At(0), len(v.Text), "%q is %s, and floats are no keys", v.Text, article(f.Type)).
				WithHint("two floats that print alike may differ; derive an integer or text first")
			broken = true
		default:
			out.Fields = append(out.Fields, plain(*f))
			b.Step.Key = append(b.Step.Key, v.Text)
			b.setLineage(v.Text, []string{v.Text})
		}
	}
	for _, a := range args {
		f, refs, text := s.aggregateCall(b, a, from)
		switch {
		case f == nil || !s.fieldName(a):
			broken = true
		case out.field(f.Name) != nil:
			s.diags.Add(lang.CodeDuplicate, a.KeyPos, len(a.Key), "%q is a key field already", a.Key).WithHint("give the result another name")
			broken = true
		default:
			out.Fields = append(out.Fields, *f)
			b.setLineage(f.Name, refs)
			b.Step.Exprs = append(b.Step.Exprs, plan.Named{Name: f.Name, Expr: text, Type: f.Type})
		}
	}
	if !broken && len(out.Fields) > 0 {
		b.out = s.keep(out)
	}
}

// aggregateCall reads one call and types its result.
func (s *scenario) aggregateCall(b *block, a *lang.Arg, from string) (f *plan.Field, refs []string, text string) {
	v := a.Value
	src, text, ok := s.params.substitute(s.diags, v)
	if !ok {
		return nil, nil, ""
	}
	m := call.FindStringSubmatchIndex(src)
	if m == nil {
		s.diags.Add(lang.CodeExpr, v.At(0), max(len(v.Text), 1), "%q is no aggregate", v.Text).
			WithHint("write count(), or another aggregate of a field, such as mean(delay)")
		return nil, nil, ""
	}
	fn, arg := src[m[2]:m[3]], src[m[4]:m[5]]
	if fn == "percentile" {
		value, part := expr.SplitPart(arg)
		if p, err := strconv.ParseFloat(part, 64); err != nil || !(p >= 0 && p <= 1) {
			s.diags.Add(lang.CodeExpr, v.At(m[4]), max(len(arg), 1), "percentile takes a field and a part from 0 to 1").
				WithHint("write percentile(delay, 0.9) for the value that nine of ten rows are below")
			return nil, nil, ""
		}
		arg = value
	}
	switch {
	case !contains(expr.Aggregates, fn):
		s.diags.Add(lang.CodeExpr, v.At(m[2]), len(fn), "unknown aggregate %q", fn).
			WithHint("%s", orElse(lang.DidYouMean(fn, expr.Aggregates), "the aggregates are "+strings.Join(expr.Aggregates, ", ")))
		return nil, nil, ""
	case fn == "count" && arg != "":
		s.diags.Add(lang.CodeExpr, v.At(m[4]), len(arg), "count() takes nothing: it counts rows").WithHint("write count()")
		return nil, nil, ""
	case fn == "count":
		return &plan.Field{Name: a.Key, Type: "int64"}, nil, "count()"
	case arg == "":
		s.diags.Add(lang.CodeExpr, v.At(m[2]), len(v.Text)-m[2], "%s needs a field", fn).WithHint("write %s(delay)", fn)
		return nil, nil, ""
	case !s.known(v, m[4], arg, b.in, from):
		return nil, nil, ""
	}
	n, err := expr.Parse(arg, b.in.Fields, s.params.list)
	if err != nil {
		s.exprError(v, m[4], arg, err)
		return nil, nil, ""
	}
	agg, err := expr.ParseAggregate(strings.TrimSpace(src), b.in.Fields, s.params.list)
	if err != nil {
		hint := fn + " takes numbers; cast makes them of text"
		if fn == "min" || fn == "max" {
			hint = "min and max take numbers, text, times and durations"
		}
		s.diags.Add(lang.CodeType, v.At(m[4]), len(arg), "%s does not fit %s, %s", fn, strings.TrimSpace(arg), article(n.PlanType())).WithHint("%s", hint)
		return nil, nil, ""
	}
	// Null rows are left out; where too few are left, so is the result.
	f = &plan.Field{Name: a.Key, Type: n.PlanType(), Nullable: !agg.NeverNull() && (agg.SkipsNull() || agg.Least() > 1)}
	if f.Nullable && agg.DerivedNull && agg.Least() == 1 {
		s.derivedNulls = true
		if f.Nullable = !s.resultsNeverNull; !f.Nullable {
			s.diags.Add(lang.CodeType, a.KeyPos, len(a.Key), "%s is null for a group without a value, and a later block takes no null, so such a group is rejected", a.Key).Warn().
				WithHint("to keep the group, let the later block take a null: a pointer in Go, or %s ?? 0 in an expression", a.Key)
		}
	}
	switch {
	case agg.Counts():
		f.Type = "int64"
	case agg.Float():
		f.Type = "float64"
	case fn == "list":
		f.Type = "[]" + n.PlanType()
	case n.Op == expr.OpField && fn != "sum":
		f.Type, f.Layout, f.Stored = n.Type, b.in.field(n.Name).Layout, b.in.field(n.Name).Stored
	}
	// Pipelines name the exit of a sum, a mean and a derived null, so these keep one even where no row can take it.
	s.stepFails(b, agg.DerivedNull || n.CanFail(agg.SkipsNull()) && !(n.Op == expr.OpField && n.Nullable) || fn == "sum" || fn == "mean")
	return f, n.Fields(), text
}
