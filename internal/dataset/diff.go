package dataset

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
)

// Verdict says what a change means for those who read a dataset. A larger value is more severe.
type Verdict int

// The verdicts.
const (
	Same       Verdict = iota
	Wording            // only descriptions differ
	Compatible         // every new row fits the old columns
	Breaking           // a new row may not fit the old columns
)

// String returns the verdict's name in the API.
func (v Verdict) String() string { return [...]string{"same", "wording", "compatible", "breaking"}[v] }

// Change is one difference between two lists of columns.
type Change struct {
	Column  string // empty: the order of the columns
	Verdict Verdict
	Text    string // a sentence without its full stop
}

// Worst returns the most severe verdict of the changes.
func Worst(changes []Change) Verdict {
	worst := Same
	for _, c := range changes {
		worst = max(worst, c.Verdict)
	}
	return worst
}

// Diff compares columns from the side of a reader that expects the columns before and gets the columns after.
func Diff(before, after []plan.Field) (changes []Change) {
	was, is := byName(before), byName(after)
	var oldOrder, newOrder []string
	for i := range before {
		old := &before[i]
		switch now := is[old.Name]; {
		case now != nil:
			changes, oldOrder = append(changes, diffColumn(old, now)...), append(oldOrder, old.Name)
		case old.Optional:
			changes = append(changes, Change{old.Name, Compatible, "the optional column " + old.Name + " is removed"})
		default:
			changes = append(changes, Change{old.Name, Breaking, "column " + old.Name + " is removed"})
		}
	}
	for _, f := range after {
		if was[f.Name] == nil {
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

func diffColumn(old, now *plan.Field) (changes []Change) {
	add := func(v Verdict, format string, args ...any) {
		changes = append(changes, Change{old.Name, v, "column " + old.Name + " " + fmt.Sprintf(format, args...)})
	}
	changed := func(v Verdict, what, from, to string) {
		if from != to {
			add(v, "changes its %s from %s to %s", what, cmp.Or(from, "none"), cmp.Or(to, "none"))
		}
	}
	changed(breakingUnless(fits(now.Type, old.Type)), "type", old.Type, now.Type)
	if OwnType(old.Type) == "time" && OwnType(now.Type) == "time" {
		changed(Breaking, "time format", timeFormat(old), timeFormat(now))
	}
	switch was, is := mayBeMissing(old), mayBeMissing(now); {
	case is && !was:
		add(Breaking, "may have missing values")
	case was && !is:
		add(Compatible, "has no missing values any more")
	}
	switch {
	case now.Optional && !old.Optional:
		add(Breaking, "becomes optional")
	case old.Optional && !now.Optional:
		add(Compatible, "is not optional any more")
	}
	for _, name := range ruleNames(old, now) {
		from, to := ruleArgs(old, name), ruleArgs(now, name)
		if name != "enum" || !tighter(now, name, to, from) || !tighter(old, name, from, to) { // the order of an enum means nothing
			changed(breakingUnless(tighter(now, name, to, from)), "rule "+name, strings.Join(from, "|"), strings.Join(to, "|"))
		}
	}
	changed(Compatible, "default", quoted(old.Default), quoted(now.Default))
	changed(Compatible, "pii mark", old.PII, now.PII)
	changed(Compatible, "mask", old.Mask, now.Mask)
	if old.Doc != now.Doc {
		add(Wording, "changes its description")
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
