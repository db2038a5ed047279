package placement

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
	"github.com/runink/runink/pipeline/operator"
)

// checkRowOrder reports an error if a step depends on row order and an upstream @parallel reorders its input. The
// results would differ from those of a single-slice run. Unbounded streams are ordered only within a key, which
// CheckKeyOrder checks.
func (pl *placer) checkRowOrder() {
	incoming := edgesInto(pl.Edges)
	reorderedBy := map[string]*graph.Block{} // for each block, the step that reordered its output
	for _, b := range pl.Blocks {
		if b.Step == nil || b.IsStreaming() {
			continue
		}
		var inputReorderer, keyReorderer *graph.Block
		for _, e := range incoming[b.Name] {
			if e.Input == 0 || b.Step.JoinKind != "semi" && b.Step.JoinKind != "anti" {
				inputReorderer = worseReorderer(inputReorderer, reorderedBy[e.From])
			}
			switch e.Spread {
			case plan.SpreadEven:
				inputReorderer = worseReorderer(inputReorderer, b)
			case plan.SpreadKey: // rows with the same key stay in order
				keyReorderer = b
			}
		}
		if b.ShuffleKey() != nil {
			keyReorderer = b
		}
		if feature := orderDependence(b); inputReorderer != nil && feature != "" && (inputReorderer.Step.SpreadBy == nil || len(b.Step.Key) == 0) {
			pl.Diags.AddAt(lang.CodePlacement, b, "%s depends on row order, but @parallel changes that order", feature).
				Note("the @parallel is at %s", inputReorderer.ParallelPos()).
				WithHint("sort the rows before this step, or remove that @parallel")
		}
		if b.Properties().SetsOrder {
			inputReorderer = nil
		}
		reorderedBy[b.Name] = worseReorderer(inputReorderer, keyReorderer)
	}
}

// worseReorderer returns whichever of two steps disturbs the row order more. Either may be nil. A step whose
// @parallel has key= disturbs the order less, because rows with the same key stay in order. So b is returned if it
// is not nil and a is nil or has key=. Otherwise a is returned.
func worseReorderer(a, b *graph.Block) *graph.Block {
	if a != nil && a.Step.SpreadBy != nil {
		return cmp.Or(b, a)
	}
	return cmp.Or(a, b)
}

// edgesInto returns the edges by destination block.
func edgesInto(edges []plan.Edge) map[string][]plan.Edge {
	into := map[string][]plan.Edge{}
	for _, e := range edges {
		into[e.To] = append(into[e.To], e)
	}
	return into
}

// orderDependence describes the feature that makes a step's output values depend on its input order. It returns ""
// if there is none.
func orderDependence(b *graph.Block) string {
	if b.Step.SQL && !b.IsStreaming() { // In SQL, only ORDER BY defines an order.
		return ""
	}
	props := b.Properties()
	for _, e := range b.Step.Exprs {
		if name, _, _, _, _ := operator.SplitCall(e.Expr); slices.Contains(props.OrderedCalls, name) && !mayBreakTiesFreely(b, e) {
			return name + "()"
		}
	}
	return props.OrderDependence
}

// mayBreakTiesFreely reports whether e is a min_by or max_by for which any of the tied rows is right. SQL promises no
// particular row. In built-in steps, the compiler adds such calls to choose a value by its own sort key.
func mayBreakTiesFreely(b *graph.Block, e plan.Named) bool {
	call, ok := expr.SplitCall(e.Expr)
	if !ok || call.Name != "min_by" && call.Name != "max_by" || len(call.Args) != 2 {
		return false
	}
	value, key := call.Args[0].Text, call.Args[1].Text
	return b.Step.SQL || b.RestoredKeys[key] == e.Name || strings.HasPrefix(key, expr.SortKey+"("+value+",")
}
