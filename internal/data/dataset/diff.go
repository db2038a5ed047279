package dataset

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/data/member"
	"github.com/runink/runink/internal/plan"
)

// Verdict classifies the effect of a change on a dataset's readers. Higher values are more severe.
type Verdict int

// The verdicts.
const (
	Same              Verdict = iota
	DocumentationOnly         // only descriptions differ
	Compatible                // every new row is valid under the old schema
	Breaking                  // a new row may be invalid under the old schema
)

// String returns the verdict's name in the API.
func (v Verdict) String() string { return [...]string{"same", "wording", "compatible", "breaking"}[v] }

// Change is one difference between two lists of columns.
type Change struct {
	Column  string // empty if the change is to the column order
	Verdict Verdict
	Text    string // a sentence without the final full stop
}

// MostSevereVerdict returns the most severe verdict of the changes.
func MostSevereVerdict(changes []Change) Verdict {
	worst := Same
	for _, c := range changes {
		worst = max(worst, c.Verdict)
	}
	return worst
}

// Diff compares two column lists from the point of view of a reader that expects before and receives after.
func Diff(before, after []plan.Field) []Change { return diff(before, after, true) }

// StoredVerdict returns the verdict for a Barn command handler. Below state version 4, some replicas may not know the
// rule for members, so all replicas compare it as text.
func StoredVerdict(stateVersion uint16, before, after []plan.Field) Verdict {
	return MostSevereVerdict(diff(before, after, stateVersion >= 4))
}

func diff(before, after []plan.Field, byMember bool) (changes []Change) {
	oldByName, newByName := byName(before), byName(after)
	var oldOrder, newOrder []string
	for i := range before {
		old := &before[i]
		switch cur := newByName[old.Name]; {
		case cur != nil:
			changes, oldOrder = append(changes, diffColumn(old, cur, byMember)...), append(oldOrder, old.Name)
		case old.Optional:
			changes = append(changes, Change{old.Name, Compatible, "the optional column " + old.Name + " is removed"})
		default:
			changes = append(changes, Change{old.Name, Breaking, "column " + old.Name + " is removed"})
		}
	}
	for _, f := range after {
		if oldByName[f.Name] == nil {
			changes = append(changes, Change{f.Name, Compatible, "column " + f.Name + " is added"})
		} else {
			newOrder = append(newOrder, f.Name)
		}
	}
	if !slices.Equal(oldOrder, newOrder) {
		changes = append(changes, Change{"", Compatible, "the order of the columns changes"})
	}
	return changes
}

func byName(fields []plan.Field) map[string]*plan.Field {
	m := make(map[string]*plan.Field, len(fields))
	for i := range fields {
		m[fields[i].Name] = &fields[i]
	}
	return m
}

func diffColumn(old, cur *plan.Field, byMember bool) (changes []Change) {
	add := func(v Verdict, format string, args ...any) {
		changes = append(changes, Change{old.Name, v, "column " + old.Name + " " + fmt.Sprintf(format, args...)})
	}
	changed := func(v Verdict, attribute, from, to string) {
		if from != to {
			add(v, "changes its %s from %s to %s", attribute, cmp.Or(from, "none"), cmp.Or(to, "none"))
		}
	}
	changed(breakingUnless(fits(cur.Type, old.Type)), "type", old.Type, cur.Type)
	if NativeType(old.Type) == "time" && NativeType(cur.Type) == "time" {
		changed(Breaking, "time format", timeFormat(old), timeFormat(cur))
	}
	switch wasNullable, isNullable := mayBeMissing(old), mayBeMissing(cur); {
	case isNullable && !wasNullable:
		add(Breaking, "may have missing values")
	case wasNullable && !isNullable:
		add(Compatible, "no longer has missing values")
	}
	switch {
	case cur.Optional && !old.Optional:
		add(Breaking, "becomes optional")
	case old.Optional && !cur.Optional:
		add(Compatible, "is no longer optional")
	}
	for _, name := range ruleNames(old, cur) {
		from, to := ruleArgs(old, name), ruleArgs(cur, name)
		if name == member.RuleName && byMember {
			changes = append(changes, diffMembers(old, cur)...)
		} else if name != "enum" || !atLeastAsStrict(cur, name, to, from) || !atLeastAsStrict(old, name, from, to) { // the order of enum values is irrelevant
			changed(breakingUnless(atLeastAsStrict(cur, name, to, from)), "rule "+name, strings.Join(from, "|"), strings.Join(to, "|"))
		}
	}
	changed(Compatible, "default", quoted(old.Default), quoted(cur.Default))
	changed(Compatible, "pii mark", old.PII, cur.PII)
	changed(Compatible, "mask", old.Mask, cur.Mask)
	if old.Doc != cur.Doc {
		add(DocumentationOnly, "changes its description")
	}
	return changes
}

func breakingUnless(compatible bool) Verdict {
	if compatible {
		return Compatible
	}
	return Breaking
}

func timeFormat(f *plan.Field) string {
	if f.Epoch != "" {
		return "epoch " + f.Epoch
	}
	return cmp.Or(f.Layout, "ISO 8601")
}

func mayBeMissing(f *plan.Field) bool {
	return f.Nullable && f.Default == nil && !slices.ContainsFunc(f.Rules, func(r plan.Rule) bool { return r.Name == "required" })
}

func quoted(s *string) string {
	if s == nil {
		return ""
	}
	return fmt.Sprintf("%q", *s)
}
