package compile

import (
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/byvalue"
	"github.com/runink/runink/pipeline/compile/gotypes"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// stepCompiler implements operator.Compiler for one built-in step.
type stepCompiler struct {
	s *scenario
	b *graph.Block
}

func (c *stepCompiler) Args(allowed ...string) []*lang.Arg { return c.s.stepArgs(c.b, allowed...) }

func (c *stepCompiler) ReportMissing(key, example string)       { c.s.reportMissingArg(c.b, key, example) }
func (c *stepCompiler) Params() []plan.Param                    { return c.s.Params.List }
func (c *stepCompiler) CanReject(canReject bool)                { c.s.markCanReject(c.b, canReject) }
func (c *stepCompiler) RarelyRejects()                          { markRarelyRejects(c.b) }
func (c *stepCompiler) SetLineage(field string, from ...string) { setLineage(c.b, field, from) }

func (c *stepCompiler) Column(pos plan.Pos, name string) *plan.Field {
	f := c.b.InSchema.Field(name)
	if f == nil {
		c.s.reportMissingField(pos, max(len(name), 1), c.b.Name, name, c.b.InSchema, inputName(c.b))
		return nil
	}
	return new(plainField(*f))
}

func (c *stepCompiler) Expr(v lang.Value, columns []plan.Field, want string) *operator.Expr {
	in := c.b.InSchema
	if columns == nil {
		in = nil
	} else if len(columns) != len(in.Fields) {
		in = new(*in)
		in.Fields = columns
	}
	if in == nil || c.b.Step.SQL || len(c.b.Inputs) == 0 {
		return c.s.checkExpr(v, in, inputName(c.b), want)
	}
	from := c.b.Inputs[0].Block
	if c.b.Right != nil { // A join knows the columns of both sides.
		from = c.b
	}
	scope := byvalue.NewScope(c.s.Graph, from, in.Fields)
	v = scope.Expression(v)
	e := c.s.checkExpr(v, in, inputName(c.b), want)
	if e != nil && e.Field.Stored == "" {
		e.Field.Stored = scope.Storage(v.Text)
	}
	return e
}

func (c *stepCompiler) SubstituteParams(v lang.Value) (src, text string, ok bool) {
	return c.s.Params.Substitute(c.s.Diags, v)
}

func (c *stepCompiler) SubExpr(v lang.Value, offset int, src string) *expr.Node {
	return c.s.parseExpr(v, offset, src, c.b.InSchema, inputName(c.b))
}

func (c *stepCompiler) Join(kinds ...string) (name string, fields []plan.Field) {
	b, with := c.b, c.b.AST.Head.Arg("with").Value
	if b.Right = c.s.resolveStream(b, with); b.Right != nil {
		b.Right = c.s.convertRightKeys(b)
		name = writtenBlock(b.Right.Block).Name
		b.Right = c.s.withRightKeys(b)
		b.Right.Readers = append(b.Right.Readers, b)
	}
	b.Step.With = with.Text
	c.s.parseJoin(b, b.InSchema, b.Right, kinds...)
	if b.InSchema == nil || graph.SchemaOf(b.Right) == nil {
		return "", nil
	}
	b.RightSchema = b.Right.Schema
	return strings.NewReplacer("-", "_", ".", "_").Replace(gotypes.SnakeCase(name)), plainFields(b.RightSchema)
}

func (c *stepCompiler) AddRightLineage(field, from string) {
	if c.b.FromFields[field] == nil {
		setLineage(c.b, field, nil)
	}
	c.b.FromFields[field] = append(c.b.FromFields[field], graph.Ref{Block: c.b.Right.Block.Name, Field: from})
}

func (c *stepCompiler) UnionInputs() (all [][]plan.Field) {
	b := c.b
	if len(b.Inputs) < 2 {
		if from := b.AST.Head.Arg("from"); from == nil || len(from.Value.Elems()) < 2 { // if from= lists two or more streams, the unknown ones were already reported
			c.ReportMissing("at least two streams", `@step("union", from=["a", "b"])`)
		}
		return nil
	}
	for i, st := range b.Inputs {
		if st.Schema == nil {
			return nil
		}
		for _, earlier := range b.Inputs[:i] {
			if diff := columnDifferences(earlier, st, false); len(diff) > 0 {
				c.s.reportStreamMismatch(b, earlier, st, diff).WithHint("give both streams the same columns: drop columns with select, rename them with rename, or create them with cast or derive")
				return nil
			}
		}
		all = append(all, plainFields(st.Schema))
	}
	return all
}

func (c *stepCompiler) PassThrough() {
	c.b.OutSchema = c.b.InSchema
	if c.b.InSchema == nil {
		return
	}
	for _, f := range c.b.InSchema.Fields {
		c.SetLineage(f.Name, f.Name)
	}
}

func (c *stepCompiler) SetOutput(fields []plan.Field) {
	out := &graph.Schema{}
	out.Name, out.Fields = c.b.Name, fields
	propagateNullElements(c.b, fields)
	c.b.OutSchema = c.s.registerSchema(out)
	if isUnion(c.b) {
		c.b.InSchema = c.b.OutSchema // every input stream is projected to this schema
	}
}
