package compile

import (
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
)

// projects reports whether a step makes exactly one row of each row, unless it rejects the row.
func projects(st *plan.Step) bool {
	return slices.Contains([]plan.StepKind{plan.StepSelect, plan.StepRename, plan.StepDerive, plan.StepCast, plan.StepUnion, plan.StepMap, plan.StepLLM}, st.Kind)
}

// copiedColumn returns the column of a step's input that a column of its output is an unchanged copy of.
func copiedColumn(b *block, name string) (column string, ok bool) {
	st := b.Step
	if st.Func != "" && st.Kind != plan.StepPred {
		return "", false
	}
	if i := slices.IndexFunc(st.Exprs, func(e plan.Named) bool { return e.Name == name }); i >= 0 {
		switch text := st.Exprs[i].Expr; st.Kind {
		case plan.StepRename:
			return text, true
		case plan.StepDerive:
			column = strings.Trim(strings.TrimSpace(text), "`")
			return column, b.in.field(column) != nil
		}
		return "", false
	}
	refs := b.fromFields[name]
	own := st.Kind == plan.StepPred || len(refs) > 0 && !slices.ContainsFunc(refs, func(r ref) bool { return r.field != name })
	return name, own && b.in.field(name) != nil && !(st.Kind == plan.StepExplode && slices.Contains(st.Fields, name))
}

// computedColumns returns the columns of its first input that a step computes with. It may pass on others.
func computedColumns(b *block) []string {
	st := b.Step
	switch {
	case b.row != nil:
		return b.row.names()
	case st.Func != "", st.Kind == plan.StepDistinct && len(st.Key) == 0:
		return b.in.names()
	}
	columns := slices.Concat(st.Key, namedColumns(st.Where, b.in), orderedBy(st))
	for _, on := range st.On {
		columns = append(columns, on.Left)
	}
	if st.Timed != nil && len(st.Timed.Times) > 0 {
		columns = append(columns, st.Timed.Times[0].Column)
	}
	for _, name := range b.out.names() {
		if _, copied := copiedColumn(b, name); copied && st.Kind != plan.StepAggregate {
			continue
		}
		for _, r := range b.fromFields[name] {
			if slices.ContainsFunc(b.inputs, func(in *stream) bool { return in.block.Name == r.block }) {
				columns = append(columns, r.field)
			}
		}
	}
	return columns
}

// conditionColumns returns the columns that decide whether a reader gets a row of a stream.
func conditionColumns(reader *block, from *stream) (columns []string) {
	for _, r := range from.readers {
		if r == reader || reader.other && slices.Contains(r.inputs, from) {
			columns = append(columns, namedColumns(r.when, from.schema)...)
		}
	}
	return columns
}

// namedColumns returns the columns of a schema that an expression names. The expression may name others too, as that of a join
// does. If it cannot be parsed against this schema alone, all columns count.
func namedColumns(expression string, sc *schema) (columns []string) {
	if expression == "" {
		return nil
	}
	tree, err := expr.Tree(expression, sc.Fields)
	if err != nil {
		return sc.names()
	}
	var all identifiers
	ast.Walk(&tree.Node, &all)
	for _, id := range all {
		if sc.field(id.Value) != nil {
			columns = append(columns, id.Value)
		}
	}
	return columns
}
