package graph

import (
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/operator"
)

// CopiedColumn reports whether the named output column of a step is an unchanged copy of an input column, and
// returns the name of that input column.
func CopiedColumn(b *Block, name string) (column string, ok bool) {
	st, props := b.Step, b.Properties()
	if b.BuildsRowsInGo() || slices.ContainsFunc(st.Formulas, func(e plan.Named) bool { return e.Name == name }) {
		return "", false
	}
	if i := slices.IndexFunc(st.Exprs, func(e plan.Named) bool { return e.Name == name }); i >= 0 {
		switch text := st.Exprs[i].Expr; props.Exprs {
		case operator.ExprsRenamed:
			return text, true
		case operator.ExprsComputed:
			column = strings.Trim(strings.TrimSpace(text), "`")
			return column, b.InSchema.Field(column) != nil
		}
		return "", false
	}
	refs := b.FromFields[name]
	sameName := b.IsGoPredicate() || len(refs) > 0 && !slices.ContainsFunc(refs, func(r Ref) bool { return r.Field != name })
	return name, sameName && b.InSchema.Field(name) != nil && !slices.Contains(props.Unnests, name)
}

// ComputedColumns returns the columns of a step's first input that are used in a computation. The step may pass
// other columns through.
func ComputedColumns(b *Block) []string {
	st, props := b.Step, b.Properties()
	switch {
	case b.RowSchema != nil:
		return b.RowSchema.Names()
	case st.Func != "", props.KeyIsRow:
		return b.InSchema.Names()
	}
	columns := slices.Concat(st.Key, namedColumns(st.Where, b.InSchema), OrderedBy(st))
	for _, on := range st.On {
		columns = append(columns, on.Left)
	}
	if st.Timed != nil && len(st.Timed.Times) > 0 {
		columns = append(columns, st.Timed.Times[0].Column)
	}
	for _, name := range b.OutSchema.Names() {
		if _, copied := CopiedColumn(b, name); copied && !props.Aggregates {
			continue
		}
		for _, r := range b.FromFields[name] {
			if slices.ContainsFunc(b.Inputs, func(in *Stream) bool { return in.Block.Name == r.Block }) {
				columns = append(columns, r.Field)
			}
		}
	}
	return columns
}

// ConditionColumns returns the columns that decide whether a reader receives a row from a stream.
func ConditionColumns(reader *Block, from *Stream) (columns []string) {
	for _, r := range from.Readers {
		if r == reader || reader.IsOtherwise && slices.Contains(r.Inputs, from) {
			columns = append(columns, namedColumns(r.When, from.Schema)...)
		}
	}
	return columns
}

// namedColumns returns the columns of sc that an expression references. The expression may also reference columns of
// another schema, as in a join. If it cannot be parsed against sc alone, namedColumns returns all columns.
func namedColumns(expression string, sc *Schema) (columns []string) {
	if expression == "" {
		return nil
	}
	tree, err := expr.Tree(expression, sc.Fields)
	if err != nil {
		return sc.Names()
	}
	var all Identifiers
	ast.Walk(&tree.Node, &all)
	for _, id := range all {
		if sc.Field(id.Value) != nil {
			columns = append(columns, id.Value)
		}
	}
	return columns
}

// OrderedBy returns the columns that a step sorts by or passes to min or max.
func OrderedBy(step *plan.Step) (columns []string) {
	for _, by := range step.By {
		columns = AppendUnique(columns, strings.TrimPrefix(by, "-"))
	}
	for _, e := range step.Exprs {
		if name, _, arg, _, ok := operator.SplitCall(e.Expr); ok && (name == "min" || name == "max") {
			columns = AppendUnique(columns, strings.Trim(arg, "`"))
		}
	}
	return columns
}

// Identifiers collects the identifiers in an expression, excluding function names.
type Identifiers []*ast.IdentifierNode

// Visit implements ast.Visitor. Children are visited before their parents.
func (x *Identifiers) Visit(node *ast.Node) {
	switch n := (*node).(type) {
	case *ast.IdentifierNode:
		*x = append(*x, n)
	case *ast.CallNode:
		if id, ok := n.Callee.(*ast.IdentifierNode); ok {
			*x = slices.DeleteFunc(*x, func(o *ast.IdentifierNode) bool { return o == id })
		}
	}
}
