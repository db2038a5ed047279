package rules

import (
	"cmp"
	"slices"

	"github.com/runink/runink/pipeline/logical"
)

// KeepTopGroups makes an aggregate emit only the groups that a limit will keep.
//
//	SELECT k, sum(x) FROM t GROUP BY k ORDER BY 2 LIMIT 3
//	→ an aggregate that emits the three groups with the least sums, and their ties
const KeepTopGroups Rule = "keep top groups"

// TopGroups returns the order in which the aggregate below r may rank its groups, or nil.
func (o *Optimizer) TopGroups(r *logical.Order) []logical.SortKey {
	canFail := func(s *logical.Expr) bool { return s.CanFail }
	below := r.In
	for d, ok := below.(*logical.Derive); ok && !slices.ContainsFunc(d.Values, canFail); d, ok = below.(*logical.Derive) {
		below = d.In
	}
	var keys []logical.SortKey // rank_by has SQL's order for NaN.
	for _, k := range r.Keys {
		keys = append(keys, logical.SortKey{Column: cmp.Or(k.StandsFor, k.Column), Descending: k.Descending})
	}
	keys = slices.Compact(keys)
	a, ok := below.(*logical.Aggregate)
	if !ok || r.Limit == 0 || !o.applies(KeepTopGroups) || len(logical.SetOf(logical.Outputs(a)).Among(logical.SortColumns(keys))) < len(keys) {
		return nil
	}
	if slices.ContainsFunc(a.Calls, func(c logical.Result) bool {
		return c.Function != "sum" && c.Function != "mean" && slices.ContainsFunc(c.Args, canFail)
	}) {
		return nil // The step rejects a group whose result is too large, and another group must then take its place.
	}
	return keys
}
