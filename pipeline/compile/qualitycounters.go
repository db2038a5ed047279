package compile

import (
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/plan/rule"
	"github.com/runink/runink/pipeline/compile/byvalue"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// The rules in this file depend on the keys of earlier rows. For each rule, the compiler attaches a built-in counter
// step to the stream, and that step's count is the rule's measured value. Because the counters are ordinary steps,
// they can spill to disk when memory is short, and they see all rows even if several slices read the source.

func (s *scenario) compileDuplicateValues(r *pendingRule) {
	if !s.ruleColumns(r) || !s.checkKeyTypes(r, r.block.OutSchema, r.Columns) {
		return
	}
	from := r.block.Output
	c := s.addCounterStep(r, "duplicates", &plan.Step{Kind: plan.StepCountKeys, Key: r.Columns}, from)
	byvalue.SetKeyTypes(s.Graph, r.ast.Arg("column").Value, c.Step, from, from)
	if c.IsStreaming() {
		c.Step.Timed = &plan.Timed{TTL: s.Stream.QualityPeriod}
	}
	c.InSchema = projectSchema(from.Schema, c.Name, r.Columns)
	c.OutSchema, r.Counter = c.InSchema, c.Name
	s.Edges = append(s.Edges, plan.Edge{From: from.Block.Name, To: c.Name, Schema: c.InSchema.Name})
}

func (s *scenario) compileUnmatchedValues(r *pendingRule) {
	with, on := r.ast.Arg("with"), r.ast.Arg("on")
	if with == nil || on == nil || len(on.Value.Elems()) == 0 {
		s.reportRuleMissingArg(r, "with= and on=", `with=customers, on="customer=id"`)
		return
	}
	// Resolve the name as if the reference came after the last block, so that the rule can refer to any stream in
	// the file.
	right := s.resolveStream(&graph.Block{AST: &lang.Block{Head: r.ast}, Index: len(s.ast.Blocks)}, with.Value)
	if graph.SchemaOf(right) == nil {
		return
	}
	step := &plan.Step{Kind: plan.StepCountKeys, With: right.Block.Name}
	var rightColumns []string
	for _, v := range on.Value.Elems() {
		pair, ok := s.parseJoinKey(r.block, v, r.block.OutSchema, r.block.Output, right, expr.HasCommonType)
		if !ok {
			return
		}
		step.On, r.Columns, rightColumns = append(step.On, pair), graph.AppendUnique(r.Columns, pair.Left), graph.AppendUnique(rightColumns, pair.Right)
	}
	if !s.checkKeyTypes(r, r.block.OutSchema, r.Columns) {
		return
	}
	from := r.block.Output
	byvalue.SetKeyTypes(s.Graph, on.Value, step, from, right)
	c := s.addCounterStep(r, "unmatched", step, from)
	c.InSchema, c.Right, c.RightSchema = projectSchema(from.Schema, c.Name, r.Columns), right, projectSchema(right.Schema, c.Name+".known", rightColumns)
	c.OutSchema, r.Counter = c.InSchema, c.Name
	s.parseReferenceTimes(r, c)
	right.Readers = append(right.Readers, c)
	s.Edges = append(s.Edges, // these edges carry only the keys
		plan.Edge{From: from.Block.Name, To: c.Name, Schema: c.InSchema.Name},
		plan.Edge{From: right.Block.Name, To: c.Name, Input: 1, Schema: c.RightSchema.Name})
}

// parseReferenceTimes parses refresh= and within=. In a batch pipeline they are accepted but have no effect, so that
// a user can switch a pipeline between batch and streaming by changing only follow=.
func (s *scenario) parseReferenceTimes(r *pendingRule, c *graph.Block) {
	refresh, within := s.parseDuration(r.ast.Arg("refresh"), time.Second, 0), s.parseDuration(r.ast.Arg("within"), time.Second, 0)
	switch right := c.Right.Block; {
	case s.Stream == nil:
	case !right.IsStreaming() && within > 0:
		s.StreamingError(c, "stream %s is bounded, so none of its values can arrive late", right.Name).WithHint("remove within=; to reload the stream periodically, use refresh=10m")
	case !right.IsStreaming():
		c.Step.Refresh = refresh
	case !c.IsStreaming():
		s.StreamingError(c, "bounded stream %s cannot be checked against unbounded stream %s, because the check runs at the end of the input", r.block.Name, right.Name).WithHint("refer to a source without follow=true")
	case refresh > 0 || within == 0:
		s.StreamingError(c, "stream %s is unbounded, so a value may arrive after the row that refers to it", right.Name).WithHint("specify how long to wait, such as within=1m, and omit refresh=")
	default:
		c.Step.Timed = &plan.Timed{TTL: within}
	}
}

func (s *scenario) checkKeyTypes(r *pendingRule, sc *graph.Schema, columns []string) bool {
	for _, name := range columns {
		if f := sc.Field(name); plan.IsFloat(f.Type) {
			s.Diags.Add(lang.CodeType, r.Pos, r.ast.Width(), "column %q is %s, and floats cannot be used as keys", name, rule.Article(f.Type)).
				WithHint("floats that print the same can still differ; derive an integer or text column first")
			return false
		}
	}
	return true
}

// addCounterStep adds the counter step for a rule. The step copies the resource requirements of the rule's block, so
// that the two blocks are fused into one slice.
func (s *scenario) addCounterStep(r *pendingRule, suffix string, step *plan.Step, from *graph.Stream) *graph.Block {
	c := &graph.Block{AST: &lang.Block{Head: r.ast}, Index: len(s.ast.Blocks), IsCounter: true, Inputs: []*graph.Stream{from}, InSchema: from.Schema}
	c.Name, c.Kind, c.Pos, c.Step = s.uniqueName(graph.Slug(r.block.Name+" "+strings.Join(r.Columns, " "))+"-"+suffix), plan.KindStep, r.Pos, step
	c.Prose, c.Requires = "for the quality rule "+r.Metric, r.block.Requires
	inheritFlow(c)
	if !r.block.Affinity.SpreadNode { // do not inherit spread, which could require an extra node for this step
		c.Affinity = r.block.Affinity
	}
	s.Blocks, s.ByName[c.Name] = append(s.Blocks, c), c
	return c
}

// projectSchema returns a schema that contains only the given columns of from.
func projectSchema(from *graph.Schema, name string, columns []string) *graph.Schema {
	out := &graph.Schema{}
	out.Name = name
	for _, c := range columns {
		out.Fields = append(out.Fields, plainField(*from.Field(c)))
	}
	return out.WithDigest()
}
