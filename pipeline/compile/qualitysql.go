package compile

import (
	"errors"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql"
)

func (s *scenario) compileSQLRule(r *pendingRule) {
	holds, query := r.ast.Arg("holds"), r.ast.Arg("query")
	switch {
	case (holds == nil) == (query == nil), query != nil && query.Value.Text == "":
		s.reportRuleMissingArg(r, "either holds= or query=", `one of holds="closed >= opened" and query="SELECT count(*) FROM {object} WHERE …"`)
	case holds != nil:
		r.recordKey(holds.Key, holds.Value.Text)
		s.compileSQLCondition(r, holds.Value)
	case s.Stream != nil:
		s.Diags.AddAtKey(lang.CodeStreaming, query, "a rule in a streaming pipeline cannot have a query").WithHint("check each row with holds=")
	default:
		r.recordKey(query.Key, query.Value.Text)
		s.compileRuleQuery(r, query.Value)
	}
}

// newRuleBlock returns a block for a rule. It comes after the user's blocks, so that it can read any stream.
func (s *scenario) newRuleBlock(r *pendingRule, kind plan.BlockKind, name string) *graph.Block {
	b := &graph.Block{AST: &lang.Block{Head: stepHead(lang.SQLStep, r.Pos)}, Index: len(s.ast.Blocks), MeasuresRule: true}
	b.Block = plan.Block{Name: name, Kind: kind, Pos: r.Pos, Prose: "for a quality rule of " + r.block.Name, Requires: r.block.Requires, OnError: "fail"}
	return b
}

func (s *scenario) compileSQLCondition(r *pendingRule, v lang.Value) {
	b := s.newRuleBlock(r, plan.KindStep, r.block.Name)
	x := &expansion{s: s, b: b, written: b.AST, start: v.Pos, tables: map[string]*logical.Table{}, blocks: map[string]*graph.Block{}}
	table, err := x.table(r.block.Name, r.block.Output)
	if err != nil { // It has been reported.
		return
	}
	text, err := sql.Condition(v.Text, table, rowCatalog{x})
	if e, ok := errors.AsType[*sql.Error](err); ok {
		s.Diags.Add(lang.CodeSQL, v.At(e.Offset), e.Width, "%s", e.Message).WithHint("%s", e.Hint)
		return
	}
	if e := s.checkExpr(lang.Value{Text: text, Pos: v.Pos}, r.block.OutSchema, r.block.Name, "bool"); e != nil {
		r.Condition, r.Columns = e.Text, e.Reads
	}
}

// rowCatalog is the sql.Catalog of a condition on one row.
type rowCatalog struct{ *expansion }

// Table implements sql.Catalog.
func (rowCatalog) Table(_ string, at int) (*logical.Table, error) {
	return nil, &sql.Error{Offset: at, Message: "holds= cannot read a table", Hint: "count the rows with query= instead"}
}

// Read implements sql.Catalog.
func (c rowCatalog) Read(uri string, _ []sql.Arg, at int) (*logical.Table, error) {
	return c.Table(uri, at)
}

// compileRuleQuery adds a SQL step whose only value is the rule's measurement.
func (s *scenario) compileRuleQuery(r *pendingRule, v lang.Value) {
	text := strings.ReplaceAll(strings.TrimRight(v.Text, "; \t\r\n"), "{object}", types.Quote(r.block.Name, `"`))
	b := s.newRuleBlock(r, plan.KindStep, s.uniqueName(graph.Slug(r.block.Name)+"-rule"))
	// A scalar subquery is null without rows, and fails with several. The padding keeps the positions in the user's text.
	start := v.At(0)
	b.AST.Doc = &lang.Line{
		Text:    "SELECT CAST(\n" + strings.Repeat(" ", max(start.Col-2, 0)) + "(" + text + "\n) AS DOUBLE PRECISION) AS measured",
		TextPos: plan.Pos{File: start.File, Line: start.Line - 1, Col: 1},
	}
	s.Blocks = append(s.Blocks, b)
	s.ByName[b.Name] = b
	s.expandQuery(b)
	if b.OutSchema == nil {
		return
	}
	b.SetQueryText(text)
	b.Quality = []plan.Quality{{Name: b.Name, Metric: plan.MetricValue, Columns: b.OutSchema.Names(), Operator: r.Operator, Limits: r.Limits, Unit: r.Unit, Pos: r.Pos}}
	r.Counter = b.Name

	end := s.newRuleBlock(r, plan.KindDiscard, b.Name+".end")
	end.Reason = end.Prose
	s.Blocks = append(s.Blocks, end)
	s.ByName[end.Name] = end
	s.connectBlock(end, b.Output, new(int))
}
