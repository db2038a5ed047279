package lint

import (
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
}

// CheckExpr warns about constructs in a valid expression that probably do not do what the author intended.
func (l *Linter) CheckExpr(e Expr, src string) {
	l.expressions = append(l.expressions, e)
	if name := expr.UnquotedColumn(src, e.In.Fields); name != "" {
		l.Diags.Add(lang.CodeField, e.Pos, e.Width, "%s is evaluated as an expression here, but a column has the same name", name).Warn().
			WithHint("write `%s` in backquotes to use the column, or put spaces around the operator to evaluate it", strings.ReplaceAll(name, "`", "``"))
	}
	zoneReported := false
	e.Node.Walk(func(n *expr.Node) {
		if m, ok := n.Member(e.In.Fields); ok && m.Unknown != "" {
			l.reportUnknownMember(e, n, m)
		}
		if n.Op == expr.OpCall && n.Name == "get" && n.Path == nil && n.Args[1].Op == expr.OpConst && isPathPattern(n.Args[1].Text) {
			l.Diags.Add(lang.CodeField, e.Pos, e.Width, "get does not support wildcards or JSONPath, so %q is null unless the keys have exactly these names", n.Args[1].Text).Warn().
				WithHint("select one element as in 'items.0.name', or use an explode step for all elements; for a key that really has such a name, write column['*']")
		}
		if n.Op == expr.OpAdd && mayBeNumber(n.Args[0], e.In) && mayBeNumber(n.Args[1], e.In) {
			l.Diags.Add(lang.CodeType, e.Pos, e.Width, "JSON members are text, so + concatenates them").Warn().
				WithHint("wrap each member in float(…) to add numbers, or in string(…) to concatenate text")
		}
		if zone := ignoredZone(n, e.In); zone != "" && !zoneReported {
			zoneReported = true
			l.Diags.Add(lang.CodeType, e.Pos, e.Width, "%s uses UTC, but the file's timestamps are in time zone %s", n.Name, zone).Warn().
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

// mayBeNumber reports whether n reads a JSON member as text although the member could be a number. It returns false
// if a schema shows that the member is not numeric.
func mayBeNumber(n *expr.Node, in *graph.Schema) bool {
	m, known := n.Member(in.Fields)
	return n.IsJSONMember() && (!known || plan.IsNumber(m.Shape.Type))
}

// reportUnknownMember reports an access to a member that does not exist and is therefore null in every row. It is an
// error if the name looks like a misspelling of an existing member. Otherwise it is a warning, because later files
// may have the member.
func (l *Linter) reportUnknownMember(e Expr, n *expr.Node, m expr.Member) {
	levels := 0
	for shape := m.Shape; shape.Type == plan.List && len(shape.Of) > 0; shape = shape.Of[0] {
		levels++
	}
	if levels > 0 {
		l.Diags.Add(lang.CodeField, e.Pos, e.Width, "member %q is accessed on a list in column %q, so it is null in every row", m.Unknown, m.Column.Name).Warn().
			WithHint("%s", elementsHint(n, m.Depth, levels))
		return
	}
	var names []string
	for _, member := range m.Shape.Of {
		names = append(names, member.Name)
	}
	d := l.Diags.Add(lang.CodeField, e.Pos, e.Width, "the struct in column %q has no member %q", m.Column.Name, m.Unknown)
	if suggestion := lang.DidYouMean(m.Unknown, names); suggestion != "" {
		d.WithHint("%s", suggestion)
	} else {
		d.Warn().WithHint("it is null in every row; the members are %s", lang.JoinNames(names))
	}
}

// calendarFunctions lists the functions whose results depend on the time zone.
var calendarFunctions = []string{"year", "month", "day", "weekday", "week", "weekYear", "hour", "date", "format", "truncate", "addMonths", "monthsBetween", "daysBetween"}

// ignoredZone checks whether n evaluates timestamps in UTC although they are stored with another time zone. It
// returns that zone, or "" if there is none.
func ignoredZone(n *expr.Node, in *graph.Schema) string {
	if n.Op != expr.OpCall || !slices.Contains(calendarFunctions, n.Name) || n.Name == "truncate" && (strings.HasSuffix(n.Args[1].Text, "second") || n.Args[1].Text == "minute") {
		return ""
	}
	for _, arg := range n.Args {
		if arg.Kind != expr.Time {
			continue
		}
		f := plan.Field{Type: "time", Stored: graph.StoredOf(arg, in)}
		if zone := f.Storage().Zone; !slices.Contains([]string{"", plan.Local, "Etc/UTC", "GMT", "Z", "+00:00"}, zone) {
			return zone
		}
	}
	return ""
}

// WarnOfDateAsTime warns that applying truncate or addMonths to a date produces a column that is written with a time
// of day.
func (l *Linter) WarnOfDateAsTime(v lang.Value, n *expr.Node, in *graph.Schema) {
	if n.Op != expr.OpCall || n.Name != "truncate" && n.Name != "addMonths" {
		return
	}
	if arg := n.Args[0]; arg.Op == expr.OpField && in.Field(arg.Name).IsDateOnly() || arg.Layout() == time.DateOnly {
		l.Diags.Add(lang.CodeType, v.At(0), len(v.Text), "%s converts a date to a timestamp, which is written like 2024-01-01T00:00:00Z", n.Name).Warn().
			WithHint("write date(%s) to get a date", v.Text)
	}
}
