package sql

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
)

// printer writes expressions into a plan.
type printer struct {
	Settings
	names map[*column]string
}

// text returns the form of plan version 4 if the language has a use for it, and otherwise an expr.TypedTree.
func (p printer) text(s *scalar) string {
	if s.call == nil || !p.ExactTypes && p.fitsVersion4(s) && !p.needsDeclaration(s.typ) {
		return p.version4(s)
	}
	return p.tree(s)
}

// columnText is like text. It also tells sinks and later steps the type of the value.
func (p printer) columnText(s *scalar) string {
	switch {
	case s.op == opColumn && (p.Frozen || s.typ != types.Date): // A plain copy of a date would be a timestamp.
		return p.version4(s)
	case p.needsDeclaration(s.typ) || !p.fitsVersion4(s):
		return p.tree(s)
	case s.op == opColumn:
		return p.version4(call(s.at, "date", s))
	case s.typ.Kind == types.TimestampKind:
		return fmt.Sprintf("sql_zoned(%s, %t)", p.version4(s), s.typ.Zoned)
	}
	return p.version4(s)
}

// fitsVersion4 is also false if that form, which repeats a value for each use, would be slow.
func (p printer) fitsVersion4(s *scalar) bool {
	const smallSize, maxGrowth = 64, 3
	if s.needsTree || s.size > maxParts {
		return false
	}
	if p.Frozen || s.size <= smallSize {
		return true
	}
	w := p.newTreeWriter()
	w.operand(s)
	return s.size <= maxGrowth*w.operands
}

// version4 is frozen, like registry.Body.
func (p printer) version4(s *scalar) string {
	switch {
	case s.op == opColumn:
		return p.names[s.column]
	case s.call == nil:
		return s.spelling
	}
	return s.call.Body.Fill(len(s.args), func(i int) string { return p.version4(s.args[i]) })
}

func (p printer) tree(s *scalar) string {
	t := visibleType(s.typ).Concrete()
	if isSampled(s.typ) { // Later rows may have other parts.
		t = types.JSON
	}
	w := p.newTreeWriter()
	result := w.operand(s)
	return expr.TypedTree + "(" + strings.Join(slices.Concat([]string{quoted(t.String())}, w.calls, []string{result}), ", ") + ")"
}

// treeWriter collects the distinct calls of an expression.
type treeWriter struct {
	operand  func(*scalar) string
	calls    []string
	operands int
}

func (p printer) newTreeWriter() *treeWriter {
	w := &treeWriter{}
	references := map[string]string{}
	w.operand = memoized(func(s *scalar, operand func(*scalar) string) string {
		if s.call == nil {
			return p.version4(s)
		}
		result := s.call.Result
		if result == registry.ExactOfBody {
			result = s.typ
		}
		items := []string{strconv.Quote(s.call.Name), quoted(result.String())}
		for i, arg := range s.args {
			items = append(items, quoted(s.call.Args[i].String()), operand(arg))
		}
		text := "[" + strings.Join(items, ", ") + "]"
		if references[text] == "" {
			references[text] = fmt.Sprintf("[%d]", len(w.calls))
			w.calls = append(w.calls, text)
			w.operands += len(s.args)
		}
		return references[text]
	})
	return w
}

// callText returns the call of an aggregate or window function.
func (p printer) callText(c result) string {
	if strings.Contains(c.function, "(") {
		return registry.Body(c.function).Fill(len(c.args), func(i int) string { return p.text(c.args[i]) })
	}
	return c.function + "(" + strings.Join(mapAll(c.args, p.text), ", ") + ")"
}

// label returns an expression for people to read: as the query has it, as far as it comes from there.
func (s *scalar) label() string {
	switch {
	case s.written != "":
		return strings.Join(strings.Fields(s.written), " ")
	case s.op == opColumn:
		return cmp.Or(s.column.written, s.column.hint)
	case s.op == opNull:
		return "NULL"
	case s.op == opText:
		return types.Quote(s.literal, "'")
	case s.call == nil:
		return cmp.Or(s.literal, s.spelling)
	case s.size > maxRevisited:
		return "…"
	}
	args := mapAll(s.args, (*scalar).label)
	switch name := s.call.Name; {
	case s.op == opAnd || s.op == opOr:
		return "(" + strings.Join(args, " "+strings.ToUpper(name[1:])+" ") + ")"
	case name == "$retype" || name == registry.Convert || name == registry.Cast:
		return args[0]
	case len(args) == 2 && strings.HasPrefix(describeFunction(name), "operator"):
		return strings.Join(args, " "+name+" ")
	default:
		return strings.TrimPrefix(name, "$") + "(" + strings.Join(args, ", ") + ")"
	}
}

func labelOfAll(conditions []*scalar) string {
	return strings.Join(mapAll(conditions, (*scalar).label), " AND ")
}
