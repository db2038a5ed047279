package main

import (
	"cmp"
	"crypto/md5"
	"encoding/hex"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/tools/duckdb"
)

// table holds rows as text. A null is nil.
type table = [][]*string

func printRows(rows table, cell func(column int, value string) string) [][]string {
	out := make([][]string, len(rows))
	for i, row := range rows {
		for k, value := range row {
			text := "NULL"
			if value != nil {
				text = cell(k, cmp.Or(*value, "(empty)"))
			}
			out[i] = append(out[i], text)
		}
	}
	return out
}

// matchesSQLite compares rows with the record's result by the rules of the original sqllogictest.
func (r *record) matchesSQLite(rows table) bool {
	printed := printRows(rows, func(column int, value string) string {
		value = cmp.Or(booleans[value], value)
		number, err := strconv.ParseFloat(value, 64)
		switch {
		case err != nil || column >= len(r.types):
		case r.types[column] == 'R':
			return strconv.FormatFloat(number, 'f', 3, 64)
		case r.types[column] == 'I' && (number == 0 || strings.ContainsAny(value, ".e")):
			return strconv.FormatInt(int64(number), 10)
		}
		return value
	})
	if r.sorting == "rowsort" {
		slices.SortFunc(printed, slices.Compare)
	}
	values := slices.Concat(printed...)
	if r.sorting == "valuesort" {
		slices.Sort(values)
	}
	hash := fmt.Sprintf("%d values hashing to %x", len(values), md5.Sum([]byte(strings.Join(values, "\n")+"\n")))
	return slices.Equal(values, r.expected) || slices.Equal([]string{hash}, r.expected)
}

// expectedRows returns the result in one of DuckDB's files, which has either a row or a value on each line.
func (r *record) expectedRows() table {
	var values []*string
	for _, l := range r.expected {
		for value := range strings.FieldsFuncSeq(l, func(c rune) bool { return c == '\t' }) {
			values = append(values, &value)
		}
	}
	return slices.Collect(slices.Chunk(values, max(len(r.types), 1)))
}

var (
	booleans   = map[string]string{"true": "1", "false": "0", "True": "1", "False": "0"}
	brackets   = regexp.MustCompile(`\([^()]*\)`)
	orderBy    = regexp.MustCompile(`(?i)\border\s+by\b`)
	nestedText = strings.NewReplacer(`"`, "", "'", "", " ", "", "\n", "", "\t", "", "NULL", "null", "e+", "e")
	interval   = regexp.MustCompile(`^(?:(-?\d+) days?)? ?(?:(-?\d\d+):(\d\d):([\d.]+))?$`)
)

// isOrdered reports whether the order of the record's rows counts.
func (r *record) isOrdered() bool {
	outermost := r.sql
	for brackets.MatchString(outermost) {
		outermost = brackets.ReplaceAllString(outermost, " ")
	}
	return r.sorting != "rowsort" && r.sorting != "valuesort" && orderBy.MatchString(outermost)
}

// canonical gives equal values the same text, whichever program has printed them.
func canonical(_ int, value string) string {
	if _, err := strconv.ParseInt(value, 10, 64); err == nil && value != "-0" {
		return value
	}
	if number, err := strconv.ParseFloat(value, 64); err == nil {
		return strconv.FormatFloat(cmp.Or(number), 'f', -1, 64)
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04:05", time.DateTime, time.DateTime + "-07", time.DateOnly} {
		if t, err := time.Parse(layout, value); err == nil {
			return t.UTC().Format(time.RFC3339Nano)
		}
	}
	if span, err := types.Interval.Parse(value); err == nil && value[0] == 'P' { // It comes from an Arrow file.
		value = types.Interval.Format(span)
	}
	if m := interval.FindStringSubmatch(value); m != nil {
		days, err1 := strconv.Atoi(cmp.Or(m[1], "0"))
		rest, err2 := time.ParseDuration(cmp.Or(m[2], "0") + "h0" + m[3] + "m0" + m[4] + "s")
		if err1 == nil && err2 == nil {
			return (time.Duration(days)*24*time.Hour + rest).String()
		}
	}
	if digits, ok := strings.CutPrefix(value, `\x`); ok {
		if data, err := hex.DecodeString(digits); err == nil {
			return cmp.Or(duckdb.BlobText(data), "(empty)")
		}
	}
	if value[0] == '[' || value[0] == '{' {
		return nestedText.Replace(value)
	}
	return cmp.Or(booleans[strings.TrimSpace(value)], value) // A JSON value does not keep its spaces.
}

func sameRows(got, want table, ordered bool) bool {
	a, b := printRows(got, canonical), printRows(want, canonical)
	if !ordered {
		slices.SortFunc(a, slices.Compare)
		slices.SortFunc(b, slices.Compare)
	}
	return slices.EqualFunc(a, b, func(x, y []string) bool { return slices.EqualFunc(x, y, sameValue) })
}

// sameValue allows for the six decimal places with which the files print fractions.
func sameValue(a, b string) bool {
	x, err1 := strconv.ParseFloat(a, 64)
	y, err2 := strconv.ParseFloat(b, 64)
	return a == b || err1 == nil && err2 == nil && strings.Contains(a+b, ".") && math.Abs(x-y) <= 1e-6*max(min(math.Abs(x), math.Abs(y)), 1)
}

func describeDifference(got, want table) string {
	text := "got " + describe(got) + ", want " + describe(want)
	if sameRows(got, want, false) {
		return "only the order differs: " + text
	}
	return text
}

func describe(rows table) string {
	const maxShown = 12
	return fmt.Sprintf("%d rows %.60v", len(rows), printRows(rows[:min(len(rows), maxShown)], canonical))
}
