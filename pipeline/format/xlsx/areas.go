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

// maxMerges bounds the merged areas of a sheet, which are held in memory.
const maxMerges = 1 << 21

// ParseRange reads cells as a spreadsheet names them: B3:F20, B3:F, B:F, 3:20, or with an open end, B3: and 3:.
func ParseRange(text string) (r plan.Range, ok bool) {
	from, to, ok := strings.Cut(strings.ToUpper(strings.ReplaceAll(text, "$", "")), ":")
	corner := func(name string) (column, row int) {
		letters := strings.TrimRight(name, "0123456789")
		if column = columnOf(letters) + 1; letters != name {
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

// parseArea reads a range that has both of its corners.
func parseArea(text string) (plan.Range, bool) {
	r, ok := ParseRange(text)
	return r, ok && min(r.Left, r.Top, r.Right, r.Bottom) > 0
}

// merges returns the merged areas of a sheet from top to bottom. They are listed after its cells, so the sheet is read twice.
// This pass only looks for their tags, which takes a small part of the time that parsing does.
func (b *book) merges(sheet string) ([]plan.Range, error) {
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
				if area, ok := parseArea(string(quoted[0])); ok {
					areas = append(areas, area)
				}
			}
		}
	}
	return nil, errs.E(errs.Exhausted, op, "the sheet has more than %d merged areas", maxMerges).WithHint("save the sheet as CSV")
}

// totals returns the totals rows of the tables in a sheet.
func (b *book) totals(sheet string) (areas []plan.Range, err error) {
	if b.find(relationsPart(sheet)) == nil {
		return nil, nil
	}
	relations, err := b.relationsOf(sheet)
	for _, r := range relations {
		if err != nil || r.kind != "table" {
			continue
		}
		err = b.each(r.part, func(_ *xmlrows.Tokens, e xml.StartElement) error {
			if area, ok := parseArea(attribute(e, "ref")); ok && e.Name.Local == "table" && attribute(e, "totalsRowCount") == "1" {
				area.Top = area.Bottom
				areas = append(areas, area)
			}
			return nil
		})
	}
	return areas, err
}

// filler gives merged cells the value of their first cell.
type filler struct {
	mode   string       // plan.TableOptions.Merged
	within plan.Range   // the cells that are read
	unseen []plan.Range // begin below the rows that were noted
	open   []openMerge
}

type openMerge struct {
	plan.Range
	value value
}

// note takes the values of the areas that begin in a row. It gets the rows of the whole sheet from top to bottom, because an area
// can begin outside of the cells that are read.
func (f *filler) note(r *row) {
	for ; len(f.unseen) > 0 && f.unseen[0].Top <= r.number; f.unseen = f.unseen[1:] {
		m := f.unseen[0]
		first := r.at(m.Left - 1)
		if m.Top < r.number || first.text == "" || m.Bottom < f.within.Top || m.Right < f.within.Left || f.within.Right > 0 && m.Left > f.within.Right {
			continue
		}
		if m.Left < f.within.Left { // the first cell that is read stands for the area
			if f.mode != plan.MergedFill {
				continue
			}
			m.Left = f.within.Left
			r.set(m.Left-1, first)
		}
		f.open = append(f.open, openMerge{m, first})
	}
}

// dropHeader forgets the areas that begin in the rows of the header.
func (f *filler) dropHeader(h header) {
	f.open = slices.DeleteFunc(f.open, func(m openMerge) bool { return h.top <= m.Top && m.Top <= h.bottom })
}

// fill returns an area that it has filled, and one that it has left blank although it continues a value from above. Without
// a mode it fills labels and dates downwards only: a repeated amount would count twice in a sum.
func (f *filler) fill(r *row) (filled, left plan.Range) {
	f.open = slices.DeleteFunc(f.open, func(m openMerge) bool { return m.Bottom < r.number })
	for _, m := range f.open {
		last := m.Left
		if f.mode == plan.MergedFill {
			last = min(m.Right, cmp.Or(f.within.Right, m.Right))
		}
		for column := m.Left - 1; column < last && m.Top <= r.number; column++ {
			switch {
			case r.at(column).text != "" || f.mode == plan.MergedBlank:
			case f.mode == "" && m.value.mayBeAmount():
				left = m.Range
			default:
				r.set(column, m.value)
				filled = m.Range
			}
		}
	}
	return filled, left
}
