package codegen

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
)

// aggCall is one call of an aggregate with its place in the state struct.
type aggCall struct {
	expr.Aggregate
	n, v, carry string // fields of the state: rows counted, value, and the carry of an exact sum
	id          int
	code        expr.GoSource
	null        *field // column whose nulls are left out; those of a function are code's
	out         *field
}

// state is the Go type of the call's value.
func (c *aggCall) state() string {
	switch c.Func {
	case "percentile":
		return "ops.Values"
	case "stddev":
		return "ops.Spread"
	case "list":
		return "ops.Elements"
	case "count_distinct":
		typ, _ := c.key("")
		return "ops.Set[" + typ + "]"
	}
	return c.Arg.Kind.GoType()
}

// coded is the statement that takes the call's value into a state.
func (c *aggCall) coded(v string) string {
	switch c.Func {
	case "percentile":
		return "c.Values(&" + v + ")"
	case "stddev":
		return "c.Spread(&" + v + ")"
	case "list":
		return "c.Elements(&" + v + ")"
	case "count_distinct":
		typ, _ := c.key("")
		one := map[string]string{"uint64": "(*ops.Coder).Uint", "ops.Instant": "(*ops.Coder).Instant", "string": "(*ops.Coder).Text", "bool": "(*ops.Coder).Bool"}[typ]
		if one == "" {
			one = "ops.Number[" + typ + "]"
		}
		return "ops.CodeSet(c, &" + v + ", " + one + ")"
	}
	return coded(c.Arg.Kind, v)
}

// coded is the statement that takes a variable of a kind's Go type into a state.
func coded(k expr.Kind, v string) string {
	if k == expr.JSON {
		return "c.Text((*string)(&" + v + "))"
	}
	if method := map[expr.Kind]string{expr.Float: "Float", expr.String: "Text", expr.Bool: "Bool", expr.Time: "Time"}[k]; method != "" {
		return "c." + method + "(&" + v + ")"
	}
	return "ops.Number(c, &" + v + ")"
}

// codeKey writes the statements that take a field of key into a state.
func codeKey(w *writer, k keyField) {
	if k.f.Nullable {
		w.p("c.Bool(&key.%sNull)", k.name)
	}
	if k.f.kind == expr.Time {
		w.p("ops.Number(c, &key.%s)\nops.Number(c, &key.%sNano)", k.name, k.name)
		return
	}
	w.p("%s", coded(k.f.kind, "key."+k.name))
}

// key is the form in which count_distinct compares x, and its type.
func (c *aggCall) key(x string) (typ, v string) {
	switch c.Arg.Kind {
	case expr.Float:
		return "uint64", "math.Float64bits(" + x + ")"
	case expr.Time:
		return "ops.Instant", "ops.InstantOf(" + x + ")"
	case expr.JSON:
		return "string", "string(" + x + ")"
	}
	return c.Arg.Kind.GoType(), x
}

func (g *gen) aggregate(w, decls *writer, b *plan.Block, in, out *schema) error {
	id := g.fresh("Of" + camel(b.Name))
	var keys []keyField
	for i, name := range b.Step.Key {
		f := in.find(name)
		if f == nil || out.find(name) == nil {
			return errs.E(errs.Invalid, "generate aggregate", "key %q", name)
		}
		keys = append(keys, keyField{name: "K" + strconv.Itoa(i), f: f, s: in})
	}
	names := &namer{g: g, s: in}
	var calls []*aggCall
	for i, e := range b.Step.Exprs {
		a, err := expr.ParseAggregate(e.Expr, in.Fields, g.p.Params)
		if err != nil {
			return errs.E(errs.Invalid, "generate aggregate", "%s: %w", e.Name, err)
		}
		c := &aggCall{Aggregate: a, id: i, n: "N" + strconv.Itoa(i), v: "V" + strconv.Itoa(i), carry: "C" + strconv.Itoa(i), out: out.find(e.Name)}
		if c.out == nil {
			return errs.E(errs.Invalid, "generate aggregate", "no field %q", e.Name)
		}
		if a.Arg != nil {
			c.code = a.Arg.Go(names)
		}
		if a.SkipsNull() {
			if name := a.Column(); name != "" {
				c.null = in.find(name)
			} else {
				c.code = a.Arg.GoPointer(names)
			}
		}
		calls = append(calls, c)
	}
	keyType(decls, "key"+id, keys)
	decls.p("// state%s is what the calls of %s know of a group.", id, b.Name)
	decls.p("type state%s struct {", id)
	for _, c := range calls {
		decls.p("%s int64", c.n)
		if c.Arg != nil {
			decls.p("%s %s", c.v, c.state())
		}
		if c.Exact() {
			decls.p("%s int64", c.carry)
		}
	}
	decls.p("}\n")

	w.p("{")
	for _, c := range calls {
		for _, l := range c.code.Setup {
			w.p("%s", l)
		}
	}
	w.p("t.Steps[%q] = &engine.AggregateOf[%s, key%s, state%s, %s]{", b.Name, in.typ, id, id, out.typ)
	w.p("From: type%s, To: type%s,", in.id, out.id)
	w.p("Key: func(row *%s) (key key%s) {", in.typ, id)
	for _, k := range keys {
		setKey(w, k, "key."+k.name+"Null = true")
	}
	w.p("return key\n},")
	w.p("Add: func(s *state%s, row *%s, _ bool) (err error) {", id, in.typ)
	w.p("next := *s // all calls or none")
	var late []string // a set cannot be changed back
	for _, c := range calls {
		if c.Func == "count_distinct" {
			typ, _ := c.key("")
			w.p("var late%d struct { v %s; is bool }", c.id, typ)
			late = append(late, fmt.Sprintf("if late%d.is { s.%s.Add(late%d.v) }", c.id, c.v, c.id))
		}
	}
	for _, c := range calls {
		if c.Arg == nil {
			w.p("next.%s++", c.n)
			continue
		}
		if c.Exact() {
			w.p("if err != nil { return err }")
		}
		switch {
		case c.null != nil:
			w.p("if row.%s != nil {\nx := %s", c.null.goid, c.code.Expr)
		case c.SkipsNull():
			w.p("if p := %s; p != nil {\nx := *p", c.code.Expr)
		default:
			w.p("{\nx := %s", c.code.Expr)
		}
		switch c.Func {
		case "count_distinct":
			_, v := c.key("x")
			w.p("late%d.v, late%d.is = %s, true", c.id, c.id, v)
		case "percentile":
			w.p("next.%s = append(next.%s, x)", c.v, c.v)
		case "list":
			w.p("ops.AddElement(&next.%s, x)", c.v)
		case "stddev":
			w.p("next.%s.Merge(ops.Spread{N: 1, Mean: x})", c.v)
		default:
			c.combine(w, "next", "x")
		}
		w.p("next.%s++\n}", c.n)
		if c.Exact() {
			w.p("if err != nil { return ops.SumError(%q, 0, err) }", c.out.Name)
		}
	}
	w.p("if err == nil { *s = next\n%s }\nreturn err\n},", strings.Join(late, "\n"))
	w.p("Code: func(c *ops.Coder, key *key%s, s *state%s) {", id, id)
	for _, k := range keys {
		codeKey(w, k)
	}
	for _, c := range calls {
		w.p("ops.Number(c, &s.%s)", c.n)
		if c.Arg != nil {
			w.p("%s", c.coded("s."+c.v))
		}
		if c.Exact() {
			w.p("ops.Number(c, &s.%s)", c.carry)
		}
	}
	w.p("},")
	w.p("Merge: func(into, from *state%s) (err error) {", id)
	for _, c := range calls {
		w.p("if from.%s != 0 {", c.n)
		switch {
		case c.Arg == nil:
		case c.Func == "count_distinct", c.Func == "stddev", c.Func == "list":
			w.p("into.%s.Merge(from.%s)", c.v, c.v)
		case c.Func == "percentile":
			w.p("into.%s = append(into.%s, from.%s...)", c.v, c.v, c.v)
		default:
			w.p("x := from.%s", c.v)
			c.combine(w, "into", "x")
		}
		if c.Exact() {
			w.p("into.%s += from.%s", c.carry, c.carry)
		}
		w.p("into.%s += from.%s\n}", c.n, c.n)
	}
	w.p("return err\n},")
	w.p("Result: func(key *key%s, s *state%s, out *%s) (err error) {", id, id, out.typ)
	for i, name := range b.Step.Key {
		g.keyResult(w, keys[i], out, out.find(name))
	}
	for _, c := range calls {
		c.result(w, out)
	}
	w.p("return err\n},\n}\n}")
	return nil
}

// combine writes the statements that take x into the value of a state.
func (c *aggCall) combine(w *writer, into, x string) {
	v := into + "." + c.v
	if c.Func == "last" {
		w.p("%s = %s", v, x)
		return
	}
	if c.Func == "first" {
		w.p("if %s.%s == 0 { %s = %s }", into, c.n, v, x)
		return
	}
	w.p("if %s.%s == 0 { %s = %s } else {", into, c.n, v, x)
	switch {
	case c.Exact():
		w.p("%s = ops.AddWide(&%s.%s, %s, %s)", v, into, c.carry, v, x)
	case c.Func == "sum" || c.Func == "mean":
		w.p("%s += %s", v, x)
	case c.Arg.Kind == expr.Time && c.Func == "min":
		w.p("if %s.Before(%s) { %s = %s }", x, v, v, x)
	case c.Arg.Kind == expr.Time:
		w.p("if %s.Before(%s) { %s = %s }", v, x, v, x)
	case c.Func == "min":
		w.p("if %s < %s { %s = %s }", x, v, v, x)
	default:
		w.p("if %s < %s { %s = %s }", v, x, v, x)
	}
	w.p("}")
}

func (g *gen) keyResult(w *writer, k keyField, out *schema, f *field) {
	v := "key." + k.name
	if k.f.kind == expr.Time {
		v = fmt.Sprintf("time.Unix(key.%s, key.%sNano).UTC()", k.name, k.name)
	}
	if k.f.Nullable {
		w.p("if !key.%sNull { v := %s; out.%s = &v }", k.name, v, f.goid)
		return
	}
	w.p("%s = %s", lvalue(out, "out", f), v)
}

// result writes the statements that store a call's value.
func (c *aggCall) result(w *writer, out *schema) {
	v, k := "s."+c.v, expr.Int
	switch {
	case c.Arg == nil:
		v = "s." + c.n
	case c.Func == "mean":
		v, k = fmt.Sprintf("(s.%s / float64(s.%s))", c.v, c.n), expr.Float
	case c.Func == "count_distinct":
		v = "int64(len(s." + c.v + "))"
	case c.Func == "percentile":
		v, k = fmt.Sprintf("s.%s.Percentile(%s)", c.v, strconv.FormatFloat(c.Part, 'g', -1, 64)), expr.Float
	case c.Func == "stddev":
		v, k = "s."+c.v+".Deviation()", expr.Float
	case c.Func == "list":
		v, k = "s."+c.v+".List()", expr.JSON
	default:
		k = c.Arg.Kind
	}
	v = fit(c.out, k, v)
	switch {
	case c.out.Nullable && !c.NeverNull():
		w.p("if s.%s >= %d { v := %s; out.%s = &v }", c.n, c.Least(), v, c.out.goid)
	case c.out.Nullable:
		w.p("{ v := %s; out.%s = &v }", v, c.out.goid)
	case c.SkipsNull() && !c.NeverNull():
		w.p("if s.%s == 0 { ops.Null(&err, %q) } else { %s = %s }", c.n, c.out.Name, lvalue(out, "out", c.out), v)
	default:
		w.p("%s = %s", lvalue(out, "out", c.out), v)
	}
	if c.Exact() {
		w.p("err = ops.SumError(%q, s.%s, err)", c.out.Name, c.carry)
	}
	w.p("if err != nil { return err }")
}
