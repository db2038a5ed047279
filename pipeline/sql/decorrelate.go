package sql

import (
	"slices"

	"github.com/runink/runink/internal/types"
)

// decorrelate rewrites a subquery that reads some columns of outer, its parameters. The result contains the rows of the
// subquery for every distinct combination of their values, together with those values. The conditions that it
// returns match these rows with the rows of outer.
//
// The method is that of Neumann and Kemper, "Unnesting Arbitrary Queries" (2015). The distinct values, or domain, are
// joined to the leaves of the subquery, and are passed up through every node as additional keys.
func decorrelate(at offset, outer relation, parameters []*column, sub relation) (relation, []*scalar) {
	d := &decorrelator{outer, parameters, at}
	rel, values := d.rewrite(sub)
	return rel, d.match(parameters, values)
}

type decorrelator struct {
	outer      relation
	parameters []*column
	at         offset
}

// domain returns the distinct values of the parameters, in new columns.
func (d *decorrelator) domain() (relation, []*column) {
	copied, values := extend(d.outer, mapAll(refs(d.at, d.parameters...), asKey)...)
	return &aggregate{in: copied, keys: values, at: d.at}, values
}

func (d *decorrelator) match(a, b []*column) (conditions []*scalar) {
	for i := range a {
		conditions = append(conditions, same(d.at, asKey(columnRef(a[i], d.at)), columnRef(b[i], d.at)))
	}
	return conditions
}

// replacing returns the function for rewrite that takes the parameters from the columns of a domain.
func (d *decorrelator) replacing(values []*column) func(*scalar) *scalar {
	return func(s *scalar) *scalar {
		if i := slices.Index(d.parameters, s.column); i >= 0 {
			return fromKey(columnRef(values[i], s.at), s.typ)
		}
		return nil
	}
}

func (d *decorrelator) correlated(r relation) bool {
	return len(setOf(d.parameters).among(freeColumns(r))) > 0
}

// rewrite returns the rows of r for the whole domain, and the columns that hold the values of the parameters.
func (d *decorrelator) rewrite(r relation) (relation, []*column) {
	if !d.correlated(r) {
		domain, values := d.domain()
		return newJoin(d.at, innerJoin, r, domain), values
	}
	switch r := r.(type) {
	case *join:
		return d.join(r)
	case *union:
		u := &union{at: r.at}
		for _, p := range d.parameters {
			u.columns = append(u.columns, &column{hint: p.hint, typ: asKey(columnRef(p, d.at)).typ, nullable: p.nullable})
		}
		values := u.columns
		for i, in := range r.inputs {
			in, own := d.rewrite(in)
			u.inputs, u.sources = append(u.inputs, in), append(u.sources, slices.Concat(own, r.sources[i]))
		}
		u.columns = slices.Concat(values, r.columns)
		return u, values
	}
	in, values := d.rewrite(inputs(r)[0])
	replace := d.replacing(values)
	switch r := r.(type) {
	case *filter:
		return &filter{in, rewriteAll(r.conditions, replace)}, values
	case *derive:
		return &derive{in, r.columns, rewriteAll(r.values, replace)}, values
	case *explode:
		return r.over(in), values
	case *window:
		w := *r
		w.in, w.keys = in, slices.Concat(values, r.keys)
		return &w, values
	case *order:
		if r.limit > 0 {
			in = firstRows(r.at, in, values, r.keys, 0, r.limit)
		}
		return in, values
	}
	a := *r.(*aggregate)
	hadKeys := len(a.keys) > 0
	a.in, a.keys, a.calls = in, slices.Concat(values, a.keys), slices.Clone(a.calls)
	for i := range a.calls {
		a.calls[i].args = rewriteAll(a.calls[i].args, replace)
	}
	if hadKeys {
		return &a, values
	}
	domain, all := d.domain() // An aggregate without keys has a row even for the values that have no input.
	return joinGroups(domain, &a, d.match(all, values)), all
}

func (d *decorrelator) join(j *join) (relation, []*column) {
	left, right := j.left, j.right
	var leftValues, rightValues []*column
	if j.kind == fullJoin || d.correlated(right) {
		right, rightValues = d.rewrite(right)
	}
	if j.kind != innerJoin || rightValues == nil || d.correlated(left) {
		left, leftValues = d.rewrite(left)
	}
	values := leftValues
	if values == nil {
		values = rightValues
	}
	conditions := rewriteAll(j.conditions, d.replacing(values))
	if leftValues != nil && rightValues != nil {
		conditions = append(conditions, d.match(leftValues, rightValues)...)
	}
	joined := newJoin(j.at, j.kind, left, right, conditions...)
	if j.kind != fullJoin {
		return joined, values
	}
	var either []*scalar
	for i := range values {
		either = append(either, coalesce(d.at, refs(d.at, leftValues[i], rightValues[i])...))
	}
	return extend(joined, either...)
}

// asKey returns a value by which rows can be grouped and joined. Nested values with the same text are equal.
func asKey(s *scalar) *scalar {
	if isJSON(s.typ) || needsKey(s.typ) {
		return callAs(s.at, "$string", types.Text, s)
	}
	return s
}

// fromKey is the inverse of asKey.
func fromKey(key *scalar, typ types.Type) *scalar {
	switch {
	case isJSON(typ):
		return reshaped(infallible(conversion(key.at, key, types.JSON)), typ)
	case needsKey(typ):
		return retyped(key, typ)
	}
	return key
}
