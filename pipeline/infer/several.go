package infer

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

// Of several files, all but the first are looked at only shortly, and no more than so many.
const (
	otherSize = 64 << 10
	maxFiles  = 100
)

// Files looks at the files of one source. The columns are those of the first one that has rows, and
// their types are widened for the numbers, codes and missing values of the others. Words in a column
// of numbers do not make it text: a run rejects their rows.
func Files(files []string, formatName string, how plan.Reading, rows int) (*Table, error) {
	t, err := file(files[0], formatName, how, rows, SampleSize)
	for i, name := range files[1:min(len(files), maxFiles)] {
		if err != nil && !errors.Is(err, format.ErrEmpty) {
			return nil, err
		}
		size := otherSize
		if err != nil || t.Sampled == 0 {
			size = SampleSize
		}
		other, bad := file(name, formatName, how, rows, size)
		switch {
		case bad != nil || other.Guessed: // a run says what is wrong with it
			if t != nil && !errors.Is(bad, format.ErrEmpty) {
				t.Whole = false
			}
		case err != nil || t.Sampled == 0:
			t, err = other, nil
			t.from = i + 1
		case other.Sampled > 0:
			if how.Decimal == "" && how.Thousands == "" && t.signs != nil {
				t.joinNumbers(other, filepath.Base(name))
			}
			t.join(other, filepath.Base(name))
			t.Sampled, t.Whole = t.Sampled+other.Sampled, t.Whole && other.Whole
		}
	}
	if t != nil && len(files) > maxFiles {
		t.Whole = false
	}
	return t, err
}

// joinNumbers finds the way to write numbers that t and another file share. A source has one, so a
// column becomes text if 1.5 would mean something else in one of the files.
func (t *Table) joinNumbers(o *Table, name string) {
	var mine, others signs // each file has one meaning for a sign
	for _, s := range t.signs {
		mine, _ = mine.with(s)
	}
	for _, s := range o.signs {
		others, _ = others.with(s)
	}
	_, same := mine.with(others)
	if same && mine.decimal == "" && others.decimal != "" {
		t.Reading.Decimal = o.Reading.Decimal
	}
	if same && mine.thousands == "" && others != (signs{}) {
		t.Reading.Thousands = o.Reading.Thousands
	}
	for i := range t.Fields {
		f, g := &t.Fields[i], o.like(t.Fields[i].Name)
		switch {
		case g == nil || o.signs[g.Name] == signs{}:
		case same:
			t.signs[f.Name], _ = t.signs[f.Name].with(o.signs[g.Name])
		case isNumber(f) || t.blank[f.Name]:
			t.Notes = append(t.Notes, fmt.Sprintf("column %q is text: %s writes its numbers in another way than the files before it, as 1,5 differs from 1.5; read each kind of file by a @source of its own", f.Name, name))
			f.Type = "string"
			delete(t.signs, f.Name)
			delete(t.blank, f.Name)
		}
	}
}

// like returns the column of that name, else one that a source takes for it, nil if there is none.
func (t *Table) like(name string) *plan.Field {
	for _, spelling := range []func(string) string{strings.Clone, plan.FoldName, plan.NameWords} {
		if at := slices.IndexFunc(t.Fields, func(f plan.Field) bool { return spelling(f.Name) == spelling(name) }); at >= 0 {
			return &t.Fields[at]
		}
	}
	return nil
}

// union returns the words of both, in order, nil for none.
func union(a, b []string) []string {
	all := slices.Concat(a, b)
	slices.Sort(all)
	return slices.Compact(all)
}

// join widens the types of t to those of another file.
func (t *Table) join(o *Table, name string) {
	t.Reading.Null = union(t.Reading.Null, o.Reading.Null)
	t.Reading.NullWords = union(t.Reading.NullWords, o.Reading.NullWords)
	for _, g := range o.Fields {
		note := fmt.Sprintf("column %q of ", g.Name)
		if t.like(g.Name) == nil && !slices.ContainsFunc(t.Notes, func(n string) bool { return strings.HasPrefix(n, note) }) {
			t.Notes = append(t.Notes, note+name+" is left out, because the first file does not have it; a contract can name it as optional")
		}
	}
	for i := range t.Fields {
		f, g := &t.Fields[i], o.like(t.Fields[i].Name)
		if g == nil {
			continue
		}
		f.Nullable = f.Nullable || g.Nullable
		if mine := t.markers[f.Name]; mine != nil {
			maps.Copy(mine, o.markers[g.Name])
		}
		switch was := typeName(f); {
		case o.blank[g.Name]:
		case t.blank[f.Name]:
			f.Type, f.Layout = g.Type, g.Layout
			delete(t.blank, f.Name)
		case was == typeName(g):
		case isNumber(f) && isNumber(g) && f.Type != "uint64" && g.Type != "uint64": // which an int64 may not hold
			if isWhole(f) && isWhole(g) {
				f.Type = "int64"
			} else {
				f.Type = "float64"
			}
		case isNested(f) && isNested(g):
			f.Type = "json"
		case f.Type == "string" || g.Type == "string" && !o.codes[g.Name]: // a run rejects what does not fit
		default:
			if g.Type != "string" {
				t.Notes = append(t.Notes, fmt.Sprintf("column %q is text: it is %s in one file and %s in %s", f.Name, was, typeName(g), name))
			}
			f.Type, f.Layout = "string", ""
		}
	}
}

func typeName(f *plan.Field) string { return strings.TrimSpace(f.Type + " " + f.Layout) }
func isNumber(f *plan.Field) bool   { return isWhole(f) || strings.HasPrefix(f.Type, "float") }
func isWhole(f *plan.Field) bool    { return strings.HasPrefix(strings.TrimPrefix(f.Type, "u"), "int") }
func isNested(f *plan.Field) bool   { return f.Type == "json" || strings.HasPrefix(f.Type, "[]") }
