package byvalue

import (
	"cmp"

	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/compile/graph"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/lang"
)

// SetKeyTypes sets the KeyTypes of the step that counts keys for a quality rule. For duplicates, right is left.
func SetKeyTypes(g *graph.Graph, at lang.Value, step *plan.Step, left, right *graph.Stream) {
	r, other := newRewriter(g, left), newRewriter(g, right)
	pairs := step.On
	for _, column := range step.Key {
		pairs = append(pairs, plan.JoinOn{Left: column, Right: column})
	}
	for i, pair := range pairs {
		a, b := r.types[pair.Left], other.types[pair.Right]
		common, ok := types.Common(a, b)
		switch {
		case !r.countsByValue(a) && !r.countsByValue(b):
		case !ok || a == types.Null || b == types.Null:
			r.refuse(at, `use @quality("sql", query=…)`, "only one side of the key %s has the type %s", pair.Left, cmp.Or(a, b))
		case r.mayKey(at, pair.Left, []string{pair.Left}, common):
			mapsx.Set(&step.KeyTypes, i, common.String())
		}
	}
}

// countsByValue is like needsKey, but a stream keeps the keys in its checkpoints wherever their texts serve.
func (r *rewriter) countsByValue(t types.Type) bool {
	return expr.NeedsKey(t, false) && (r.g.Stream == nil || t.Contains(types.IntervalKind))
}
