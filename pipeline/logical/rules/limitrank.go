package rules

import (
	"slices"
	"strconv"

	"github.com/runink/runink/pipeline/logical"
)

// LimitRank makes a window keep only the first rows of each key.
//
//	QUALIFY rank() OVER (PARTITION BY k ORDER BY x) <= 3
//	→ a window that holds three rows for each k, and their ties
const LimitRank Rule = "limit rank"

// limitRank sets maxRank if the conditions above the window keep only the first rows of each key, and if no call needs
// the later rows.
func (o *Optimizer) limitRank(w *logical.Window, conditions []*logical.Expr) {
	if !o.applies(LimitRank) || len(w.Order) == 0 || slices.ContainsFunc(w.Calls, func(c logical.Result) bool { return c.Function != "row_number" && c.Function != "rank" }) {
		return
	}
	for _, c := range conditions {
		side, limits := map[string]int{"<=": 0, "<": 0, "=": 0, ">=": 1, ">": 1}[logical.Infix(c)]
		if !limits || !slices.Contains(logical.ResultColumns(w.Calls), c.Args[side].Column) || !logical.IsPositive(c.Args[1-side]) {
			continue
		}
		if n, err := strconv.ParseInt(c.Args[1-side].Literal, 10, 64); err == nil {
			w.MaxRank = n
		}
	}
}
