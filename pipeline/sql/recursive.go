package sql

import (
	"slices"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// recursiveUnion is the UNION of a query in WITH RECURSIVE, while its right side is being bound.
type recursiveUnion struct {
	*logical.Recursion
	first    query
	distinct bool
}

// rightOfSetOperation binds the right side of s. If that refers to the WITH query that s defines, it also returns the
// recursion.
func (b *binder) rightOfSetOperation(s *syntax.SetOperation, left query, outer *scope, with *withQuery) (query, *recursiveUnion) {
	self := with
	for self != nil && (!self.isSelf || plainBody(self.Query) != s) {
		self = self.earlier
	}
	if self == nil || s.Op != "union" || s.ByName {
		return b.query(s.Right, outer, with), nil
	}
	u := &recursiveUnion{&logical.Recursion{Name: self.As}, renamed(self.Pos(), left, self.Columns), !s.All}
	self.union = u
	defer func() { self.union = nil }()
	right := b.query(s.Right, outer, with)
	if !slices.Contains(logical.OpenRecursions(right.rel), u.Recursion) {
		return right, nil
	}
	return right, u
}

// plainBody returns the body of a query without its brackets, or nil if the query sorts or limits it.
func plainBody(q *syntax.Query) syntax.Body {
	if len(q.OrderBy) > 0 || q.Limit != nil || q.Offset != nil {
		return nil
	}
	if inner, ok := q.Body.(*syntax.Query); ok {
		return plainBody(inner)
	}
	return q.Body
}

// workingTable binds the reference of a recursive query to itself.
func (b *binder) workingTable(at offset, self *withQuery) query {
	u := self.union
	if b.Streaming {
		refuse(at, "compute it in a batch pipeline, or write the iteration as a Go step", "a recursive query in a streaming pipeline")
	}
	if u == nil {
		fail(at, "write first_rows UNION [ALL] next_rows, and move ORDER BY and LIMIT to the query that reads it",
			"%q can refer to itself only on the right side of its outermost UNION", self.As)
	}
	columns, _ := u.newColumns(at)
	return u.queryOf(&logical.WorkingTable{Of: u.Recursion, Columns: columns}, columns)
}

// newColumns returns a column for each result, followed by the sort keys that UNION needs. UNION compares the columns in
// keys.
func (u *recursiveUnion) newColumns(at offset) (columns, keys []*logical.Column) {
	for _, o := range u.first.outputs {
		columns = append(columns, &logical.Column{Hint: o.name, Type: workingType(o.column.Type), Nullable: true})
	}
	if !u.distinct {
		return columns, nil
	}
	for _, c := range groupable(at, columns) {
		if needsKey(c.Type) {
			c = &logical.Column{Hint: "key", Type: keyOf(logical.ColumnRef(c, at)).Type, Nullable: true}
			columns = append(columns, c)
		}
		keys = append(keys, c)
	}
	return columns, keys
}

// workingType returns the type of a column whose first rows have type t. Exact numbers get room to grow.
func workingType(t types.Type) types.Type {
	switch {
	case logical.IsInteger(t) && t != types.Uint(64):
		return types.Int64
	case t.Kind == types.DecimalKind:
		return types.Decimal(types.MaxDigits, int(t.Scale))
	}
	return logical.OrInt(t)
}

func (u *recursiveUnion) queryOf(rel logical.Relation, columns []*logical.Column) query {
	q := query{rel: rel}
	for i, o := range u.first.outputs {
		q.outputs = append(q.outputs, output{name: o.name, column: columns[i]})
	}
	return q
}

// result returns the whole query. Unlike in a plain union, the left side alone determines the types.
func (u *recursiveUnion) result(at offset, next query) query {
	r := &logical.Recursive{At: at, Of: u.Recursion}
	r.Columns, r.Keys = u.newColumns(at)
	for _, side := range []query{u.first, next} {
		values := valuesOf(at, side)
		for i, v := range values {
			values[i] = cast(at, adapt(v, logical.ColumnRef(r.Columns[i], at)), r.Columns[i].Type)
			if u.distinct && needsKey(r.Columns[i].Type) {
				values = append(values, keyOf(values[i]))
			}
		}
		in, sources := compute(side.rel, values...)
		r.Inputs = append(r.Inputs, in)
		r.Sources = append(r.Sources, sources)
	}
	return u.queryOf(r, r.Columns)
}

// recursive runs a recursion for the whole domain at once. The values of the parameters become its first columns.
func (d *decorrelator) recursive(r *logical.Recursive) (logical.Relation, []*logical.Column) {
	inner := *d
	inner.recursions = append(slices.Clip(d.recursions), r.Of)
	union, values := inner.rewrite(&r.Union)
	out := &logical.Recursive{Union: *union.(*logical.Union), Of: r.Of}
	if len(r.Keys) > 0 {
		out.Keys = slices.Concat(values, r.Keys)
	}
	for _, c := range values {
		c.Nullable = true
	}
	return out, values
}

func (d *decorrelator) workingTable(w *logical.WorkingTable) (logical.Relation, []*logical.Column) {
	values := slicesx.Map(d.parameters, func(p *logical.Column) *logical.Column {
		return &logical.Column{Hint: p.Hint, Type: asKey(logical.ColumnRef(p, d.at)).Type, Nullable: true}
	})
	return &logical.WorkingTable{Of: w.Of, Columns: slices.Concat(values, w.Columns)}, values
}

// readsCorrelatedRecursion reports whether r reads a working table that has the values of the parameters.
func (d *decorrelator) readsCorrelatedRecursion(r logical.Relation) bool {
	return slices.ContainsFunc(d.recursions, func(of *logical.Recursion) bool { return slices.Contains(logical.OpenRecursions(r), of) })
}
