package compile

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// comparedLetters follows the columns of text that may hold numbers, and warns where a step orders by one: 9 comes behind
// 100 there. These are parts of JSON, and numbers that a file has in quotes.
func (s *scenario) comparedLetters() {
	doubtful := map[ref]bool{}
	for _, b := range s.blocks {
		for _, column := range b.numbersAsTexts {
			doubtful[ref{b.Name, column}] = true
		}
		if b.Step == nil || b.binding != nil || b.in == nil || b.out == nil {
			continue
		}
		for _, column := range orderedBy(b.Step) {
			if f := b.in.field(column); f != nil && f.Type == "json" {
				s.diags.Add(lang.CodeType, b.Pos, b.ast.Head.Width(), "%q is JSON, and step %q compares its text", column, b.Name).Warn().
					WithHint("derive it by float(…) for the order of numbers, or by string(…) for that of texts")
			}
			if slices.ContainsFunc(b.inputs, func(in *stream) bool { return doubtful[ref{in.block.Name, column}] }) {
				s.diags.Add(lang.CodeType, b.Pos, b.ast.Head.Width(), "%q is text that may hold numbers, and step %q compares letters", column, b.Name).Warn().
					WithHint("derive it by float(…) for the order of numbers, or by string(…) for that of texts")
			}
		}
		for _, f := range b.out.Fields {
			is := slices.ContainsFunc(b.fromFields[f.Name], func(r ref) bool { return doubtful[r] })
			if at := slices.IndexFunc(b.Step.Exprs, func(e plan.Named) bool { return e.Name == f.Name }); at >= 0 && b.Step.Kind == plan.StepDerive {
				n, err := expr.Parse(b.Step.Exprs[at].Expr, b.in.Fields, s.params.list)
				is = err == nil && (n.IsPart() || is && n.Op == expr.OpField)
			}
			if is && f.Type == "string" {
				doubtful[ref{b.Name, f.Name}] = true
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
