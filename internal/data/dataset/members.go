package dataset

import (
	"cmp"
	"slices"

	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/plan"
)

// diffMembers compares the contracts for the parts of a nested column.
func diffMembers(old, cur *plan.Field) []Change {
	if slices.Equal(ruleArgs(old, member.RuleName), ruleArgs(cur, member.RuleName)) {
		return nil
	}
	before, oldErr := member.Of(old)
	after, newErr := member.Of(cur)
	if err := cmp.Or(oldErr, newErr); err != nil {
		return []Change{{old.Name, Breaking, "cannot " + err.Error()}}
	}
	d := memberDiff{column: old.Name}
	d.compareParts(old.Name, cmp.Or(before, &member.Spec{}), cmp.Or(after, &member.Spec{}))
	return d.changes
}

type memberDiff struct {
	column  string
	changes []Change
}

func (d *memberDiff) add(v Verdict, text string) {
	d.changes = append(d.changes, Change{d.column, v, text})
}

func (d *memberDiff) compareParts(path string, old, cur *member.Spec) {
	switch {
	case old.Items != nil && cur.Items != nil:
		d.compare(path+"[]", old.Items, cur.Items)
	case old.Items != nil:
		d.add(Breaking, "column "+path+" no longer has rules for its elements")
	case cur.Items != nil:
		d.add(Compatible, "column "+path+" gets rules for its elements")
	}
	for _, m := range old.Members {
		if other := cur.Member(m.Name); other != nil {
			d.compare(path+"."+m.Name, m, other)
		} else {
			d.add(Breaking, "column "+path+"."+m.Name+" is removed")
		}
	}
	for _, m := range cur.Members {
		if old.Member(m.Name) == nil {
			d.add(Compatible, "column "+path+"."+m.Name+" is added")
		}
	}
}

func (d *memberDiff) compare(path string, old, cur *member.Spec) {
	asColumn := func(s *member.Spec) *plan.Field {
		return &plan.Field{Name: path, Type: cmp.Or(s.Decimal, s.Type), Layout: s.Layout, Nullable: !s.Required, Rules: s.Rules()}
	}
	for _, c := range diffColumn(asColumn(old), asColumn(cur), false) {
		d.add(c.Verdict, c.Text)
	}
	d.compareParts(path, old, cur)
}
