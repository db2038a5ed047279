package format

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/spell"
)

// Bind maps each column of the source to its index in names, the column names of a file. The index is -1 for an
// optional column that the file does not have. An exact match takes precedence over a match by plan.FoldName, which
// takes precedence over a match by plan.NormalizeName. The notes list the columns that are absent, overridden by a
// partition value, or ignored (see Source.UnsampledNote).
func (s *Source) Bind(op string, names []string) (index []int, notes []string, err error) {
	if s.matchesExactly(names) {
		index = make([]int, len(names))
		for i := range index {
			index[i] = i
		}
		return index, nil, nil
	}
	index = slices.Repeat([]int{-1}, len(s.Columns))
	unbound := slices.Repeat([]bool{true}, len(names))
	for _, normalise := range []func(string) string{strings.Clone, plan.FoldName, plan.NormalizeName} {
		positions := map[string][]int{}
		for i, n := range names {
			if unbound[i] {
				positions[normalise(n)] = append(positions[normalise(n)], i)
			}
		}
		for i, c := range s.Columns {
			if index[i] >= 0 || c.PartitionValue != nil {
				continue
			}
			matches := positions[normalise(c.Name)]
			if len(matches) > 1 {
				return nil, nil, errs.E(errs.Invalid, op, "column %q appears twice in the header, as %q and %q", c.Name, names[matches[0]], names[matches[1]]).
					WithHint("rename one of the two columns in the file")
			}
			if len(matches) == 1 {
				index[i], unbound[matches[0]] = matches[0], false
			}
		}
	}
	for i, c := range s.Columns {
		if c.PartitionValue != nil && slices.ContainsFunc(names, func(n string) bool { return plan.NormalizeName(n) == plan.NormalizeName(c.Name) }) {
			notes = append(notes, c.ShadowedNote())
		}
		if index[i] >= 0 || c.IsPartition() {
			continue
		}
		suggestion := spell.Nearest(c.Name, names)
		if !c.Optional && s.ReadOptions.RequiresColumns {
			return nil, nil, errs.E(errs.Invalid, op, "the external table no longer has column %q; it has %s", c.Name, Quote(names)).
				WithHint("define the table again with `runink table put`")
		}
		if !c.Optional {
			e := errs.E(errs.Invalid, op, "column %q not found; the file has %s", c.Name, Quote(names))
			if c.IgnoredPartition {
				return nil, nil, e.WithHint("the column is in the file's directory name; add hive_partitioning=true to @source")
			}
			if s.Sampled != nil {
				return nil, nil, e.WithHint("all files that the pipeline was compiled with have this column; if it may be absent, mark it optional in a contract, which `runink contract infer` generates")
			}
			if suggestion != "" {
				return nil, nil, e.WithHint("did you mean %q? rename the column, or change the json tag of the contract's field", suggestion)
			}
			return nil, nil, e.WithHint("if the column may be absent, mark the contract's field as optional or make it a pointer")
		}
		if s.IsManagedTable && s.Sampled != nil {
			continue
		}
		note := fmt.Sprintf("column %q not found in this file, so its rows have no value for it", c.Name)
		if suggestion != "" {
			note += fmt.Sprintf("; did you mean %q?", suggestion)
		}
		notes = append(notes, note)
	}
	for i, n := range names {
		if unbound[i] && s.IsNewColumn(n) {
			if s.OnNewColumn != nil {
				s.OnNewColumn(n)
			}
		} else if note := s.UnsampledNote(n); note != "" {
			notes = append(notes, note)
		} else if s.Sampled != nil && unbound[i] && slices.ContainsFunc(index, func(matches int) bool {
			return matches >= 0 && plan.NormalizeName(names[matches]) == plan.NormalizeName(n)
		}) {
			notes = append(notes, s.IgnoredColumnNote(n)) // the file also has another spelling of this name
		}
	}
	return index, slices.DeleteFunc(notes, func(note string) bool { return note == "" }), nil
}

// matchesExactly reports whether a file has the source's columns, in the same order.
func (s *Source) matchesExactly(names []string) bool {
	return s.Sampled != nil && slices.EqualFunc(s.Columns, names, func(c Column, name string) bool { return c.Name == name && c.PartitionValue == nil })
}

// UnsampledNote returns the note for a file column that is ignored because it was not in the sample, or "" for any other
// column.
func (s *Source) UnsampledNote(name string) string {
	if s.Sampled[plan.NormalizeName(name)] {
		return ""
	}
	return s.IgnoredColumnNote(name)
}

// IgnoredColumnNote returns the note for a file column that matches no column of the source. It returns "" if the source has a
// contract, or if such a column is an error.
func (s *Source) IgnoredColumnNote(name string) string {
	if s.Sampled == nil || name == "" || s.Guesses.NoOtherColumns {
		return ""
	}
	return fmt.Sprintf("column %.100q is ignored because it was not found when the pipeline was compiled; to read it, declare it as optional in a contract", name)
}

// Quote returns names as a quoted, comma-separated list for use in a message.
func Quote(names []string) string {
	return strings.Join(slicesx.Map(names, strconv.Quote), ", ")
}
