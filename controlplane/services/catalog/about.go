package catalog

import (
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Limits of what people write, in bytes and in numbers.
const (
	maxDescription = 16 << 10
	maxLabel       = 128 // a tag or a term
	maxLabels      = 64
	maxOwner       = 256
	maxEntry       = 512 << 10
)

func isEmpty(a plan.About) bool {
	return a.Owner == "" && a.Deprecated == "" && meansNothing(a.Meaning) && len(a.Columns) == 0
}

func meansNothing(m plan.Meaning) bool { return m.Description == "" && len(m.Tags)+len(m.Terms) == 0 }

// applyChanges applies to a what has changed between two declarations.
func applyChanges(a, before, after plan.About) plan.About {
	a.Owner = changedText(a.Owner, before.Owner, after.Owner)
	a.Deprecated = changedText(a.Deprecated, before.Deprecated, after.Deprecated)
	a.Meaning = changedMeaning(a.Meaning, before.Meaning, after.Meaning)
	names := slices.AppendSeq(slices.Collect(maps.Keys(before.Columns)), maps.Keys(after.Columns))
	a.Columns = maps.Clone(a.Columns)
	for _, name := range names {
		setColumn(&a, name, changedMeaning(a.Columns[name], before.Columns[name], after.Columns[name]))
	}
	return a
}

func changedMeaning(m, before, after plan.Meaning) plan.Meaning {
	return plan.Meaning{
		Description: changedText(m.Description, before.Description, after.Description),
		Tags:        edited(m.Tags, without(after.Tags, before.Tags), without(before.Tags, after.Tags)),
		Terms:       edited(m.Terms, without(after.Terms, before.Terms), without(before.Terms, after.Terms)),
	}
}

// changedText keeps a person's text unless the declaration has a new one.
func changedText(text, before, after string) string {
	if before == after || after == "" && text != before {
		return text
	}
	return after
}

func without(list, others []string) []string {
	return slices.DeleteFunc(slices.Clone(list), func(s string) bool { return slices.Contains(others, s) })
}

// edited returns a sorted set.
func edited(set, add, remove []string) []string {
	set = append(without(set, remove), add...)
	slices.Sort(set)
	return slices.Compact(set)
}

func setColumn(a *plan.About, name string, m plan.Meaning) {
	if meansNothing(m) {
		delete(a.Columns, name)
		return
	}
	if a.Columns == nil {
		a.Columns = map[string]plan.Meaning{}
	}
	a.Columns[name] = m
}

// checkAbout refuses what a person has written if the catalog could not show it well.
func checkAbout(op string, a plan.About) error {
	if len(a.Owner) > maxOwner || strings.ContainsFunc(a.Owner, unicode.IsControl) {
		return errs.E(errs.Invalid, op, "an owner is one line of at most %d bytes", maxOwner).WithField("owner").WithHint("name a person or a team")
	}
	if err := checkText(op, "deprecated", a.Deprecated); err != nil {
		return err
	}
	for _, name := range slices.Sorted(maps.Keys(a.Columns)) {
		if err := checkMeaning(op, "columns."+name+".", a.Columns[name]); err != nil {
			return err
		}
	}
	return checkMeaning(op, "", a.Meaning)
}

func checkMeaning(op, at string, m plan.Meaning) error {
	if err := checkLabels(op, at+"tags", m.Tags...); err != nil {
		return err
	}
	if err := checkLabels(op, at+"terms", m.Terms...); err != nil {
		return err
	}
	return checkText(op, at+"description", m.Description)
}

func checkText(op, field, text string) error {
	if len(text) > maxDescription {
		return errs.E(errs.Invalid, op, "the text has %d bytes, and the limit is %d", len(text), maxDescription).WithField(field).
			WithHint("shorten it, and link to the rest")
	}
	return nil
}

func checkLabels(op, field string, labels ...string) error {
	if len(labels) > maxLabels {
		return errs.E(errs.Invalid, op, "there are %d, and the limit is %d", len(labels), maxLabels).WithField(field).WithHint("remove some")
	}
	for _, l := range labels {
		if l == "" || len(l) > maxLabel || l != strings.TrimSpace(l) || strings.ContainsFunc(l, func(r rune) bool { return r == ',' || unicode.IsControl(r) }) {
			return errs.E(errs.Invalid, op, "%.200q is not a valid tag or term", l).WithField(field).
				WithHint("use 1 to %d bytes on one line, without commas and without spaces at the ends", maxLabel)
		}
	}
	return nil
}
