package lint

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/infer"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// AmbiguousColumn is a source column that has an alternative interpretation, together with how the pipeline uses the
// column.
type AmbiguousColumn struct {
	infer.Alternative
	Source *graph.Block
	Chosen bool // the alternative is in effect

	isKey          bool // used to group rows, join rows or name output files
	isOrdered      bool // its values or numeric members are sorted or compared
	isComputed     bool // read by an expression or an aggregate
	isIndexed      bool // an expression uses it as a list
	isPrinted      bool // converted to text by string() or a cast step
	isUsedAsScalar bool // an expression uses the XML element as a single plain value
	// textMember is the name of a member that is numeric in the file but is read into a text column.
	textMember string
}

// IsLikelyMisread reports whether the default interpretation probably gives a wrong result even though it compiles.
func (a *AmbiguousColumn) IsLikelyMisread() bool {
	switch a.Kind {
	case infer.Identifier:
		return !a.isOrdered && !a.isComputed && a.Likely
	case infer.ClockDuration, infer.PaddedNumber:
		return a.Conflicts && a.isOrdered
	case infer.SpanText:
		return a.isOrdered || slices.Contains(a.Source.OrderedFallbacks, a.Field.Name)
	case infer.DurationText: // a duration prints as 30h0m0s, which is not what the cell shows
		return a.isPrinted && !a.isOrdered
	case infer.TypedMembers:
		return a.isOrdered
	case infer.AlwaysList:
		return a.isIndexed
	case infer.MissingWord:
		return a.Likely
	}
	return false
}

// isAsWritten reports whether the source lists the XML element in as_written=.
func (a *AmbiguousColumn) isAsWritten() bool {
	shapes := a.Source.FileOptions().XML
	return shapes != nil && slices.Contains(shapes.SingleValues, a.Path)
}

// columnOrigins maps a column to the ambiguous source columns whose values it copies unchanged.
type columnOrigins map[graph.Ref][]*AmbiguousColumn

// CheckAmbiguousColumns records how the pipeline uses its ambiguous source columns, and reports a chosen
// interpretation that may be wrong.
func (l *Linter) CheckAmbiguousColumns(ambiguous []*AmbiguousColumn) {
	if len(ambiguous)+len(l.sampled) == 0 {
		return
	}
	origins := columnOrigins{}
	for _, a := range ambiguous {
		column := graph.Ref{Block: a.Source.Name, Field: a.Field.Name}
		origins[column] = append(origins[column], a)
	}
	for _, b := range l.Blocks {
		if b.InSchema == nil || b.Binding != nil {
			continue
		}
		origins.recordKeyUses(b)
		l.checkQuotedColumns(b)
		if b.OutSchema != nil && b.Step != nil {
			l.propagateOrigins(b, origins)
		}
	}
	for _, e := range l.expressions {
		origins.recordExpressionUses(e)
		if e.isSQL {
			continue
		}
		origins.recordScalarUses(e)
		l.checkMemberOfList(e)
		l.checkQuotedText(e)
	}
	for _, a := range ambiguous {
		l.reportAmbiguousColumn(a)
	}
}

// ofInput returns the origins of one of a block's input columns.
func (o columnOrigins) ofInput(b *graph.Block, column string) (all []*AmbiguousColumn) {
	for _, st := range b.Inputs {
		all = append(all, o[graph.Ref{Block: st.Block.Name, Field: column}]...)
	}
	return all
}

// recordKeyUses marks the columns that a block groups, joins or sorts by.
func (o columnOrigins) recordKeyUses(b *graph.Block) {
	var keys []*AmbiguousColumn
	for _, column := range b.Files {
		keys = append(keys, o.ofInput(b, column)...)
	}
	if step := b.Step; step != nil {
		columns := step.Key
		if b.Properties().KeyIsRow {
			columns = b.InSchema.Names()
		}
		for _, column := range columns {
			keys = append(keys, o.ofInput(b, column)...)
		}
		for _, on := range step.On {
			keys = append(keys, o.ofInput(b, on.Left)...)
			if b.Right != nil {
				keys = append(keys, o[graph.Ref{Block: b.Right.Block.Name, Field: on.Right}]...)
			}
		}
		for _, column := range graph.OrderedBy(step) {
			for _, a := range o.ofInput(b, column) {
				a.isOrdered = true
			}
		}
		o.recordCallUses(b)
	}
	for _, a := range keys {
		a.isKey = true
	}
}

// recordCallUses marks the columns that are summed or cast, and the columns whose numeric members are passed to min
// or max.
func (o columnOrigins) recordCallUses(b *graph.Block) {
	for _, e := range b.Step.Exprs {
		name, _, arg, _, _ := operator.SplitCall(e.Expr)
		if n, err := expr.Parse(arg, b.InSchema.Fields, nil); err == nil && (name == "min" || name == "max") && isNumericMember(n, b.InSchema) {
			for _, a := range o.ofInput(b, n.Args[0].Name) {
				a.isOrdered = true
			}
		}
		column := strings.Trim(arg, "`")
		if b.Properties().Exprs == operator.ExprsCast {
			column = e.Name
		} else if !slices.Contains([]string{"sum", "mean", "median", "stddev"}, name) {
			continue
		}
		for _, a := range o.ofInput(b, column) {
			a.isComputed, a.isPrinted = a.isComputed || e.Type != "string", a.isPrinted || e.Type == "string"
		}
	}
}

func isNumericMember(n *expr.Node, in *graph.Schema) bool {
	m, ok := n.Member(in.Fields)
	return ok && n.IsJSONMember() && m.Unknown == "" && !m.Column.TypedMembers && plan.IsNumber(m.Shape.Type)
}

// propagateOrigins tracks columns through a step that copies or renames them. A numeric member of a struct is
// treated as the column that contains it.
func (l *Linter) propagateOrigins(b *graph.Block, origins columnOrigins) {
	props := b.Properties()
	for _, f := range b.OutSchema.Fields {
		to, member := graph.Ref{Block: b.Name, Field: f.Name}, ""
		if at := slices.IndexFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == f.Name }); at >= 0 && props.Exprs != operator.ExprsRenamed && props.Exprs != operator.ExprsRightColumns {
			n, err := expr.Parse(b.Step.Exprs[at].Expr, b.InSchema.Fields, l.Params.List)
			if err == nil && isNumericMember(n, b.InSchema) {
				member = b.Step.Exprs[at].Expr
			} else if err != nil || n.Op != expr.OpField || props.Exprs != operator.ExprsComputed {
				if err == nil && props.Exprs == operator.ExprsComputed {
					l.propagateSampledMember(b, to, n)
				}
				continue
			}
		}
		for _, from := range b.FromFields[f.Name] {
			origins[to] = append(origins[to], origins[from]...)
			if sampled, ok := l.sampled[from]; ok && member == "" {
				if slices.Contains(props.Unnests, f.Name) {
					sampled = l.explodedSample(b, sampled)
				}
				l.sampled[to] = sampled
			}
		}
		for _, a := range origins[to] {
			if a.textMember == "" {
				a.textMember = member
			}
		}
	}
}

// recordScalarUses marks the XML elements that an expression uses as plain values. These are the elements at the end
// of a path, unless json() converts them back to JSON.
func (o columnOrigins) recordScalarUses(e Expr) {
	asJSON := map[*expr.Node]bool{}
	e.Node.Walk(func(n *expr.Node) {
		if n.Name == "json" && n.Op == expr.OpCall || n.Op == expr.OpIsNull {
			asJSON[n.Args[0]] = true
		}
		if n.Op != expr.OpCall || n.Path == nil && n.Name != "string" || n.Args[0].Op != expr.OpField || asJSON[n] {
			return
		}
		keys := slicesx.Without(n.Path, isIndex)
		isElement := len(n.Path) == 0 || isIndex(n.Path[len(n.Path)-1]) // a bare column may hold a single element, because an explode step may have unpacked its list
		for _, a := range o[graph.Ref{Block: e.Stream, Field: n.Args[0].Name}] {
			if a.Path == strings.Join(append([]string{a.Field.Name}, keys...), "/") && (a.Kind == infer.PlainValue || !isElement) {
				a.isUsedAsScalar = true
			}
		}
	})
}

// recordExpressionUses marks the columns that are used as operands in an expression.
func (o columnOrigins) recordExpressionUses(e Expr) {
	e.Node.Walk(func(n *expr.Node) {
		isComparison := slices.Contains([]expr.Op{expr.OpLt, expr.OpLe, expr.OpGt, expr.OpGe}, n.Op)
		for _, arg := range n.Args {
			column, member := arg, isNumericMember(arg, e.In)
			if member {
				column = arg.Args[0]
			}
			if column.Op != expr.OpField {
				continue
			}
			for _, a := range o[graph.Ref{Block: e.Stream, Field: column.Name}] {
				a.isComputed = a.isComputed || n.Op != expr.OpIsNull && n.Name != "string"
				a.isOrdered = a.isOrdered || isComparison || member && n.Op == expr.OpAdd && !slices.ContainsFunc(n.Args, func(arg *expr.Node) bool { return !isNumericMember(arg, e.In) })
				a.isPrinted = a.isPrinted || n.Name == "string"
				a.isIndexed = a.isIndexed || n.Name == "count" || n.Name == "join"
			}
		}
	})
}

func (l *Linter) reportAmbiguousColumn(a *AmbiguousColumn) {
	name := a.Field.Name
	refuse := func(format string, args ...any) *lang.Diagnostic {
		return l.Diags.AddAt(lang.CodeContract, a.Source, "source %q: column %q "+format, append([]any{a.Source.Name, name}, args...)...)
	}
	warn := func(format string, args ...any) *lang.Diagnostic { return refuse(format, args...).Warn() }
	const eachRowsShape = `; to read each row as it is written, add as_written=[%q] to @source`
	const textOrNumber = `declare the type on @source: types=["%s=string"] or types=["%[1]s=float64"]`
	switch {
	case a.Kind == infer.Identifier && a.Chosen:
		warn("is read as text because %s looks like an identifier, and reading it as a number would alter it", a.Example).WithHint(textOrNumber, name)
	case a.Kind == infer.Identifier && (a.Likely || a.isKey || a.Uneven && !a.isComputed && !a.isOrdered):
		warn("is read as a number, so values such as %s lose their original formatting", a.Example).WithHint(textOrNumber, name)
	case a.isUsedAsScalar && a.isAsWritten():
	case a.Kind == infer.SingleValue && a.isUsedAsScalar:
		refuse("has multiple %s elements in some rows, so an expression would get the whole list as text", a.Path).
			WithHint("select one element with [0], or wrap the path in json(…) and explode it"+eachRowsShape, a.Path)
	case a.Kind == infer.PlainValue && a.isUsedAsScalar:
		refuse("has %s elements with attributes or children in some rows, so an expression would get the whole object as text", a.Path).
			WithHint("append .text to get the element's own text in every row"+eachRowsShape, a.Path)
	case a.Kind == infer.ShortClock && a.isOrdered:
		refuse("is text, so times such as %s would be ordered alphabetically", a.Example).
			WithHint(`if the values are hours and minutes, derive duration(%s + ':00'); types=["%[1]s=string"] on @source confirms alphabetical order`, name)
	case a.Kind == infer.DecimalText && a.Chosen:
		warn("contains decimals but is read as text because the pipeline uses it as text").WithHint(`declare types=["%s=string"] on @source, or use the column as a number`, name)
	case a.Kind == infer.ClockDuration && !a.Chosen && a.IsLikelyMisread():
		refuse("is text, so durations such as %s would be ordered alphabetically", a.Example).
			WithHint(`add types=["%s=duration"] to @source; "%[1]s=string" confirms alphabetical order`, name)
	case a.Kind == infer.TypedMembers && !a.Chosen && a.textMember != "":
		warn("contains numbers in the file, but %s is read as text", a.textMember).WithHint(`add types=["%s=%s"] to @source to give the members the types that they have in the file`, name, infer.Typed)
	}
}
