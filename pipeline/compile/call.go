package compile

import (
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// call is the operator.Compiler of one built-in step.
type call struct {
	s *scenario
	b *block
}

func (c *call) Args(allowed ...string) []*lang.Arg  { return c.s.ownArgs(c.b, allowed...) }
func (c *call) Need(key, example string)            { c.s.need(c.b, key, example) }
func (c *call) Params() []plan.Param                { return c.s.params.list }
func (c *call) CanReject(can bool)                  { c.s.stepFails(c.b, can) }
func (c *call) Third()                              { c.s.third = true }
func (c *call) NeedsVersion4()                      { c.s.needsV4 = true }
func (c *call) SeldomRejects()                      { c.b.seldomRejects() }
func (c *call) MadeOf(field string, from ...string) { c.b.setLineage(field, from) }

func (c *call) Column(pos plan.Pos, name string) *plan.Field {
	f := c.b.in.field(name)
	if f == nil {
		c.s.missing(pos, max(len(name), 1), c.b.Name, name, c.b.in, c.b.reads())
		return nil
	}
	return new(plain(*f))
}

func (c *call) Expr(v lang.Value, columns []plan.Field, want string) *operator.Expr {
	in := c.b.in
	if columns == nil {
		in = nil
	} else if len(columns) != len(in.Fields) {
		in = new(*in)
		in.Fields = columns
	}
	return c.s.expr(v, in, c.b.reads(), want)
}

func (c *call) Parameters(v lang.Value) (src, text string, ok bool) {
	return c.s.params.substitute(c.s.diags, v)
}

func (c *call) Part(v lang.Value, at int, src string) *expr.Node {
	return c.s.parse(v, at, src, c.b.in, c.b.reads())
}

func (c *call) AllowsNull(a *lang.Arg, warning string) bool {
	if c.s.derivedNulls = true; c.s.resultsNeverNull {
		c.s.diags.Add(lang.CodeType, a.KeyPos, len(a.Key), warning, a.Key).Warn().
			WithHint("to keep it, let the later block take a null: a pointer in Go, or %s ?? 0 in an expression", a.Key)
	}
	return !c.s.resultsNeverNull
}

func (c *call) Widened(typ string) string { return c.s.widened(typ) }

func (s *scenario) widened(typ string) string {
	scale, decimal := plan.Scale(typ)
	if !decimal || plan.IsWide(typ) || s.narrowResults {
		return typ
	}
	s.wideResults = true
	return plan.WideDecimal(scale)
}

func (c *call) Join(kinds ...string) (name string, fields []plan.Field) {
	b, with := c.b, c.b.ast.Head.Arg("with").Value
	if b.right = c.s.reference(b, with); b.right != nil {
		b.right = c.s.convertRightKeys(b)
		b.right.readers = append(b.right.readers, b)
	}
	b.Step.With = with.Text
	if c.s.join(b, b.in, b.right, kinds...); b.in == nil || schemaOf(b.right) == nil {
		return "", nil
	}
	b.rightIn = b.right.schema
	return strings.NewReplacer("-", "_", ".", "_").Replace(snakeCase(b.right.block.written().Name)), plainFields(b.rightIn)
}

func (c *call) MadeOfRight(field, from string) {
	if c.b.fromFields[field] == nil {
		c.b.setLineage(field, nil)
	}
	c.b.fromFields[field] = append(c.b.fromFields[field], ref{c.b.right.block.Name, from})
}

func (c *call) Streams() (all [][]plan.Field) {
	b := c.b
	if len(b.inputs) < 2 {
		if from := b.ast.Head.Arg("from"); from == nil || len(from.Value.Elems()) < 2 { // else a stream was not found
			c.Need("two streams or more", `@step("union", from=["a", "b"])`)
		}
		return nil
	}
	for i, st := range b.inputs {
		if st.schema == nil {
			return nil
		}
		for _, earlier := range b.inputs[:i] {
			if diff := differences(earlier, st, false); len(diff) > 0 {
				c.s.differ(b, earlier, st, diff).WithHint("give both the same columns: select leaves some out, rename names them, cast and derive make them")
				return nil
			}
		}
		all = append(all, plainFields(st.schema))
	}
	return all
}

func (c *call) Passes() {
	if c.b.out = c.b.in; c.b.in == nil {
		return
	}
	for _, f := range c.b.in.Fields {
		c.MadeOf(f.Name, f.Name)
	}
}

func (c *call) Makes(fields []plan.Field) {
	out := &schema{}
	out.Name, out.Fields = c.b.Name, fields
	c.b.passNullElements(fields)
	if c.b.out = c.s.keep(out); c.b.isUnion() {
		c.b.in = c.b.out // each stream is projected to it
	}
}
