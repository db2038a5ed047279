package rules

import (
	"cmp"
	"slices"

	"github.com/runink/runink/pipeline/logical"
)

// ExtractMembers keeps whole nested values out of the steps that hold rows.
//
//	SELECT s.a FROM (FROM t ORDER BY id)
//	→ SELECT a FROM (SELECT s.a, id FROM t ORDER BY id)
const ExtractMembers Rule = "extract members"

// WithEarlyMembers makes the scalar members that r reads into columns before their nested values enter a sort, a
// window or the right side of a join. Those steps would otherwise hold the values as JSON text.
func (o *Optimizer) WithEarlyMembers(r logical.Relation) logical.Relation {
	if !o.applies(ExtractMembers) {
		return r
	}
	var (
		in        logical.Relation
		members   []*logical.Expr
		extracted []*logical.Column
	)
	extract := func(s *logical.Expr) *logical.Expr {
		// A member whose type was sampled can reject its row, so it stays where it is.
		if logical.PathOf(s) == nil || logical.IsJSON(s.Type) || s.Args[0].Op != logical.OpColumn || logical.IsSampled(s.Args[0].Type) || logical.CarrierOf(s.Args[0].Type).Shape == "" {
			return nil
		}
		at := slices.IndexFunc(members, s.Equal)
		if at < 0 {
			c := &logical.Column{Hint: "member", Type: s.Type, Nullable: true}
			extended := withEarlyMember(in, c, s, false)
			if extended == nil {
				return s
			}
			at, in, members, extracted = len(members), extended, append(members, s), append(extracted, c)
		}
		return logical.ColumnRef(extracted[at], s.At)
	}
	switch r := r.(type) {
	case *logical.Derive:
		in = r.In
		if values := logical.RewriteAll(r.Values, extract); members != nil {
			return &logical.Derive{In: in, Columns: r.Columns, Values: values}
		}
	case *logical.Aggregate:
		out := *r
		in, out.Calls = r.In, slices.Clone(r.Calls)
		for i := range out.Calls {
			out.Calls[i].Args = logical.RewriteAll(out.Calls[i].Args, extract)
		}
		if out.In = in; members != nil {
			return &out
		}
	}
	return r
}

// withEarlyMember returns r with the member as column c, or nil if no step would hold the nested value. isHeld is true
// if the reader of r would.
func withEarlyMember(r logical.Relation, c *logical.Column, member *logical.Expr, isHeld bool) logical.Relation {
	descend := func(in *logical.Relation, holds bool) bool {
		if !slices.Contains(logical.Outputs(*in), member.Args[0].Column) {
			return false
		}
		extended := withEarlyMember(*in, c, member, holds)
		*in = cmp.Or(extended, *in)
		return extended != nil
	}
	switch r := r.(type) {
	case *logical.Filter:
		if out := *r; descend(&out.In, false) {
			return &out
		}
	case *logical.Derive:
		if out := *r; descend(&out.In, false) {
			return &out
		}
	case *logical.Window:
		if out := *r; descend(&out.In, true) {
			return &out
		}
	case *logical.Order:
		if out := *r; descend(&out.In, r.Limit == 0) {
			return &out
		}
	case *logical.Join:
		if out := *r; descend(&out.Left, false) || !r.Kind.OnlyFilters() && descend(&out.Right, true) {
			return &out
		}
	}
	if !isHeld {
		return nil
	}
	return &logical.Derive{In: r, Columns: []*logical.Column{c}, Values: []*logical.Expr{member}}
}
