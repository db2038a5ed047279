package placement

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/lang"
)

// CheckKeyOrder reports an error if a block needs rows with the same key in order, but an upstream @parallel can
// reorder them. Column lineage must have been computed.
func CheckKeyOrder(g *graph.Graph, p *plan.Plan) {
	spreads := slices.ContainsFunc(p.Edges, func(e plan.Edge) bool { return e.Spread != "" })
	shuffles := slices.ContainsFunc(p.Blocks, func(b plan.Block) bool { return b.ShuffleKey() != nil })
	if g.Diags.HasErrors() || !spreads && !shuffles {
		return
	}
	o := keyOrderChecker{g, p, edgesInto(g.Edges), map[string]bool{}}
	for _, b := range g.Blocks {
		feature, input, key := needsKeyOrder(p, b)
		if feature == "" {
			continue
		}
		reorderer := o.findReorderer(b, input, orderKey{columns: key})
		if reorderer == nil {
			continue
		}
		hint := "remove that @parallel"
		if keyHint := "key= on that @parallel, using the columns that determine " + strings.Join(key, ", "); reorderer.Query != nil {
			hint += ", or write that part of the query as a step, whose @parallel can have key="
		} else if len(key) > 0 && !reorderer.IsKeyed() {
			hint = "set " + keyHint
		} else if len(key) > 0 && reorderer.Right != nil && reorderer.Step.Timed == nil {
			hint = "set broadcast=true and " + keyHint
		}
		if !b.IsStreaming() {
			hint += "; alternatively, sort the rows after the parallel step"
		}
		g.Diags.AddAt(lang.CodePlacement, b, "%s depends on the order of rows with the same key, but @parallel changes that order", feature).
			Note("the @parallel is at %s", reorderer.ParallelPos()).WithHint("%s", hint)
	}
}

// needsKeyOrder checks whether a block depends on the order of rows with the same key. If so, it returns a
// description of the feature that needs the order, the number of the affected input, and the key columns. Otherwise
// feature is "".
func needsKeyOrder(p *plan.Plan, b *graph.Block) (feature string, input int, key []string) {
	switch st := b.Step; {
	case b.Upserts():
		return "mode=upsert", 0, strings.Split(b.Connector.Options["key"], ",")
	case st == nil, b.IsIncremental() && !st.Timed.AppendOnly:
		return "", 0, nil
	case st.Timed != nil && st.Timed.Latest:
		return "latest=true", 1, p.SpreadBy(&b.Block, 1)
	case st.Timed != nil && st.Timed.Operation != "":
		return "a temporal join with a changing table", 1, p.SpreadBy(&b.Block, 1)
	case b.Binding != nil && b.Binding.HasState:
		return "a stateful step", 0, st.Key
	default:
		return orderDependence(b), 0, st.Key
	}
}

// orderKey holds the columns of a stream that determine the key of a downstream block.
type orderKey struct {
	columns []string
	unknown bool // a Go step may derive the key from any column
}

type keyOrderChecker struct {
	*graph.Graph
	p        *plan.Plan
	incoming map[string][]plan.Edge
	visited  map[string]bool
}

// findReorderer searches upstream from the given input of b for a step that spreads rows with the same key over
// several slices. It returns nil if there is none.
func (o *keyOrderChecker) findReorderer(b *graph.Block, input int, key orderKey) *graph.Block {
	visit := fmt.Sprint(b.Name, " ", input, key)
	if o.visited[visit] {
		return nil
	}
	o.visited[visit] = true
	outsideKey := func(column string) bool { return !key.unknown && !slices.Contains(key.columns, column) }
	if slices.ContainsFunc(b.ShuffleKey(), outsideKey) {
		return b
	}
	for _, e := range o.incoming[b.Name] {
		switch from := o.ByName[e.From]; {
		case e.Input != input:
		case e.Spread == plan.SpreadEven, e.Spread == plan.SpreadKey && slices.ContainsFunc(o.p.SpreadBy(&b.Block, input), outsideKey):
			return b
		case e.Port != "":
			if reorderer := o.findReorderer(from, 0, key); reorderer != nil {
				return reorderer
			}
		case keepsOrder(from):
			if reorderer := o.findReorderer(from, 0, key.inInputOf(from)); reorderer != nil {
				return reorderer
			}
		}
	}
	return nil
}

// keepsOrder reports whether a step emits rows in the order of its input. Other steps define their own output order.
func keepsOrder(b *graph.Block) bool {
	st := b.Step
	return st != nil && (b.Properties().KeepsOrder || !st.IsBlocking() && (st.Timed == nil || st.Timed.Latest))
}

// inInputOf translates the key from the output columns of step b to its input columns.
func (k orderKey) inInputOf(b *graph.Block) orderKey {
	in := orderKey{unknown: k.unknown}
	for _, column := range k.columns {
		refs, known := b.FromFields[column]
		in.unknown = in.unknown || !known
		for _, r := range refs {
			in.columns = graph.AppendUnique(in.columns, r.Field)
		}
	}
	return in
}
