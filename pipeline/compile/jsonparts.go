package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// jsonParts follows the columns that hold a part of JSON, and warns where a step orders by one. Such a column is text even
// if it holds numbers, so 9 comes behind 100.
func (s *scenario) jsonParts() {
	parts := map[ref]bool{}
	for _, b := range s.blocks {
		if b.Step == nil || b.binding != nil || b.in == nil || b.out == nil {
			continue
		}
		isPart := func(column string) bool {
			return slices.ContainsFunc(b.inputs, func(in *stream) bool { return parts[ref{in.block.Name, column}] })
		}
		for _, column := range orderedBy(b.Step) {
			if isPart(column) {
				s.diags.Add(lang.CodeType, b.Pos, b.ast.Head.Width(), "%q is text, as every part of JSON is, so step %q compares letters", column, b.Name).Warn().
					WithHint("derive it with float(…) around the part for numbers, and with string(…) for text")
			}
		}
		for _, f := range b.out.Fields {
			is := slices.ContainsFunc(b.fromFields[f.Name], func(r ref) bool { return parts[r] })
			if at := slices.IndexFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == f.Name }); at >= 0 && b.Step.Kind == plan.StepDerive {
				n, err := expr.Parse(b.Step.Exprs[at].Expr, b.in.Fields, s.params.list)
				is = err == nil && (n.IsPart() || is && n.Op == expr.OpField)
			}
			if is && f.Type == "string" {
				parts[ref{b.Name, f.Name}] = true
			}
		}
	}
}

// orderedBy returns the columns whose order a step asks for.
func orderedBy(step *plan.Step) (columns []string) {
	for _, by := range step.By {
		columns = appendNew(columns, strings.TrimPrefix(by, "-"))
	}
	for _, e := range step.Exprs {
		if name, _, arg, _, ok := operator.Function(e.Expr); ok && (name == "min" || name == "max") {
			columns = appendNew(columns, strings.Trim(arg, "`"))
		}
	}
	return columns
}
