package forward

import (
	"cmp"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job/notation"
)

// sorting interleaves the sorted rows of two listings of squeue. The keys need not be among the user's columns, so both
// systems print them in front of each row.
type sorting struct {
	keys        []string // format letters, each with an optional sign
	compareText func(a, b string) int
}

// takeOverSorting adds the sort keys to the format in r. It returns nil if the rows are not interleaved.
func (v *Invocation) takeOverSorting(r *route) *sorting {
	order := v.line.Text("sort")
	if order == "" && v.line.Has("start") {
		order = "S"
	}
	if order == "" || v.line.Has("json") || v.namesOtherClusters() {
		return nil
	}
	if v.Name != "squeue" || slices.ContainsFunc([]string{"Format", "long", "steps"}, v.line.Has) { // Slurm rejects --format with --long.
		v.noticeOnTerminal("the rows of Slurm and those of Runink are sorted separately")
		return nil
	}
	s := &sorting{keys: notation.SplitList(order), compareText: v.Queries.Compare}
	option := "--format="
	for _, key := range s.keys {
		option += "%" + strings.TrimLeft(key, "+-") + mark
	}
	option += cmp.Or(v.line.Text("format"), v.Queries.QueueFormat(v.line.Options))
	r.runink, r.slurm = append(slices.Clip(r.runink), option), append(slices.Clip(r.slurm), option)
	return s
}

// interleave puts the rows of both tables into a in order, and removes the keys from them and from the titles.
func (s *sorting) interleave(a, b *table) {
	var merged []string
	for len(a.rows)+len(b.rows) > 0 {
		next := a
		if len(a.rows) == 0 || len(b.rows) > 0 && s.compare(a.rows[0], b.rows[0]) > 0 {
			next = b
		}
		merged = append(merged, next.rows[0])
		next.rows = next.rows[1:]
	}
	a.rows = merged
	for _, lines := range [][]string{a.header, b.header, a.rows} {
		for i, line := range lines {
			cells := s.cells(line)
			lines[i] = cells[len(cells)-1]
		}
	}
}

// cells returns the keys of a row, followed by the rest of the row.
func (s *sorting) cells(row string) []string { return strings.SplitN(row, mark, len(s.keys)+1) }

func (s *sorting) compare(a, b string) int {
	x, y := s.cells(a), s.cells(b)
	for i, key := range s.keys[:min(len(x), len(y))-1] {
		order := s.compareCells(strings.TrimLeft(key, "+-"), x[i], y[i])
		if strings.HasPrefix(key, "-") {
			order = -order
		}
		if order != 0 {
			return order
		}
	}
	return 0
}

// compareCells compares two values of the field with the given format letter.
func (s *sorting) compareCells(letter, a, b string) int {
	var parse func(string) (int64, error)
	switch letter {
	case "M", "l", "L":
		parse = cmdline.ParseSeconds
	case "m":
		parse = cmdline.ParseMemory
	default:
		return s.compareText(a, b)
	}
	x, firstErr := parse(a)
	y, secondErr := parse(b)
	if firstErr != nil || secondErr != nil || x == 0 || y == 0 { // such as UNLIMITED, which the text puts last
		return s.compareText(a, b)
	}
	return cmp.Compare(x, y)
}
