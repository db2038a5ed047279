package lint

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// Linter collects the expressions and samples of one graph while its blocks are typed, and checks them.
type Linter struct {
	*graph.Graph
	expressions []Expr
	sampled     map[graph.Ref]sampledJSON
}

// New returns a linter that reports to g.Diags.
func New(g *graph.Graph) *Linter {
	return &Linter{Graph: g, sampled: map[graph.Ref]sampledJSON{}}
}

// Expr is a parsed expression, with the stream that it is evaluated on and its position in the source file.
type Expr struct {
	Node   *expr.Node
	Stream string
	In     *graph.Schema
	Pos    plan.Pos
	Width  int

	isSQL bool // a query has been translated into it
}

// CheckExpr reports constructs in a valid expression that probably do not do what the author intended.
func (l *Linter) CheckExpr(e Expr, src string) {
	e.isSQL = strings.HasPrefix(src, expr.TypedTree)
	l.expressions = append(l.expressions, e)
	if e.isSQL { // SQL has its own names, paths and time zone.
		return
	}
	if name := expr.UnquotedColumn(src, e.In.Fields); name != "" {
		l.Diags.Add(lang.CodeField, e.Pos, e.Width, "%s is an expression here, but a column has the same name", name).
			WithHint("write %s in backquotes to use the column, or change the spaces in the expression to evaluate it", expr.QuoteColumn(name))
	}
	zoneReported := false
	e.Node.Walk(func(n *expr.Node) {
		if m, ok := n.Member(e.In.Fields); ok && m.Unknown != "" {
			l.reportUnknownMember(e, n, m)
		}
		if n.Op == expr.OpCall && n.Name == "get" && n.Path == nil && n.Args[1].Op == expr.OpConst && isPathPattern(n.Args[1].Text) {
			l.Diags.Add(lang.CodeField, e.Pos, e.Width, "get does not support wildcards or JSONPath, as in %q", n.Args[1].Text).
				WithHint("select one element as in 'items.0.name', or use an explode step for all elements; for a key that really has such a name, write column['*']")
		}
		if zone := ignoredZone(n, e.In); zone != "" && !zoneReported {
			zoneReported = true
			l.Diags.Add(lang.CodeType, e.Pos, e.Width, "%s uses UTC, but the file's timestamps are in time zone %s", n.Name, zone).
				WithHint("wrap the timestamp in local(…, '%s') to use that time zone, or in local(…, 'UTC') to use UTC", zone)
		}
	})
}

// isPathPattern reports whether a path passed to get uses JSONPath or jq syntax.
func isPathPattern(path string) bool {
	keys := strings.Split(path, ".")
	return keys[0] == "$" || slices.ContainsFunc(keys, func(key string) bool {
		return key == "*" || key == "**" || strings.Contains(key, "[") && strings.HasSuffix(key, "]")
	})
}

// reportUnknownMember reports an access to a member that does not exist and is therefore null in every row.
func (l *Linter) reportUnknownMember(e Expr, n *expr.Node, m expr.Member) {
	levels := 0
	for shape := m.Shape; shape.Type == plan.List && len(shape.Of) > 0; shape = shape.Of[0] {
		levels++
	}
	if levels > 0 {
		l.Diags.Add(lang.CodeField, e.Pos, e.Width, "column %q has a list here, which has no member %q", m.Column.Name, m.Unknown).
			WithHint("%s", elementsHint(n, m.Depth, levels))
		return
	}
	var names []string
	for _, member := range m.Shape.Of {
		names = append(names, member.Name)
	}
	hint := cmp.Or(lang.DidYouMean(m.Unknown, names), "the members are "+lang.JoinNames(names))
	l.Diags.Add(lang.CodeField, e.Pos, e.Width, "the struct in column %q has no member %q", m.Column.Name, m.Unknown).
		WithHint("%s", hint).
		Note("for a member that only other files or later rows have, write get(%s, '%s')", expr.QuoteColumn(m.Column.Name), strings.Join(n.Path, "."))
}

// WarnOfDateAsTime warns that applying truncate or addMonths to a date produces a column that is written with a time
// of day.
func (l *Linter) WarnOfDateAsTime(v lang.Value, n *expr.Node, in *graph.Schema) {
	if n.Op != expr.OpCall || n.Name != "truncate" && n.Name != "addMonths" {
		return
	}
	if arg := n.Args[0]; arg.Op == expr.OpField && in.Field(arg.Name).IsDateOnly() || arg.Layout() == time.DateOnly {
		l.Diags.AddAtText(lang.CodeType, v, "%s converts a date to a timestamp, which is written like 2024-01-01T00:00:00Z", n.Name).Warn().
			WithHint("write date(%s) to get a date", v.Text)
	}
}
