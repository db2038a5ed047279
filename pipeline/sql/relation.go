package sql

import "slices"

// relation is a node of a query's tree. Nodes are immutable, and one node may appear in several places. The columns of
// its appearances then never meet, because an aggregate or a union lies between them.
//
// There is no projection. A node has all columns of its input unless it says otherwise, and lowering drops those that
// nothing reads.
type relation interface{ isRelation() }

type (
	// scan has one column for each field of its table.
	scan struct {
		table   *Table
		columns []*column
		at      offset
	}
	filter struct {
		in         relation
		conditions []*scalar
	}
	// derive adds columns. Its values read only its input.
	derive struct {
		in      relation
		columns []*column
		values  []*scalar
	}
	// join has the columns of both sides, or only those of the left side if it is a semi or anti join.
	join struct {
		kind        joinKind
		left, right relation
		conditions  []*scalar
		at          offset
	}
	// aggregate has its keys and the results of its calls. Without keys it always has one row.
	aggregate struct {
		in    relation
		keys  []*column
		calls []result
		at    offset
	}
	// window adds the results of its calls, whose arguments are columns or constants.
	window struct {
		in    relation
		keys  []*column
		order []sortKey
		calls []result
		at    offset

		maxRank int64 // the rows with a higher rank are not needed, unless it is 0
	}
	// order sorts its input if it has keys, and keeps the first rows unless limit is 0.
	order struct {
		in    relation
		keys  []sortKey
		limit int64
		at    offset
	}
	// union has only its own columns. Each input has one column for each of them, with the same type.
	union struct {
		inputs  []relation
		sources [][]*column
		columns []*column
		at      offset
	}
)

func (*scan) isRelation()      {}
func (*filter) isRelation()    {}
func (*derive) isRelation()    {}
func (*join) isRelation()      {}
func (*aggregate) isRelation() {}
func (*window) isRelation()    {}
func (*order) isRelation()     {}
func (*union) isRelation()     {}

// joinKind is the kind= of a join step. A right join is a left join with its sides swapped.
type joinKind string

const (
	innerJoin joinKind = "inner"
	leftJoin  joinKind = "left"
	fullJoin  joinKind = "full"
	semiJoin  joinKind = "semi"
	antiJoin  joinKind = "anti"
	// asOfJoin is a left join that keeps only the closest match. Its only condition that is not a key is an inequality.
	asOfJoin joinKind = "asof"
)

func (k joinKind) onlyFilters() bool { return k == semiJoin || k == antiJoin }

// result is a call of an aggregate or window function of the engine.
type result struct {
	column   *column
	function string // its name, or a template like that of a scalar if the call has options
	args     []*scalar
}

// sortKey sorts nulls last in both directions.
type sortKey struct {
	column     *column
	descending bool
	standsFor  *column // the float column that this key was computed from, if any: see nanFirst
}

func where(in relation, conditions ...*scalar) relation {
	if len(conditions) == 0 {
		return in
	}
	return &filter{in, conditions}
}

// newJoin returns a join, and records which columns it can make null.
func newJoin(at offset, kind joinKind, left, right relation, conditions ...*scalar) relation {
	var optional []*column
	if kind == leftJoin || kind == fullJoin || kind == asOfJoin {
		optional = outputs(right)
	}
	if kind == fullJoin {
		optional = append(optional, outputs(left)...)
	}
	for _, c := range optional {
		c.nullable = true
	}
	return &join{kind, left, right, conditions, at}
}

// extend adds a new column for each value.
func extend(in relation, values ...*scalar) (relation, []*column) {
	if len(values) == 0 {
		return in, nil
	}
	d := &derive{in: in, values: values}
	for _, v := range values {
		c := &column{hint: "value", typ: v.typ, nullable: v.nullable()}
		if v.op == opColumn {
			c.hint, c.origin = v.column.hint, v.column.origin
		}
		d.columns = append(d.columns, c)
	}
	return d, d.columns
}

// materialize is like extend, but uses the columns of in where it can.
func materialize(in relation, values ...*scalar) (relation, []*column) {
	if len(values) == 0 {
		return in, nil
	}
	columns := make([]*column, len(values))
	var computed []*scalar
	for i, v := range values {
		if v.column != nil && hasOutput(in, v.column) {
			columns[i] = v.column
		} else {
			computed = append(computed, v)
		}
	}
	in, added := extend(in, computed...)
	for i := range columns {
		if columns[i] == nil {
			columns[i], added = added[0], added[1:]
		}
	}
	return in, columns
}

func refs(at offset, columns ...*column) []*scalar {
	list := make([]*scalar, len(columns))
	for i, c := range columns {
		list[i] = columnRef(c, at)
	}
	return list
}

func resultColumns(calls []result) (columns []*column) {
	for _, c := range calls {
		columns = append(columns, c.column)
	}
	return columns
}

func resultArgs(calls []result) (args []*scalar) {
	for _, c := range calls {
		args = append(args, c.args...)
	}
	return args
}

func sortColumns(keys []sortKey) (columns []*column) {
	for _, k := range keys {
		columns = append(columns, k.column)
	}
	return columns
}

// outputs returns the columns of a relation.
func outputs(r relation) []*column { return appendOutputs(nil, r) }

// hasOutput reports whether outputs has c, without listing the columns of a long chain of nodes.
func hasOutput(r relation, c *column) bool {
	for {
		switch node := r.(type) {
		case *filter:
			r = node.in
		case *derive:
			if slices.Contains(node.columns, c) {
				return true
			}
			r = node.in
		case *scan:
			return slices.Contains(node.columns, c)
		default:
			return slices.Contains(outputs(r), c)
		}
	}
}

func appendOutputs(all []*column, r relation) []*column {
	switch r := r.(type) {
	case *aggregate:
		return slices.Concat(all, r.keys, defines(r))
	case *subtotals:
		return appendOutputs(all, r.aggregate)
	case *windowAggregate:
		return slices.Concat(all, r.keys, defines(r))
	case *union:
		return append(all, r.columns...)
	case *join:
		if r.kind.onlyFilters() {
			return appendOutputs(all, r.left)
		}
	}
	for _, in := range inputs(r) {
		all = appendOutputs(all, in)
	}
	return append(all, defines(r)...)
}

func inputs(r relation) []relation {
	switch r := r.(type) {
	case *filter:
		return []relation{r.in}
	case *derive:
		return []relation{r.in}
	case *join:
		return []relation{r.left, r.right}
	case *aggregate:
		return []relation{r.in}
	case *window:
		return []relation{r.in}
	case *explode:
		return []relation{r.in}
	case *timeWindows:
		return []relation{r.in}
	case *subtotals:
		return []relation{r.in}
	case *windowAggregate:
		return []relation{r.in}
	case *order:
		return []relation{r.in}
	case *union:
		return r.inputs
	}
	return nil
}

// defines returns the columns that a node adds.
func defines(r relation) []*column {
	switch r := r.(type) {
	case *scan:
		return r.columns
	case *explode:
		return []*column{r.element}
	case *series:
		return []*column{r.number}
	case *reuse:
		return r.columns
	case *timeWindows:
		if r.final != nil {
			return []*column{r.start, r.end, r.final}
		}
		return []*column{r.start, r.end}
	case *subtotals:
		return defines(r.aggregate)
	case *windowAggregate:
		return slices.Concat(defines(r.aggregate), defines(r.window))
	case *derive:
		return r.columns
	case *aggregate:
		return resultColumns(r.calls)
	case *window:
		return resultColumns(r.calls)
	case *union:
		return r.columns
	}
	return nil
}

// expressions returns the expressions of a node. Only they can refer to an enclosing query, because keys and the
// arguments of window functions are always columns of the node's input.
func expressions(r relation) []*scalar {
	switch r := r.(type) {
	case *filter:
		return r.conditions
	case *derive:
		return r.values
	case *join:
		return r.conditions
	case *aggregate:
		return resultArgs(r.calls)
	case *subtotals:
		return resultArgs(r.calls)
	}
	return nil
}

// walk calls f for every node of a tree. It also enforces the limit on the size of a tree, which can grow
// exponentially when subqueries are replaced.
func walk(r relation, f func(relation)) {
	const nodesPerRelation = 10
	count := 0
	var visit func(relation)
	visit = func(r relation) {
		if count++; count > nodesPerRelation*maxRelations {
			tooManyRelations(0)
		}
		f(r)
		for _, in := range inputs(r) {
			visit(in)
		}
	}
	visit(r)
}

func tooManyRelations(at offset) {
	fail(at, "split it into several steps", "the query has too many tables and subqueries, counting each use of a WITH query")
}

// freeColumns returns the columns of enclosing queries that a tree reads.
func freeColumns(r relation) []*column {
	read, defined := setOf(), setOf()
	walk(r, func(node relation) {
		read.add(columnsOf(expressions(node)...)...)
		defined.add(defines(node)...)
	})
	return slices.DeleteFunc(read.list, func(c *column) bool { return defined.has[c] })
}
