package csv

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/format"
)

// DetectHeader detects the header among the first records of a table. It returns the header's index, and whether that
// record contains data instead of column names. records must not be empty. afterBlank[i] is true if a blank row
// precedes record i; afterBlank may be nil. For doubt, see Columns.HeaderDoubt.
func DetectHeader(records [][]string, afterBlank []bool) (index int, isRecord bool, doubt format.Note) {
	s := &sample{afterBlank: afterBlank}
	for _, r := range records {
		s.width = max(s.width, len(r))
	}
	for _, r := range records {
		s.records = append(s.records, slices.Concat(r, make([]string, s.width-len(r))))
	}
	index = s.findHeader()
	// If many header cells are empty, findHeader picks the first data record. The header is then the record above
	// it.
	if index > 0 && s.isRecord(index) && s.labelsValues(index-1) && countFilled(s.records[index-1]) > 1 {
		index--
	}
	// If the chosen header is the last row and has only one value, it is not a header. The rows above it are then
	// not a title either, so use the first row.
	if index == len(records)-1 && !s.isRecord(index) && len(slicesx.Without(records[index], func(v string) bool { return v == "" })) == 1 {
		index = 0
	}
	return index, s.isRecord(index), s.headerDoubt(index)
}

// headerDoubt returns a doubt if the header was chosen only because its width differs from that of the records
// above it, which may therefore be data. That is the case if there are no typed values below the header, and no
// blank line or comment marker above it.
func (s *sample) headerDoubt(index int) format.Note {
	if index == 0 || s.labelsValues(index) || slices.Contains(s.afterBlank[:min(index+1, len(s.afterBlank))], true) || strings.HasPrefix(s.records[index-1][0], "#") {
		return format.Note{}
	}
	cause := fmt.Sprintf("the row %s looks like the header, but the rows above it may be data, starting with %s", format.Quote(s.records[index]), format.Quote(s.records[0][:1]))
	return format.Doubt(format.GuessedHeader, "", cause, "set header_row= to the number of the header's row; if a text file has only one column, set delimiter=comma")
}

// followsPreamble reports whether record index is the header, although the earlier record firstCandidate has the
// same width. For example, a bank statement starts with lines such as "Account:,A-17", and a report starts with a
// title and a date. These preamble lines are recognised by their colons or by a blank line after them.
func (s *sample) followsPreamble(firstCandidate, index int) bool {
	if s.afterBlank == nil || index == len(s.records)-1 {
		return false
	}
	header, above := s.records[index][:s.width], s.records[firstCandidate:index]
	if countFilled(header) < s.width || slices.ContainsFunc(header, func(name string) bool {
		return kindOf(name) != isText || isCommonNullMarker(name) || strings.HasSuffix(name, ":")
	}) ||
		len(slicesx.Distinct(header)) < s.width {
		return false
	}
	labelled := !slices.ContainsFunc(above, func(r []string) bool { return !strings.HasSuffix(r[0], ":") })
	sparse := !slices.ContainsFunc(above, func(r []string) bool { return countFilled(r) >= s.width })
	if !s.afterBlank[index] {
		return labelled && (len(above) > 1 || !strings.HasSuffix(above[0][s.width-1], ":")) && s.labelsValues(index)
	}
	return labelled && !strings.HasSuffix(above[0][s.width-1], ":") || sparse && s.width > 1 || !s.labelsValues(firstCandidate) && s.labelsValues(index) && !s.mayHaveEarlierHeader(firstCandidate, index)
}

// mayHaveEarlierHeader reports whether a record between firstCandidate and index has the same kinds of values as the
// records below index. If so, firstCandidate may be the header of all of them.
func (s *sample) mayHaveEarlierHeader(firstCandidate, index int) bool {
	return slices.ContainsFunc(s.records[firstCandidate+1:index], func(r []string) bool {
		for i := range s.width {
			if i >= len(r) || r[i] == "" || s.kindBelow(index, i) != kindOf(r[i]) {
				return false
			}
		}
		return true
	})
}

// readHeader reads a header whose position and height were specified on the source instead of being detected. The
// header starts at offset p.
func (t *Table) readHeader(head format.Head, p int, sep byte) (c candidate, err error) {
	var rows [][]string
	for range t.ReadOptions.HeaderHeight() {
		if c, err = t.readCandidate(head, p, sep); err != nil {
			return c, err
		}
		rows, p = append(rows, c.names), c.end
	}
	c.names = JoinHeader(FillMergedHeaderCells(rows))
	c.matches = t.countSourceColumns(c.names)
	return c, nil
}

// FillMergedHeaderCells copies each label in the upper rows of a multi-row header into the empty cells to its right, as long
// as the bottom row has names there. This is how merged cells appear in a format that does not support merging.
func FillMergedHeaderCells(rows [][]string) [][]string {
	last := rows[len(rows)-1]
	for level := range len(rows) - 1 {
		row := append(rows[level], make([]string, max(len(last)-len(rows[level]), 0))...)
		for i := 1; i < len(last); i++ {
			sameGroup := level == 0 || rows[level-1][i] == rows[level-1][i-1]
			if row[i] == "" && last[i] != "" && last[i-1] != "" && sameGroup {
				row[i] = row[i-1]
			}
		}
		rows[level] = row
	}
	return rows
}

// JoinHeader joins the header cells of each column into one name, separated by spaces.
func JoinHeader(rows [][]string) (names []string) {
	for _, row := range rows {
		names = append(names, make([]string, max(len(row)-len(names), 0))...)
		for i, part := range row {
			names[i] = strings.TrimSpace(names[i] + " " + part)
		}
	}
	return names
}
