package xlsx

import (
	"bufio"
	"bytes"
	"cmp"
	"encoding/xml"
	"errors"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/xmlrows"
)

// maxMerges limits the number of merged ranges in a sheet, because they are held in memory.
const maxMerges = 1 << 21

// ParseRange parses a cell range in spreadsheet notation: B3:F20, B3:F, B:F or 3:20. The end may be omitted, as in
// B3: and 3:.
func ParseRange(text string) (r plan.Range, ok bool) {
	from, to, ok := strings.Cut(strings.ToUpper(strings.ReplaceAll(text, "$", "")), ":")
	corner := func(name string) (column, row int) {
		letters := strings.TrimRight(name, "0123456789")
		column = columnOf(letters) + 1
		if letters != name {
			var err error
			row, err = strconv.Atoi(name[len(letters):])
			ok = ok && err == nil && row > 0
		}
		ok = ok && column <= maxColumns
		return column, row
	}
	r.Left, r.Top = corner(from)
	r.Right, r.Bottom = corner(to)
	return r, ok && from != "" && (r.Right == 0 || r.Right >= r.Left) && (r.Bottom == 0 || r.Bottom >= r.Top)
}

// FormatRange is the inverse of ParseRange.
func FormatRange(r plan.Range) string {
	corner := func(column, row int) string {
		if row == 0 {
			return strings.TrimSuffix(cellName(column-1, 0), "0")
		}
		return cellName(column-1, row)
	}
	return corner(r.Left, r.Top) + ":" + corner(r.Right, r.Bottom)
}

// parseClosedRange parses a range in which both corners are fully specified.
func parseClosedRange(text string) (plan.Range, bool) {
	r, ok := ParseRange(text)
	return r, ok && min(r.Left, r.Top, r.Right, r.Bottom) > 0
}

// mergedRanges returns the merged ranges of a sheet, from top to bottom. They are listed after the cells, so the
// sheet must be read twice. This pass only searches for their tags, which is much faster than parsing.
func (b *workbook) mergedRanges(sheet string) ([]plan.Range, error) {
	r, err := b.read(sheet)
	if err != nil {
		return nil, err
	}
	var areas []plan.Range
	for in := bufio.NewReaderSize(r, 64<<10); len(areas) <= maxMerges; {
		tag, err := in.ReadSlice('<')
		if errors.Is(err, io.EOF) {
			slices.SortFunc(areas, func(a, b plan.Range) int { return cmp.Compare(a.Top, b.Top) })
			return areas, nil
		} else if err != nil && !errors.Is(err, bufio.ErrBufferFull) {
			return nil, err
		}
		if name, rest, _ := bytes.Cut(tag, []byte(" ")); bytes.HasSuffix(name, []byte("mergeCell")) && !bytes.ContainsRune(name, '>') {
			_, rest, _ = bytes.Cut(rest, []byte("ref="))
			if quoted := bytes.FieldsFunc(rest, func(c rune) bool { return c == '"' || c == '\'' }); len(quoted) > 0 {
				if area, ok := parseClosedRange(string(quoted[0])); ok {
					areas = append(areas, area)
				}
			}
		}
	}
	return nil, errs.E(errs.Exhausted, op, "the sheet has more than %d merged ranges", maxMerges).WithHint("save the sheet as CSV")
}

// totalsRows returns the totals rows of the tables in a sheet.
func (b *workbook) totalsRows(sheet string) (areas []plan.Range, err error) {
	if b.find(relationsPart(sheet)) == nil {
		return nil, nil
	}
	relations, err := b.relationsOf(sheet)
	for _, r := range relations {
		if err != nil || r.kind != "table" {
			continue
		}
		err = b.eachElement(r.part, func(_ *xmlrows.Tokens, e xml.StartElement) error {
			if area, ok := parseClosedRange(attribute(e, "ref")); ok && e.Name.Local == "table" && attribute(e, "totalsRowCount") == "1" {
				area.Top = area.Bottom
				areas = append(areas, area)
			}
			return nil
		})
	}
	return areas, err
}

// mergeFiller copies the value of a merged range's first cell to its other cells.
type mergeFiller struct {
	mode      string       // plan.TableOptions.Merged
	readRange plan.Range   // the range that is being read
	pending   []plan.Range // merged ranges that start below the rows observed so far
	active    []activeMerge
}

type activeMerge struct {
	plan.Range
	value value
}

// observe records the values of the merged ranges that start in row r. It must be called for every row of the sheet,
// from top to bottom, because a merged range can start outside the range that is being read.
func (f *mergeFiller) observe(r *row) {
	for ; len(f.pending) > 0 && f.pending[0].Top <= r.number; f.pending = f.pending[1:] {
		m := f.pending[0]
		first := r.at(m.Left - 1)
		if m.Top < r.number || first.text == "" || m.Bottom < f.readRange.Top || m.Right < f.readRange.Left || f.readRange.Right > 0 && m.Left > f.readRange.Right {
			continue
		}
		if m.Left < f.readRange.Left { // the first cell inside the range that is being read takes the merged value
			if f.mode != plan.MergedFill {
				continue
			}
			m.Left = f.readRange.Left
			r.set(m.Left-1, first)
		}
		f.active = append(f.active, activeMerge{m, first})
	}
}

// dropHeader discards the merged ranges that start in the header rows.
func (f *mergeFiller) dropHeader(h header) {
	f.active = slices.DeleteFunc(f.active, func(m activeMerge) bool { return h.top <= m.Top && m.Top <= h.bottom })
}

// fill fills the merged cells of row r. If no mode is set, it fills only labels and dates, and only downwards,
// because a repeated amount would be counted twice in a sum.
//
// filled is a merged range that was filled, as an example for the caller's note. leftBlank holds the
// merged ranges that were left blank in this row because their values may be amounts.
func (f *mergeFiller) fill(r *row) (filled plan.Range, leftBlank []plan.Range) {
	f.active = slices.DeleteFunc(f.active, func(m activeMerge) bool { return m.Bottom < r.number })
	for _, m := range f.active {
		last := m.Left
		if f.mode == plan.MergedFill {
			last = min(m.Right, cmp.Or(f.readRange.Right, m.Right))
		}
		for column := m.Left - 1; column < last && m.Top <= r.number; column++ {
			switch {
			case r.at(column).text != "" || f.mode == plan.MergedBlank:
			case f.mode == "" && m.value.mayBeAmount():
				leftBlank = append(leftBlank, m.Range)
			default:
				r.set(column, m.value)
				filled = m.Range
			}
		}
	}
	return filled, leftBlank
}
