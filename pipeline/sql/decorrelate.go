package sql

import (
	"slices"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
)

// decorrelate rewrites a subquery that reads some columns of outer, its parameters. The result contains the rows of the
// subquery for every distinct combination of their values, together with those values. The conditions that it
// returns match these rows with the rows of outer.
//
// The method is that of Neumann and Kemper, "Unnesting Arbitrary Queries" (2015). The distinct values, or domain, are
// joined to the leaves of the subquery, and are passed up through every node as additional keys.
func decorrelate(at offset, outer logical.Relation, parameters []*logical.Column, sub logical.Relation) (logical.Relation, []*logical.Expr) {
	checkSize(at, outer)
	checkSize(at, sub)
	d := &decorrelator{outer: outer, parameters: parameters, at: at}
	rel, values := d.rewrite(sub)
	return rel, d.match(parameters, values)
}

type decorrelator struct {
	outer      logical.Relation
	parameters []*logical.Column
	at         offset
	recursions []*logical.Recursion // those that enclose the current node, within the subquery
}

// domain returns the distinct values of the parameters, in new columns.
func (d *decorrelator) domain() (logical.Relation, []*logical.Column) {
	copied, values := logical.Extend(d.outer, slicesx.Map(logical.Refs(d.at, d.parameters...), asKey)...)
	return &logical.Aggregate{In: copied, Keys: values, At: d.at}, values
}

func (d *decorrelator) match(a, b []*logical.Column) (conditions []*logical.Expr) {
	for i := range a {
		conditions = append(conditions, same(d.at, asKey(logical.ColumnRef(a[i], d.at)), logical.ColumnRef(b[i], d.at)))
	}
	return conditions
}

// replacing returns the function for rewrite that takes the parameters from the columns of a domain.
func (d *decorrelator) replacing(values []*logical.Column) func(*logical.Expr) *logical.Expr {
	return func(s *logical.Expr) *logical.Expr {
		if i := slices.Index(d.parameters, s.Column); i >= 0 {
			return fromKey(logical.ColumnRef(values[i], s.At), s.Type)
		}
		return nil
	}
}

func (d *decorrelator) correlated(r logical.Relation) bool {
	return len(logical.SetOf(d.parameters).Among(logical.FreeColumns(r))) > 0 || d.readsCorrelatedRecursion(r)
}

// rewrite returns the rows of r for the whole domain, and the columns that hold the values of the parameters.
func (d *decorrelator) rewrite(r logical.Relation) (logical.Relation, []*logical.Column) {
	if !d.correlated(r) {
		domain, values := d.domain()
		return logical.NewJoin(d.at, logical.InnerJoin, r, domain), values
	}
	switch r := r.(type) {
	case *logical.Join:
		return d.join(r)
	case *logical.Recursive:
		return d.recursive(r)
	case *logical.WorkingTable:
		return d.workingTable(r)
	case *logical.Union:
		u := &logical.Union{At: r.At}
		for _, p := range d.parameters {
			u.Columns = append(u.Columns, &logical.Column{Hint: p.Hint, Type: asKey(logical.ColumnRef(p, d.at)).Type, Nullable: p.Nullable})
		}
		values := u.Columns
		for i, in := range r.Inputs {
			in, own := d.rewrite(in)
			u.Inputs, u.Sources = append(u.Inputs, in), append(u.Sources, slices.Concat(own, r.Sources[i]))
		}
		u.Columns = slices.Concat(values, r.Columns)
		return u, values
	}
	in, values := d.rewrite(logical.Inputs(r)[0])
	replace := d.replacing(values)
	switch r := r.(type) {
	case *logical.Filter:
		return &logical.Filter{In: in, Conditions: logical.RewriteAll(r.Conditions, replace)}, values
	case *logical.Derive:
		return &logical.Derive{In: in, Columns: r.Columns, Values: logical.RewriteAll(r.Values, replace)}, values
	case *logical.Explode:
		return r.Over(in), values
	case *logical.Window:
		w := *r
		w.In, w.Keys = in, slices.Concat(values, r.Keys)
		return &w, values
	case *logical.Order:
		if r.Limit > 0 {
			in = firstRows(r.At, in, values, r.Keys, 0, r.Limit)
		}
		return in, values
	}
	a := *r.(*logical.Aggregate)
	hadKeys := len(a.Keys) > 0
	a.In, a.Keys, a.Calls = in, slices.Concat(values, a.Keys), slices.Clone(a.Calls)
	for i := range a.Calls {
		a.Calls[i].Args = logical.RewriteAll(a.Calls[i].Args, replace)
	}
	if hadKeys {
		return &a, values
	}
	domain, all := d.domain() // An aggregate without keys has a row even for the values that have no input.
	return joinGroups(domain, &a, d.match(all, values)), all
}

func (d *decorrelator) join(j *logical.Join) (logical.Relation, []*logical.Column) {
	left, right := j.Left, j.Right
	var leftValues, rightValues []*logical.Column
	if j.Kind == logical.FullJoin || d.correlated(right) {
		right, rightValues = d.rewrite(right)
	}
	if j.Kind != logical.InnerJoin || rightValues == nil || d.correlated(left) {
		left, leftValues = d.rewrite(left)
	}
	values := leftValues
	if values == nil {
		values = rightValues
	}
	conditions := logical.RewriteAll(j.Conditions, d.replacing(values))
	if leftValues != nil && rightValues != nil {
		conditions = append(conditions, d.match(leftValues, rightValues)...)
	}
	joined := logical.NewJoin(j.At, j.Kind, left, right, conditions...)
	if j.Kind != logical.FullJoin {
		return joined, values
	}
	var either []*logical.Expr
	for i := range values {
		either = append(either, coalesce(d.at, logical.Refs(d.at, leftValues[i], rightValues[i])...))
	}
	return logical.Extend(joined, either...)
}

// asKey returns a value by which rows can be grouped and joined. Nested values with the same text are equal.
func asKey(s *logical.Expr) *logical.Expr {
	if logical.IsJSON(s.Type) || needsKey(s.Type) {
		return callAs(s.At, "$string", types.Text, s)
	}
	return s
}

// fromKey is the inverse of asKey.
func fromKey(key *logical.Expr, typ types.Type) *logical.Expr {
	switch {
	case logical.IsJSON(typ):
		return reshaped(infallible(conversion(key.At, key, types.JSON)), typ)
	case needsKey(typ):
		return retyped(key, typ)
	}
	return key
}
