package rules

import (
	"slices"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// Preaggregate groups rows before they are joined.
//
//	SELECT city, sum(x) FROM sales JOIN shops USING (shop) GROUP BY city
//	→ SELECT city, sum(x) FROM (SELECT shop, sum(x) AS x FROM sales GROUP BY shop) JOIN shops USING (shop) GROUP BY city
//
// It also removes duplicates from the right side of a semi or anti join that tests pairs of rows.
//
//	a SEMI JOIN b ON a.x <> b.x
//	→ a SEMI JOIN (SELECT DISTINCT x FROM b) ON a.x <> b.x
const Preaggregate Rule = "preaggregate"

// combiners maps each aggregate function that can be computed in two stages to the function of the second stage.
var combiners = map[string]string{"count": "sum", "sum": "sum", "min": "min", "max": "max"}

// preaggregation is a way to aggregate the rows of one relation before they are joined.
type preaggregation struct {
	in   logical.Relation
	keys []*logical.Column // all columns of in that the nodes above it read
	// optional is true if in is on the right side of a left join, which adds rows that no group stands for.
	optional bool
	// joined holds the other sides of the joins between in and the aggregate.
	joined []logical.Relation
	// rebuild returns the input of the original aggregate, with groups in place of in.
	rebuild func(groups logical.Relation) logical.Relation
}

// preaggregate splits an optimized aggregate in two, if grouping first leaves few rows to join. In a star schema, the
// facts are then grouped by their foreign keys instead of by the texts of the dimensions. The method is that of Yan and
// Larson, "Eager Aggregation and Lazy Aggregation" (1995).
func (o *Optimizer) preaggregate(a *logical.Aggregate) *logical.Aggregate {
	args := logical.ResultArgs(a.Calls)
	if !o.applies(Preaggregate) || len(a.Keys) == 0 || !logical.AllMayMove(args) || slices.ContainsFunc(a.Calls, func(c logical.Result) bool { return combiners[c.Function] == "" }) {
		return a
	}
	p := o.findPreaggregation(a)
	if p == nil {
		return a
	}
	first, second := &logical.Aggregate{In: p.in, Keys: p.keys, At: a.At}, &logical.Aggregate{Keys: a.Keys, At: a.At}
	for _, c := range a.Calls {
		partial := new(*c.Column)
		value := logical.ColumnRef(partial, a.At)
		if partial.Nullable = true; p.optional && c.IsCount() { // count(*) counts a row without a match, and count(x) does not.
			value = logical.Combine(a.At, "$coalesce", types.Int64, value, logical.IntLiteral(int64(1-len(c.Args)), a.At))
		}
		first.Calls = append(first.Calls, logical.Result{Column: partial, Function: c.Function, Args: c.Args})
		second.Calls = append(second.Calls, logical.Result{Column: c.Column, Function: combiners[c.Function], Args: []*logical.Expr{value}})
	}
	second.In = p.rebuild(first)
	return second
}

// findPreaggregation follows the arguments of an aggregate down through its joins. It returns the lowest place at which
// grouping pays off, or nil.
func (o *Optimizer) findPreaggregation(a *logical.Aggregate) (best *preaggregation) {
	args, read := logical.ResultArgs(a.Calls), slices.Clone(a.Keys)
	hasArgs := func(r logical.Relation) bool {
		return len(logical.SetOf(logical.Outputs(r)).Among(logical.ColumnsOf(args...))) == len(logical.ColumnsOf(args...))
	}
	p := preaggregation{in: a.In, rebuild: func(r logical.Relation) logical.Relation { return r }}
	// An expression that failed for a group would reject all its rows as one.
	for !slices.ContainsFunc(logical.Expressions(p.in), func(s *logical.Expr) bool { return s.CanFail }) {
		read = append(read, logical.ColumnsOf(logical.Expressions(p.in)...)...)
		above := p.rebuild
		switch r := p.in.(type) {
		case *logical.Derive:
			p.in, p.rebuild = r.In, func(in logical.Relation) logical.Relation {
				return above(&logical.Derive{In: in, Columns: r.Columns, Values: r.Values})
			}
			continue
		case *logical.Join:
			switch {
			case r.Kind != logical.InnerJoin && r.Kind != logical.LeftJoin || !logical.HasKnownSize(r) && !logical.ReadsChanges(r):
				return best
			case hasArgs(r.Left):
				p.joined = append(p.joined, r.Right)
				p.in, p.rebuild = r.Left, func(in logical.Relation) logical.Relation {
					return above(&logical.Join{Kind: r.Kind, Left: in, Right: r.Right, Conditions: r.Conditions, At: r.At})
				}
			case hasArgs(r.Right) && !slices.ContainsFunc(args, func(s *logical.Expr) bool { return s.Op != logical.OpColumn }):
				p.joined = append(p.joined, r.Left)
				p.in, p.rebuild = r.Right, func(in logical.Relation) logical.Relation {
					return above(&logical.Join{Kind: r.Kind, Left: r.Left, Right: in, Conditions: r.Conditions, At: r.At})
				}
				p.optional = p.optional || r.Kind == logical.LeftJoin
			default:
				return best
			}
		default:
			return best
		}
		p.keys = logical.SetOf(logical.SetOf(logical.Outputs(p.in)).Among(read)).List
		if canPreaggregateBy(p.keys) && o.paysOff(&p, a) {
			best = new(p)
		}
	}
	return best
}

// paysOff reports whether p is likely to make a cheaper.
func (o *Optimizer) paysOff(p *preaggregation, a *logical.Aggregate) bool {
	if logical.ReadsChanges(a.In) {
		// Changing tables have no statistics, but a single key is usually a foreign key. The join then stores one row
		// for each key instead of all rows. Partial sums of floats would be rounded, and incremental sums are exact.
		return logical.ReadsChanges(p.in) && len(p.keys) == 1 &&
			!slices.ContainsFunc(a.Calls, func(c logical.Result) bool { return c.Function == "sum" && logical.HasFloat(c.Args) })
	}
	const minRows, maxExtraRows = 100_000, 1.5
	rows, rowsPerGroup := o.Rows(p.in), 8.0
	if countTexts(a.Keys) > countTexts(p.keys)+1 { // Hashing several texts for each row costs more than a second aggregate.
		rowsPerGroup = 2
	}
	if rows < minRows || rows > maxExtraRows*o.Rows(a.In) {
		return false
	}
	groups := o.groups(p.in, p.keys)
	return rows >= rowsPerGroup*groups && o.isAffordable(groups, p, a)
}

// isAffordable reports whether the early groups are few, or at most about as many as the final groups or a joined table's rows.
// Combinations of foreign keys can far outnumber the dimensions. Each row would then miss the cache, and the groups
// might spill, to save lookups in small tables.
func (o *Optimizer) isAffordable(groups float64, p *preaggregation, a *logical.Aggregate) bool {
	const fewGroups, slack = 1 << 20, 2
	return groups <= fewGroups || groups <= slack*o.groups(a.In, a.Keys) ||
		slices.ContainsFunc(p.joined, func(r logical.Relation) bool { return groups <= slack*o.Rows(r) })
}

// distinctCandidates returns the right side of an optimized semi or anti join. If the join tests a condition on pairs of
// rows, and the columns that it reads repeat often, the result has each combination of their values only once.
func (o *Optimizer) distinctCandidates(j *logical.Join) logical.Relation {
	const minRows, rowsPerGroup = 10_000, 100
	right := logical.SetOf(logical.Outputs(j.Right))
	testsPairs := slices.ContainsFunc(j.Conditions, func(c *logical.Expr) bool {
		_, _, isKey := logical.SidesOf(c, right)
		return !isKey
	})
	keys := logical.SetOf(right.Among(logical.ColumnsOf(j.Conditions...))).List
	if !o.applies(Preaggregate) || !testsPairs || !canPreaggregateBy(keys) || !logical.HasKnownSize(j.Right) || logical.Iterates(j.Right) {
		return j.Right
	}
	if rows := o.Rows(j.Right); rows < minRows || rows < rowsPerGroup*o.groups(j.Right, keys) {
		return j.Right
	}
	return &logical.Aggregate{In: j.Right, Keys: keys, At: j.At}
}

func countTexts(columns []*logical.Column) (n int) {
	for _, c := range columns {
		if logical.IsText(c.Type) {
			n++
		}
	}
	return n
}

// canPreaggregateBy reports whether the number of groups can be estimated, and whether the keys of a group are identical.
// Those of a float are not, because 0 equals -0.
func canPreaggregateBy(keys []*logical.Column) bool {
	return len(keys) > 0 && !slices.ContainsFunc(keys, func(c *logical.Column) bool {
		return c.Origin.Table == nil || c.Type.Kind == types.FloatKind || c.Type == types.Interval || logical.IsJSON(c.Type)
	})
}
