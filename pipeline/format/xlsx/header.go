package xlsx

import (
	"slices"
	"strconv"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
)

const (
	// headerSearchRows is the number of rows that are searched for the header.
	headerSearchRows = 20
	// maxHeaderHeight is the maximum number of rows in an automatically detected header.
	maxHeaderHeight = 4
)

// header is one interpretation of the first rows of a sheet as column names.
type header struct {
	names       []string    // by column
	top, bottom int         // first and last header row; 0 if the sheet has no header
	doubt       format.Note // see csv.Columns.HeaderDoubt
}

// sheetStart holds the first rows of a sheet and its merged ranges.
type sheetStart struct {
	rows   []row
	merges []plan.Range
}

// headerAt returns the header that spans the rows from top to bottom.
func (h *sheetStart) headerAt(top, bottom int) header {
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
		cells = csv.FillMergedHeaderCells(cells)
	}
	return header{names: csv.JoinHeader(cells), top: top, bottom: bottom}
}

// singleRowHeader detects a one-row header in the same way as for a CSV file. If useBlankRows is set, blank rows
// help to distinguish the header from a title.
func (h *sheetStart) singleRowHeader(useBlankRows bool) header {
	var records [][]string
	var afterBlank []bool
	for i, r := range h.rows {
		records = append(records, r.texts())
		if useBlankRows {
			afterBlank = append(afterBlank, i > 0 && r.number > h.rows[i-1].number+1)
		}
	}
	index, isRecord, doubt := csv.DetectHeader(records, afterBlank)
	if isRecord {
		return header{}
	}
	return header{records[index], h.rows[index].number, h.rows[index].number, doubt}
}

// detectHeader is like singleRowHeader, but also detects a multi-row header from its merged cells.
func (h *sheetStart) detectHeader() header {
	single := h.singleRowHeader(true)
	top, bottom := h.extent(single)
	if top == bottom {
		return single
	}
	multiRow := h.headerAt(top, bottom)
	if single.bottom == bottom && !hasDuplicates(single.names) { // if the names in the bottom row are unique, do not prefix them with the labels above
		for i, name := range single.names {
			if name != "" {
				multiRow.names[i] = name
			}
		}
	}
	return multiRow
}

// extent returns the first and last row of the full header that contains the given single-row header.
func (h *sheetStart) extent(single header) (top, bottom int) {
	top, bottom = single.top, single.bottom
	for _, m := range h.merges {
		switch spansColumns := m.Right > m.Left; {
		case single.top == 0 || m.Top > single.top:
			return top, bottom
		case m.Bottom >= single.top && m.Bottom > m.Top && m.Bottom-m.Top < maxHeaderHeight:
			top, bottom = min(top, m.Top), max(bottom, m.Bottom)
		case spansColumns && m.Bottom == single.top-1 && hasDuplicates(single.names) && m.Right-m.Left+1 < len(single.names):
			top = min(top, m.Top)
		case spansColumns && m.Top == single.top && h.hasLabelsBelow(m):
			bottom = max(bottom, m.Bottom+1)
		}
	}
	return top, bottom
}

// hasLabelsBelow reports whether the cells directly below a merged range all contain labels, and the cells one row
// further down contain none.
func (h *sheetStart) hasLabelsBelow(m plan.Range) bool {
	index := slices.IndexFunc(h.rows, func(r row) bool { return r.number == m.Bottom+1 })
	if index < 0 || index+1 == len(h.rows) {
		return false
	}
	for column := m.Left - 1; column < m.Right; column++ {
		if h.rows[index].at(column).kind != kindLabel || h.rows[index+1].at(column).kind == kindLabel {
			return false
		}
	}
	return true
}

func hasDuplicates(names []string) bool {
	names = slicesx.Without(names, func(name string) bool { return name == "" })
	return len(slicesx.Distinct(names)) < len(names)
}

// bestHeaderFor returns the candidate header that matches the most source columns. If several rows could be the
// header, the choice therefore depends on the contract, or on the columns that the pipeline was compiled with.
func (h *sheetStart) bestHeaderFor(wanted []plan.Field) header {
	candidates := []header{h.detectHeader(), h.singleRowHeader(false)}
	for _, r := range h.rows {
		candidates = append(candidates, header{names: r.texts(), top: r.number, bottom: r.number})
	}
	width := 0
	for _, r := range h.rows {
		width = max(width, len(r.values))
	}
	best, bestMatches := 0, 0
	for i, c := range candidates {
		present, names := map[string]bool{}, nameSet{}
		for column := range width {
			if column < len(c.names) && c.names[column] != "" {
				present[plan.NormalizeName(names.unique(c.names[column]))] = true
			} else if i < 2 { // generated names such as c1 count only for the two detected headers, because any data row with empty cells would match them
				present[plan.NormalizeName(positionalName(column))] = true
			}
		}
		if n := len(slicesx.Filter(wanted, func(f plan.Field) bool { return present[plan.NormalizeName(f.Name)] })); n > bestMatches {
			best, bestMatches = i, n
		}
	}
	return candidates[best]
}

// nameSet holds the column names that are in use.
type nameSet map[string]bool

// unique reserves and returns name, adding a numeric suffix if the name is already in use.
func (taken nameSet) unique(name string) string {
	candidate := name
	for n := 2; taken[plan.FoldName(candidate)]; n++ {
		candidate = name + "_" + strconv.Itoa(n)
	}
	taken[plan.FoldName(candidate)] = true
	return candidate
}

// positionalName returns the generated name for a column that has no name in the header. column is zero-based.
func positionalName(column int) string { return "c" + strconv.Itoa(column+1) }
