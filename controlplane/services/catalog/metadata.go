package catalog

import (
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
)

// Limits on user-supplied metadata. maxLabels is a count; the others are in bytes.
const (
	maxDescriptionBytes = 16 << 10
	maxLabelBytes       = 128 // one tag or term
	maxLabels           = 64
	maxOwnerBytes       = 256
	maxEntryBytes       = 512 << 10
)

func isEmptyMetadata(a plan.About) bool {
	return a.Owner == "" && a.Deprecated == "" && isEmptyDocumentation(a.Documentation) && len(a.Columns) == 0
}

func isEmptyDocumentation(m plan.Documentation) bool {
	return m.Description == "" && len(m.Tags)+len(m.Terms) == 0
}

// mergeMetadata updates metadata after a contract or tool has changed what it declares. before is the previous
// declaration and after is the new declaration. Only the differences between the two are applied, which preserves
// other edits by users.
func mergeMetadata(metadata, before, after plan.About) plan.About {
	metadata.Owner = mergeText(metadata.Owner, before.Owner, after.Owner)
	metadata.Deprecated = mergeText(metadata.Deprecated, before.Deprecated, after.Deprecated)
	metadata.Documentation = mergeDocumentation(metadata.Documentation, before.Documentation, after.Documentation)
	names := slices.AppendSeq(slices.Collect(maps.Keys(before.Columns)), maps.Keys(after.Columns))
	metadata.Columns = maps.Clone(metadata.Columns)
	for _, name := range names {
		setColumn(&metadata, name, mergeDocumentation(metadata.Columns[name], before.Columns[name], after.Columns[name]))
	}
	return metadata
}

func mergeDocumentation(m, before, after plan.Documentation) plan.Documentation {
	return plan.Documentation{
		Description: mergeText(m.Description, before.Description, after.Description),
		Tags:        editSet(m.Tags, without(after.Tags, before.Tags), without(before.Tags, after.Tags)),
		Terms:       editSet(m.Terms, without(after.Terms, before.Terms), without(before.Terms, after.Terms)),
	}
}

// mergeText returns the new value of a text field. A user's edit is kept unless the declaration has changed to a
// new, non-empty value.
func mergeText(text, before, after string) string {
	if before == after || after == "" && text != before {
		return text
	}
	return after
}

func without(list, excluded []string) []string {
	return slicesx.Without(list, func(s string) bool { return slices.Contains(excluded, s) })
}

// editSet applies removals and additions to set, and returns the result sorted and without duplicates.
func editSet(set, add, remove []string) []string {
	set = append(without(set, remove), add...)
	slices.Sort(set)
	return slices.Compact(set)
}

func setColumn(a *plan.About, name string, m plan.Documentation) {
	if isEmptyDocumentation(m) {
		delete(a.Columns, name)
		return
	}
	mapsx.Set(&a.Columns, name, m)
}

// checkMetadata rejects user-supplied metadata that the catalog could not display properly.
func checkMetadata(op string, a plan.About) error {
	if len(a.Owner) > maxOwnerBytes || strings.ContainsFunc(a.Owner, unicode.IsControl) {
		return errs.E(errs.Invalid, op, "the owner must be a single line of at most %d bytes", maxOwnerBytes).WithField("owner").WithHint("specify a person or a team")
	}
	if err := checkText(op, "deprecated", a.Deprecated); err != nil {
		return err
	}
	for name, column := range mapsx.Sorted(a.Columns) {
		if err := checkDocumentation(op, "columns."+name+".", column); err != nil {
			return err
		}
	}
	return checkDocumentation(op, "", a.Documentation)
}

func checkDocumentation(op, fieldPrefix string, m plan.Documentation) error {
	if err := checkLabels(op, fieldPrefix+"tags", m.Tags...); err != nil {
		return err
	}
	if err := checkLabels(op, fieldPrefix+"terms", m.Terms...); err != nil {
		return err
	}
	return checkText(op, fieldPrefix+"description", m.Description)
}

func checkText(op, field, text string) error {
	if len(text) > maxDescriptionBytes {
		return errs.E(errs.Invalid, op, "the text is %d bytes long; the limit is %d", len(text), maxDescriptionBytes).WithField(field).
			WithHint("shorten the text and link to the rest")
	}
	return nil
}

func checkLabels(op, field string, labels ...string) error {
	if len(labels) > maxLabels {
		return errs.E(errs.Invalid, op, "the list has %d entries; the limit is %d", len(labels), maxLabels).WithField(field).WithHint("remove some entries")
	}
	for _, l := range labels {
		if l == "" || len(l) > maxLabelBytes || l != strings.TrimSpace(l) || strings.ContainsFunc(l, func(r rune) bool { return r == ',' || unicode.IsControl(r) }) {
			return errs.E(errs.Invalid, op, "%.200q is not a valid tag or term", l).WithField(field).
				WithHint("use 1 to %d bytes on one line, without commas or leading and trailing spaces", maxLabelBytes)
		}
	}
	return nil
}
