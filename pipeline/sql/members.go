package sql

import (
	"cmp"
	"slices"
)

// extractMembersEarly makes the scalar members that r reads into columns before their nested values enter a sort, a
// window or the right side of a join. Those steps would otherwise hold the values as JSON text.
func extractMembersEarly(r relation) relation {
	var (
		in        relation
		members   []*scalar
		extracted []*column
	)
	extract := func(s *scalar) *scalar {
		// A member whose type was sampled can reject its row, so it stays where it is.
		if pathOf(s) == nil || isJSON(s.typ) || s.args[0].op != opColumn || isSampled(s.args[0].typ) || carrierOf(s.args[0].typ).shape == "" {
			return nil
		}
		at := slices.IndexFunc(members, s.equal)
		if at < 0 {
			c := &column{hint: "member", typ: s.typ, nullable: true}
			extended := withEarlyMember(in, c, s, false)
			if extended == nil {
				return s
			}
			at, in, members, extracted = len(members), extended, append(members, s), append(extracted, c)
		}
		return columnRef(extracted[at], s.at)
	}
	switch r := r.(type) {
	case *derive:
		in = r.in
		if values := rewriteAll(r.values, extract); members != nil {
			return &derive{in, r.columns, values}
		}
	case *aggregate:
		out := *r
		in, out.calls = r.in, slices.Clone(r.calls)
		for i := range out.calls {
			out.calls[i].args = rewriteAll(out.calls[i].args, extract)
		}
		if out.in = in; members != nil {
			return &out
		}
	}
	return r
}

// withEarlyMember returns r with the member as column c, or nil if no step would hold the nested value. isHeld is true
// if the reader of r would.
func withEarlyMember(r relation, c *column, member *scalar, isHeld bool) relation {
	descend := func(in *relation, holds bool) bool {
		if !slices.Contains(outputs(*in), member.args[0].column) {
			return false
		}
		extended := withEarlyMember(*in, c, member, holds)
		*in = cmp.Or(extended, *in)
		return extended != nil
	}
	switch r := r.(type) {
	case *filter:
		if out := *r; descend(&out.in, false) {
			return &out
		}
	case *derive:
		if out := *r; descend(&out.in, false) {
			return &out
		}
	case *window:
		if out := *r; descend(&out.in, true) {
			return &out
		}
	case *order:
		if out := *r; descend(&out.in, r.limit == 0) {
			return &out
		}
	case *join:
		if out := *r; descend(&out.left, false) || !r.kind.onlyFilters() && descend(&out.right, true) {
			return &out
		}
	}
	if !isHeld {
		return nil
	}
	return &derive{r, []*column{c}, []*scalar{member}}
}
