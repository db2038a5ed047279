package compile

import (
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// The rules here must remember rows. Each gets a built-in step beside the stream, whose counts are the measure. So they
// use the disk where memory is short, and they see all rows of a source that several slices read.

func (s *scenario) duplicateValues(r *ruleOf) {
	if !s.ruleColumns(r) || !s.areKeys(r, r.block.out, r.Columns) {
		return
	}
	from := r.block.stream
	c := s.counter(r, "duplicates", &plan.Step{Kind: plan.StepCountKeys, Key: r.Columns}, from)
	if c.Endless() {
		c.Step.Timed = &plan.Timed{TTL: s.stream.Over}
	}
	c.in = only(from.schema, c.Name, r.Columns)
	c.out, r.Counter = c.in, c.Name
	s.edges = append(s.edges, plan.Edge{From: from.block.Name, To: c.Name, Schema: c.in.Name})
}

func (s *scenario) unmatchedValues(r *ruleOf) {
	with, on := r.ast.Arg("with"), r.ast.Arg("on")
	if with == nil || on == nil || len(on.Value.Elems()) == 0 {
		s.ruleNeeds(r, "with= and on=", `with=customers, on="customer=id"`)
		return
	}
	// Seen from below the last block, every stream is above.
	right := s.reference(&block{ast: &lang.Block{Head: r.ast}, index: len(s.ast.Blocks)}, with.Value)
	if schemaOf(right) == nil {
		return
	}
	step := &plan.Step{Kind: plan.StepCountKeys, With: right.block.Name}
	var theirs []string
	for _, v := range on.Value.Elems() {
		pair, ok := s.equality(r.block, v, r.block.out, r.block.stream, right, expr.Unitable)
		if !ok {
			return
		}
		step.On, r.Columns, theirs = append(step.On, pair), appendNew(r.Columns, pair.Left), appendNew(theirs, pair.Right)
	}
	if !s.areKeys(r, r.block.out, r.Columns) {
		return
	}
	from := r.block.stream
	c := s.counter(r, "unmatched", step, from)
	c.in, c.right, c.rightIn = only(from.schema, c.Name, r.Columns), right, only(right.schema, c.Name+".known", theirs)
	c.out, r.Counter = c.in, c.Name
	s.referenceTimes(r, c)
	right.readers = append(right.readers, c)
	s.edges = append(s.edges, // only the keys travel
		plan.Edge{From: from.block.Name, To: c.Name, Schema: c.in.Name},
		plan.Edge{From: right.block.Name, To: c.Name, Input: 1, Schema: c.rightIn.Name})
}

// referenceTimes reads refresh= and within=. Where all rows end they have no effect, so that only follow= differs.
func (s *scenario) referenceTimes(r *ruleOf, c *block) {
	refresh, within := s.span(r.ast.Arg("refresh"), time.Second, 0), s.span(r.ast.Arg("within"), time.Second, 0)
	switch other := c.right.block; {
	case s.stream == nil:
	case !other.Endless() && within > 0:
		s.wrong(c, "the rows of %s end, so no value comes later", other.Name).WithHint("remove within=; refresh=10m reads them again")
	case !other.Endless():
		c.Step.Refresh = refresh
	case !c.Endless():
		s.wrong(c, "the rows of %s are judged when they end, and those of %s never do", r.block.Name, other.Name).WithHint("refer to a source without follow=true")
	case refresh > 0 || within == 0:
		s.wrong(c, "the rows of %s never end, so a value may come after the row that needs it", other.Name).WithHint("say how long it may take: within=1m, and no refresh=")
	default:
		c.Step.Timed = &plan.Timed{TTL: within}
	}
}

func (s *scenario) areKeys(r *ruleOf, sc *schema, columns []string) bool {
	for _, name := range columns {
		if f := sc.field(name); isFloat(f.Type) {
			s.diags.Add(lang.CodeType, r.Pos, r.ast.Width(), "%q is %s, and floats are no keys", name, article(f.Type)).
				WithHint("two floats that print alike may differ; derive an integer or text first")
			return false
		}
	}
	return true
}

// counter adds a step that serves a rule. It asks for what the rule's block asks for, so that the two are fused.
func (s *scenario) counter(r *ruleOf, what string, step *plan.Step, from *stream) *block {
	c := &block{ast: &lang.Block{Head: r.ast}, index: len(s.ast.Blocks), counts: true, inputs: []*stream{from}, in: from.schema}
	c.Name, c.Kind, c.Pos, c.Step = s.freeName(slug(r.block.Name+" "+strings.Join(r.Columns, " "))+"-"+what), plan.KindStep, r.Pos, step
	c.Prose, c.Requires = "for the quality rule "+r.Metric, r.block.Requires
	c.flow()
	if !r.block.Affinity.SpreadNode { // or it might need a node of its own
		c.Affinity = r.block.Affinity
	}
	s.blocks, s.byName[c.Name] = append(s.blocks, c), c
	return c
}

// only makes a schema of some columns of another.
func only(from *schema, name string, columns []string) *schema {
	out := &schema{}
	out.Name = name
	for _, c := range columns {
		out.Fields = append(out.Fields, plain(*from.field(c)))
	}
	return out.seal()
}
