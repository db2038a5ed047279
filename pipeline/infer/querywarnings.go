package infer

import (
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/format"
)

// AddQueryWarnings warns about the columns that other SQL engines would read differently.
func (t *Table) AddQueryWarnings() {
	for _, f := range t.Fields {
		s := t.notations[f.Name]
		if s == nil || t.declared[f.Name] {
			continue
		}
		if f.Type == "string" && t.ReadOptions.Types[f.Name] == "" && s.dates == s.values && s.unevenDate != "" {
			t.warnOnce(format.ReadAsText, f.Name, "column %q is text, so dates without leading zeros, such as %q, compare in the wrong order; "+
				"convert it with strptime and a format such as '%%Y-%%m-%%d %%H:%%M:%%S'", f.Name, s.unevenDate)
		}
		for _, word := range []string{"NaN", "nan"} {
			if isNumber(&f) && t.markers[f.Name][word] && !slices.Contains(t.ReadOptions.Null, word) {
				t.warn(`%[1]s in column %[2]q is read as null; to keep it, write read(…, types => ARRAY['%[2]s=string']) and cast the column to DOUBLE, `+
					`or confirm the null with "null" => '%[1]s'`, word, f.Name)
			}
		}
	}
}

// addDate records a value if it starts with a numeric date that has a four-digit year first or last.
func (s *notation) addDate(b []byte) {
	separators := [...]string{"-/.", "-/.", " T", ":", ":", ""}
	var widths [len(separators)]int // the digit counts of the date's parts, the hour, the minute and the second
	part := 0
	for _, c := range b {
		if c-'0' <= 9 {
			widths[part]++
			continue
		}
		if strings.IndexByte(separators[part], c) < 0 {
			break
		}
		part++
	}
	isShort := func(width int) bool { return width == 1 || width == 2 }
	if max(widths[0], widths[2]) != 4 || !isShort(min(widths[0], widths[2])) || !isShort(widths[1]) {
		return
	}
	if s.dates++; s.unevenDate == "" && slices.Contains(widths[:], 1) {
		s.unevenDate = string(b)
	}
}
