package logical

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
)

// Printer writes expressions into a plan.
type Printer struct {
	Names map[*Column]string
}

// Text returns an expr.TypedTree for a call, and otherwise the name of a column or the spelling of a constant.
func (p Printer) Text(s *Expr) string {
	switch {
	case s.Call != nil:
		return p.tree(s)
	case s.Op == OpColumn:
		return p.Names[s.Column]
	}
	return s.Spelling
}

// ColumnText is like Text. It also tells sinks and later steps the type of the value.
func (p Printer) ColumnText(s *Expr) string {
	if s.Op == OpColumn && !copyLosesType(s.Type) {
		return p.Text(s)
	}
	return p.tree(s)
}

// copyLosesType reports whether a column needs more than its name. A plain copy makes a date a timestamp, and widens a number.
func copyLosesType(t types.Type) bool {
	return t == types.Date || t.IsNumber() && t != types.Int64 && t != types.Float64
}

func (p Printer) tree(s *Expr) string {
	w := p.newTreeWriter()
	result := w.operand(s)
	return expr.TypedTree + "(" + strings.Join(slices.Concat([]string{Quoted(declaredType(s.Type).String())}, w.calls, []string{result}), ", ") + ")"
}

// declaredType returns the type that a tree states for a value.
func declaredType(t types.Type) types.Type {
	if IsSampled(t) { // Later rows may have other parts.
		return types.JSON
	}
	return VisibleType(t).Concrete()
}

// DiffersFromComputed reports whether a column of a nested type may have another plan type than a computed value of that
// type. A file's list with null elements is JSON, for example.
func DiffersFromComputed(t types.Type) bool {
	return t.IsNested() && CarrierOf(t).PlanType != expr.FieldOf(declaredType(t)).Type
}

// treeWriter collects the distinct calls of an expression.
type treeWriter struct {
	operand func(*Expr) string
	calls   []string
}

func (p Printer) newTreeWriter() *treeWriter {
	w := &treeWriter{}
	references := map[string]string{}
	w.operand = Memoized(func(s *Expr, operand func(*Expr) string) string {
		if s.Call == nil {
			return p.Text(s)
		}
		if s.Call.Name == registry.Lambda { // It runs on other rows, so it shares no calls.
			return p.tree(s.Args[0])
		}
		result := s.Call.Result
		if result == registry.ExactOfBody {
			result = s.Type
		}
		items := []string{strconv.Quote(s.Call.Name), Quoted(result.String())}
		for i, arg := range s.Args {
			items = append(items, Quoted(s.Call.Args[i].String()), operand(arg))
		}
		text := "[" + strings.Join(items, ", ") + "]"
		if references[text] == "" {
			references[text] = fmt.Sprintf("[%d]", len(w.calls))
			w.calls = append(w.calls, text)
		}
		return references[text]
	})
	return w
}

// CallText returns the call of an aggregate or window function.
func (p Printer) CallText(c Result) string {
	if strings.Contains(c.Function, "(") {
		return registry.Body(c.Function).Fill(len(c.Args), func(i int) string { return p.Text(c.Args[i]) })
	}
	return c.Function + "(" + strings.Join(slicesx.Map(c.Args, p.Text), ", ") + ")"
}

// Settings holds the choices on which the meaning of a query, or the form of its plan, depends.
type Settings struct {
	// Postgres chooses PostgreSQL's meaning where DuckDB has another.
	Postgres  bool
	Streaming bool
	// TimesAsKeys makes equal times an ordinary key of a join of streams, instead of a limit on their event times.
	TimesAsKeys bool
}
