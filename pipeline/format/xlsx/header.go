package xlsx

import (
	"slices"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/csv"
)

const (
	// headRows is among how many rows the header is looked for.
	headRows = 20
	// maxHeaderHeight is the most rows of a header that is detected.
	maxHeaderHeight = 4
)

// header is a way to read the first rows of a sheet.
type header struct {
	names       []string // by column
	top, bottom int      // its rows; 0 where the sheet has no header
	doubt       string   // see csv.Columns.Doubt
}

// head is the beginning of a sheet.
type head struct {
	rows   []row
	merges []plan.Range
}

// placed returns the header in the rows top..bottom.
func (h *head) placed(top, bottom int) header {
	cells := make([][]string, bottom-top+1)
	for _, r := range h.rows {
		if top <= r.number && r.number <= bottom {
			cells[r.number-top] = r.texts()
		}
	}
	merged := false
	for _, m := range h.merges {
		if m.Top < top || m.Top >= bottom || m.Left > len(cells[m.Top-top]) {
			continue
		}
		row := &cells[m.Top-top]
		*row = append(*row, make([]string, max(m.Right-len(*row), 0))...)
		for i := m.Left; i < m.Right; i++ {
			(*row)[i], merged = (*row)[m.Left-1], true
		}
	}
	if !merged {
		cells = csv.SpreadHeader(cells)
	}
	return header{names: csv.JoinHeader(cells), top: top, bottom: bottom}
}

// simple returns the header of one row that is found as that of a CSV file is. Blank rows help to tell it from a title, if asked.
func (h *head) simple(byBlankRows bool) header {
	var records [][]string
	var afterBlank []bool
	for i, r := range h.rows {
		if records = append(records, r.texts()); byBlankRows {
			afterBlank = append(afterBlank, i > 0 && r.number > h.rows[i-1].number+1)
		}
	}
	at, isRecord, doubt := csv.Header(records, afterBlank)
	if isRecord {
		return header{}
	}
	return header{records[at], h.rows[at].number, h.rows[at].number, doubt}
}

// detected also finds a header of several rows, by its merged cells.
func (h *head) detected() header {
	one := h.simple(true)
	top, bottom := h.extent(one)
	if top == bottom {
		return one
	}
	all := h.placed(top, bottom)
	if one.bottom == bottom && !hasDuplicates(one.names) { // the labels above names that differ are not needed
		for i, name := range one.names {
			if name != "" {
				all.names[i] = name
			}
		}
	}
	return all
}

// extent returns the rows of the header to which a row of names belongs.
func (h *head) extent(one header) (top, bottom int) {
	top, bottom = one.top, one.bottom
	for _, m := range h.merges {
		switch across := m.Right > m.Left; {
		case one.top == 0 || m.Top > one.top:
			return top, bottom
		case m.Bottom >= one.top && m.Bottom > m.Top && m.Bottom-m.Top < maxHeaderHeight:
			top, bottom = min(top, m.Top), max(bottom, m.Bottom)
		case across && m.Bottom == one.top-1 && hasDuplicates(one.names) && m.Right-m.Left+1 < len(one.names):
			top = min(top, m.Top)
		case across && m.Top == one.top && h.hasLabelsBelow(m):
			bottom = max(bottom, m.Bottom+1)
		}
	}
	return top, bottom
}

// hasLabelsBelow reports whether the cells below a merged area all have labels, and the cells below those have none.
func (h *head) hasLabelsBelow(m plan.Range) bool {
	at := slices.IndexFunc(h.rows, func(r row) bool { return r.number == m.Bottom+1 })
	if at < 0 || at+1 == len(h.rows) {
		return false
	}
	for column := m.Left - 1; column < m.Right; column++ {
		if h.rows[at].at(column).kind != label || h.rows[at+1].at(column).kind == label {
			return false
		}
	}
	return true
}

func hasDuplicates(names []string) bool {
	names = slices.DeleteFunc(slices.Clone(names), func(name string) bool { return name == "" })
	return len(slices.Compact(slices.Sorted(slices.Values(names)))) < len(names)
}

// forColumns returns the header that names most of a source's columns. So the columns that a pipeline was compiled with, or a
// contract, decide where the rows of a sheet leave a doubt.
func (h *head) forColumns(wanted []plan.Field) header {
	candidates := []header{h.detected(), h.simple(false)}
	for _, r := range h.rows {
		candidates = append(candidates, header{names: r.texts(), top: r.number, bottom: r.number})
	}
	width := 0
	for _, r := range h.rows {
		width = max(width, len(r.values))
	}
	best, most := 0, 0
	for i, c := range candidates {
		have, names := map[string]bool{}, namer{}
		for column := range width {
			if column < len(c.names) && c.names[column] != "" {
				have[plan.NameWords(names.unique(c.names[column]))] = true
			} else if i < 2 { // any row of values lacks names that inference has made up
				have[plan.NameWords(byPlace(column))] = true
			}
		}
		if n := len(slices.DeleteFunc(slices.Clone(wanted), func(f plan.Field) bool { return !have[plan.NameWords(f.Name)] })); n > most {
			best, most = i, n
		}
	}
	return candidates[best]
}

// namer has the names that columns have taken.
type namer map[string]bool

// unique returns a name that no other column has.
func (taken namer) unique(name string) string {
	free := name
	for n := 2; taken[plan.FoldName(free)]; n++ {
		free = name + "_" + strconv.Itoa(n)
	}
	taken[plan.FoldName(free)] = true
	return free
}

// byPlace is the name of a column, from 0, that has none in the header.
func byPlace(column int) string { return "c" + strconv.Itoa(column+1) }
