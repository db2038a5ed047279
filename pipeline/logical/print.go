package logical

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
)

// Printer writes expressions into a plan.
type Printer struct {
	Settings
	Names map[*Column]string
}

// Text returns the form of plan version 4 if the language has a use for it, and otherwise an expr.TypedTree.
func (p Printer) Text(s *Expr) string {
	if s.Call == nil || !p.ExactTypes && p.fitsVersion4(s) && !p.NeedsDeclaration(s.Type) {
		return p.version4(s)
	}
	return p.tree(s)
}

// ColumnText is like Text. It also tells sinks and later steps the type of the value.
func (p Printer) ColumnText(s *Expr) string {
	switch {
	case s.Op == OpColumn && !p.copyLosesType(s.Type):
		return p.version4(s)
	case p.NeedsDeclaration(s.Type) || !p.fitsVersion4(s):
		return p.tree(s)
	case s.Op == OpColumn:
		return p.version4(Combine(s.At, "date", types.Date, s))
	case s.Type.Kind == types.TimestampKind:
		return fmt.Sprintf("sql_zoned(%s, %t)", p.version4(s), s.Type.Zoned)
	}
	return p.version4(s)
}

// copyLosesType reports whether a column needs more than its name. A plain copy makes a date a timestamp, and widens a number.
func (p Printer) copyLosesType(t types.Type) bool {
	return !p.Frozen && t == types.Date || p.ExactTypes && t.IsNumber() && t != types.Int64 && t != types.Float64
}

// fitsVersion4 is also false if that form, which repeats a value for each use, would be slow.
func (p Printer) fitsVersion4(s *Expr) bool {
	const smallSize, maxGrowth = 64, 3
	if s.NeedsTree || s.Size > maxParts {
		return false
	}
	if p.Frozen || s.Size <= smallSize {
		return true
	}
	w := p.newTreeWriter()
	w.operand(s)
	return s.Size <= maxGrowth*w.operands
}

// version4 is frozen, like registry.Body.
func (p Printer) version4(s *Expr) string {
	switch {
	case s.Op == OpColumn:
		return p.Names[s.Column]
	case s.Call == nil:
		return s.Spelling
	}
	return s.Call.Body.Fill(len(s.Args), func(i int) string { return p.version4(s.Args[i]) })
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
func (s Settings) DiffersFromComputed(t types.Type) bool {
	return s.ExactTypes && t.IsNested() && CarrierOf(t).PlanType != expr.FieldOf(declaredType(t)).Type
}

// treeWriter collects the distinct calls of an expression.
type treeWriter struct {
	operand  func(*Expr) string
	calls    []string
	operands int
}

func (p Printer) newTreeWriter() *treeWriter {
	w := &treeWriter{}
	references := map[string]string{}
	w.operand = Memoized(func(s *Expr, operand func(*Expr) string) string {
		if s.Call == nil {
			return p.version4(s)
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
			w.operands += len(s.Args)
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
	return c.Function + "(" + strings.Join(mapAll(c.Args, p.Text), ", ") + ")"
}

// Settings holds the choices on which the meaning of a query, or the form of its plan, depends.
type Settings struct {
	// ExactTypes is false for language 0.4. There, a computed number has 64 bits or 18 or 38 digits, and an interval without
	// months is a duration.
	ExactTypes bool
	// Frozen gives a query that release 0.4 accepted the steps that it had there, even where they are wrong for some values.
	// Checkpoints and clusters of that release need them.
	Frozen bool
	// Postgres chooses PostgreSQL's meaning where DuckDB has another.
	Postgres  bool
	Streaming bool
	// TimesAsKeys makes equal times an ordinary key of a join of streams, instead of a limit on their event times.
	TimesAsKeys bool
}

// NeedsDeclaration reports whether the steps that compute a column would not give it its type on their own.
func (s Settings) NeedsDeclaration(t types.Type) bool {
	return s.ExactTypes || NeedsKernels(t)
}
