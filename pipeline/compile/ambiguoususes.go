package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// parsedExpr is an expression of the pipeline, about the rows of a stream.
type parsedExpr struct {
	node   *expr.Node
	stream string
	in     *schema
	pos    plan.Pos
	width  int
}

// columnOrigins has, for the columns that steps pass on unchanged, the ambiguous columns of sources that they come from.
type columnOrigins map[ref][]*ambiguous

// followAmbiguous finds out what the pipeline does with the ambiguous columns of its sources, and warns where the reading
// that they have may be the wrong one.
func (s *scenario) followAmbiguous() {
	if len(s.ambiguous)+len(s.sampled) == 0 {
		return
	}
	origins := columnOrigins{}
	for _, a := range s.ambiguous {
		column := ref{a.source.Name, a.Field.Name}
		origins[column] = append(origins[column], a)
	}
	for _, b := range s.blocks {
		if b.in == nil || b.binding != nil {
			continue
		}
		origins.noteUses(b)
		s.warnOfQuotedColumns(b)
		if b.out != nil && b.Step != nil {
			s.passOrigins(b, origins)
		}
	}
	for _, e := range s.expressions {
		origins.noteExpression(e)
		origins.noteValues(e)
		s.warnOfMemberOfList(e)
		s.warnOfQuotedText(e)
	}
	for _, a := range s.ambiguous {
		s.warnOfReading(a)
	}
}

// of returns the origins of a column of a block's input.
func (o columnOrigins) of(b *block, column string) (all []*ambiguous) {
	for _, st := range b.inputs {
		all = append(all, o[ref{st.block.Name, column}]...)
	}
	return all
}

// noteUses marks the columns that a block groups or orders by.
func (o columnOrigins) noteUses(b *block) {
	var keys []*ambiguous
	for _, column := range b.Files {
		keys = append(keys, o.of(b, column)...)
	}
	if step := b.Step; step != nil {
		columns := step.Key
		if step.Kind == plan.StepDistinct && len(columns) == 0 {
			columns = b.in.names()
		}
		for _, column := range columns {
			keys = append(keys, o.of(b, column)...)
		}
		for _, on := range step.On {
			if keys = append(keys, o.of(b, on.Left)...); b.right != nil {
				keys = append(keys, o[ref{b.right.block.Name, on.Right}]...)
			}
		}
		for _, column := range orderedBy(step) {
			for _, a := range o.of(b, column) {
				a.isOrdered = true
			}
		}
		o.noteCalls(b)
	}
	for _, a := range keys {
		a.isKey = true
	}
}

// noteCalls marks the columns whose numeric members min or max take, and those that are summed or cast.
func (o columnOrigins) noteCalls(b *block) {
	for _, e := range b.Step.Exprs {
		name, _, arg, _, _ := operator.Function(e.Expr)
		if n, err := expr.Parse(arg, b.in.Fields, nil); err == nil && (name == "min" || name == "max") && isNumericMember(n, b.in) {
			for _, a := range o.of(b, n.Args[0].Name) {
				a.isOrdered = true
			}
		}
		column := strings.Trim(arg, "`")
		if b.Step.Kind == plan.StepCast {
			column = e.Name
		} else if !slices.Contains([]string{"sum", "mean", "median", "stddev"}, name) {
			continue
		}
		for _, a := range o.of(b, column) {
			a.isComputed, a.isPrinted = a.isComputed || e.Type != "string", a.isPrinted || e.Type == "string"
		}
	}
}

func isNumericMember(n *expr.Node, in *schema) bool {
	m, ok := n.Member(in.Fields)
	return ok && m.Unknown == "" && !m.Column.TypedMembers && plan.IsNumber(m.Shape.Type)
}

// passOrigins follows columns through a step that copies or renames them. A numeric member of a struct stands for its column.
func (s *scenario) passOrigins(b *block, origins columnOrigins) {
	for _, f := range b.out.Fields {
		to, member := ref{b.Name, f.Name}, ""
		if at := slices.IndexFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == f.Name }); at >= 0 && b.Step.Kind != plan.StepRename && b.Step.Kind != plan.StepJoin {
			n, err := expr.Parse(b.Step.Exprs[at].Expr, b.in.Fields, s.params.list)
			if err == nil && isNumericMember(n, b.in) {
				member = b.Step.Exprs[at].Expr
			} else if err != nil || n.Op != expr.OpField || b.Step.Kind != plan.StepDerive {
				if err == nil && b.Step.Kind == plan.StepDerive {
					s.passSampledPart(b, to, n)
				}
				continue
			}
		}
		for _, from := range b.fromFields[f.Name] {
			origins[to] = append(origins[to], origins[from]...)
			if sampled, ok := s.sampled[from]; ok && member == "" {
				if b.Step.Kind == plan.StepExplode && b.Step.Fields[0] == f.Name {
					sampled = s.exploded(b, sampled)
				}
				s.sampled[to] = sampled
			}
		}
		for _, a := range origins[to] {
			if a.textMember == "" {
				a.textMember = member
			}
		}
	}
}

// noteValues marks the XML elements that an expression takes for plain values: those at the end of a path, unless json makes
// JSON of them again.
func (o columnOrigins) noteValues(e parsedExpr) {
	asJSON := map[*expr.Node]bool{}
	e.node.Walk(func(n *expr.Node) {
		if n.Name == "json" && n.Op == expr.OpCall || n.Op == expr.OpIsNull {
			asJSON[n.Args[0]] = true
		}
		if n.Op != expr.OpCall || n.Args[0].Op != expr.OpField || n.Path == nil && n.Name != "string" || asJSON[n] {
			return
		}
		keys := slices.DeleteFunc(slices.Clone(n.Path), isIndex)
		isElement := len(n.Path) == 0 || isIndex(n.Path[len(n.Path)-1]) // the column itself may have been exploded
		for _, a := range o[ref{e.stream, n.Args[0].Name}] {
			if a.Path == strings.Join(append([]string{a.Field.Name}, keys...), "/") && (a.Kind == infer.PlainValue || !isElement) {
				a.isValue = true
			}
		}
	})
}

// noteExpression marks the columns that an expression calculates with.
func (o columnOrigins) noteExpression(e parsedExpr) {
	e.node.Walk(func(n *expr.Node) {
		orders := slices.Contains([]expr.Op{expr.OpLt, expr.OpLe, expr.OpGt, expr.OpGe}, n.Op)
		for _, arg := range n.Args {
			column, member := arg, isNumericMember(arg, e.in)
			if member {
				column = arg.Args[0]
			}
			if column.Op != expr.OpField {
				continue
			}
			for _, a := range o[ref{e.stream, column.Name}] {
				a.isComputed = a.isComputed || n.Op != expr.OpIsNull && n.Name != "string"
				a.isOrdered = a.isOrdered || orders || member && n.Op == expr.OpAdd && !slices.ContainsFunc(n.Args, func(arg *expr.Node) bool { return !isNumericMember(arg, e.in) })
				a.isPrinted = a.isPrinted || n.Name == "string"
				a.isIndexed = a.isIndexed || n.Name == "count" || n.Name == "join"
			}
		}
	})
}

func (s *scenario) warnOfReading(a *ambiguous) {
	name := a.Field.Name
	warn := func(format string, args ...any) *lang.Diagnostic {
		return s.diags.Add(lang.CodeContract, a.source.Pos, a.source.ast.Head.Width(), "source %q: column %q "+format, append([]any{a.source.Name, name}, args...)...).Warn()
	}
	const textOrNumber = `say what it is on @source: types=["%s=string"] or types=["%[1]s=float64"]`
	switch {
	case a.Kind == infer.Identifier && a.chosen:
		warn("is read as text, because %s looks like an identifier, which a number would change", a.Example).WithHint(textOrNumber, name)
	case a.Kind == infer.Identifier && (a.Likely || a.isKey || a.Uneven && !a.isComputed && !a.isOrdered):
		warn("is read as numbers, which do not keep the spelling of %s", a.Example).WithHint(textOrNumber, name)
	case a.Kind == infer.SingleValue && a.isValue:
		warn("has several %s in some rows, and an expression gets the text of that list there", a.Path).WithHint("take one with [0], or explode json(…) of it")
	case a.Kind == infer.PlainValue && a.isValue:
		warn("has %s with attributes or children in some rows, and an expression gets the text of that object there", a.Path).WithHint("add .text for its own text in all rows")
	case a.Kind == infer.ShortClock && a.isOrdered:
		warn("is text, so times such as %s are ordered by their letters", a.Example).WithHint(`derive duration(%s + ':00') if they are hours and minutes`, name)
	case a.Kind == infer.DecimalText && a.chosen:
		warn("holds decimals, and is read as text because the pipeline uses it as text").WithHint(`say so on @source, with types=["%s=string"], or use it as a number`, name)
	case a.Kind == infer.ClockDuration && !a.chosen && a.isWrong():
		warn("is text, so durations such as %s are ordered by their letters", a.Example).WithHint(`add types=["%s=duration"] to @source`, name)
	case a.Kind == infer.TypedMembers && !a.chosen && a.textMember != "":
		warn("has numbers in the file, but %s is text", a.textMember).WithHint(`add types=["%s=%s"] to @source for members with the types of the file`, name, infer.Typed)
	}
}
