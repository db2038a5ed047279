package xlsx

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/plaintext"
)

// maxFootnotes is the maximum number of rows below a table that are treated as footnotes.
const maxFootnotes = 20

// table reads the records of a sheet: the rows below the header and within the range, excluding totals and the
// footer.
type table struct {
	rowReader
	text    *plaintext.Text
	options *plan.TableOptions
	merges  mergeFiller
	totals  []plan.Range
	header  [][]string // the texts of the header's rows

	lookahead        []row // rows that were read ahead and not yet returned
	ended            bool
	lastRow          int    // the number of the last row that was returned
	hasValues        []bool // whether each column has contained a value other than a label
	reported         map[string]bool
	onRepeatedHeader func(row)
	onBlankMerge     func(plan.Range) // for a merged range whose value is not copied, because it may be an amount
}

// readAhead reads until n rows are buffered, and reports whether the sheet has that many.
func (t *table) readAhead(n int) (bool, error) {
	for len(t.lookahead) < n && !t.ended {
		r, err := t.rowReader.next()
		area := t.options.Range
		if t.ended = errors.Is(err, io.EOF) || err == nil && area.Bottom > 0 && r.number > area.Bottom; t.ended {
			break
		} else if err != nil {
			return false, err
		}
		t.merges.observe(&r)
		r.clear(0, max(area.Left-1, 0))
		if area.Right > 0 {
			r.clear(area.Right, maxColumns)
		}
		if len(r.values) > 0 && t.options.HasRow(r.number) {
			t.lookahead = append(t.lookahead, r)
		}
	}
	return len(t.lookahead) >= n, nil
}

// readHeader returns the column names and advances to the first record.
func (t *table) readHeader(opts *plan.ReadOptions) ([]string, error) {
	merges := t.merges.pending
	if _, err := t.readAhead(max(headerSearchRows, opts.HeaderHeight()+1)); err != nil {
		return nil, err
	}
	if len(t.lookahead) == 0 {
		return nil, errs.E(errs.Invalid, op, "%w: sheet %q has no values%s", format.ErrEmpty, t.sheet, t.text.NameOtherSheets()).WithHint("check sheet=, header_row= and range= on @source")
	}
	h := &sheetStart{rows: t.lookahead, merges: merges}
	var chosen header
	switch top := cmp.Or(opts.HeaderRows[0], opts.Range.Top); {
	case opts.NoHeader:
		return nil, nil
	case opts.HeaderHeight() > 0:
		if chosen = h.headerAt(top, top+opts.HeaderHeight()-1); strings.Join(chosen.names, "") == "" {
			return nil, errs.E(errs.Invalid, op, "the header in row %d of sheet %q is empty", top, t.sheet).WithHint("check header_row= and range= on @source, or add header=false")
		}
	default:
		chosen = t.findHeader(h, opts)
	}
	for _, r := range t.lookahead {
		if chosen.top <= r.number && r.number <= chosen.bottom {
			t.header = append(t.header, r.texts())
		}
	}
	t.lookahead = slices.DeleteFunc(t.lookahead, func(r row) bool { return r.number <= chosen.bottom })
	t.merges.dropHeader(chosen)
	t.lastRow = chosen.bottom
	return chosen.names, nil
}

func (t *table) findHeader(h *sheetStart, opts *plan.ReadOptions) header {
	simple := h.singleRowHeader(false)
	chosen := simple
	if t.text.SourceColumns != nil {
		chosen = h.bestHeaderFor(t.text.SourceColumns)
	} else if !opts.SimpleHeader {
		chosen = h.detectHeader()
		t.text.LateNotes.AddDoubt(chosen.doubt)
	}
	if chosen.bottom != simple.bottom || !slices.Equal(chosen.names, simple.names) {
		t.text.RevisedHeader = true
	}
	switch {
	case chosen.top == 0:
		t.text.Note("the first row contains data, so the columns are named c1, c2 and so on")
	case chosen.top < chosen.bottom:
		t.text.Note("the header is in rows %d to %d", chosen.top, chosen.bottom)
	case chosen.top > h.rows[0].number:
		t.text.Note("the header is in row %d", chosen.top)
	}
	return chosen
}

// note adds a note, but only for the first occurrence of each topic.
func (t *table) note(topic, format string, args ...any) {
	if !t.reported[topic] {
		t.reported[topic] = true
		t.text.LateNotes.Add(fmt.Sprintf(format, args...))
	}
}

// warn is like note, but adds a warning.
func (t *table) warn(topic, format string, args ...any) {
	if !t.reported[topic] {
		t.reported[topic] = true
		t.text.LateNotes.Warn(fmt.Sprintf(format, args...))
	}
}

// next returns the next record, or io.EOF after the last record.
func (t *table) next() (row, error) {
	for {
		atEnd, err := t.atFooter()
		if err != nil {
			return row{}, err
		} else if atEnd {
			return row{}, io.EOF
		}
		r := t.lookahead[0]
		t.lookahead, t.lastRow = t.lookahead[1:], r.number
		if t.clearTotals(&r); len(r.values) == 0 {
			continue
		}
		if t.repeatsHeader(r) {
			t.warn("header", "row %d repeats the header, and is skipped like any later repetition; set range= on @source to read only one table", r.number)
			t.onRepeatedHeader(r)
			continue
		}
		t.fillMerged(&r)
		t.hasValues = append(t.hasValues, make([]bool, max(len(r.values)-len(t.hasValues), 0))...)
		for i, v := range r.values {
			t.hasValues[i] = t.hasValues[i] || v.text != "" && v.kind != kindLabel
		}
		return r, nil
	}
}

// repeatsHeader reports whether r equals a row of the header. A single label, or numbers such as years, could be a record.
func (t *table) repeatsHeader(r row) bool {
	matches := func(v value, name string) bool { return strings.TrimSpace(v.text) == name }
	if !slices.ContainsFunc(t.header, func(names []string) bool { return slices.EqualFunc(r.values, names, matches) }) {
		return false
	}
	filled := slicesx.Without(r.values, value.isBlank)
	return len(filled) > 1 && slices.ContainsFunc(filled, func(v value) bool { return v.kind == kindLabel })
}

// atFooter reports whether no records remain, because the remaining rows are a footer or footnotes.
func (t *table) atFooter() (bool, error) {
	if n := t.options.SkipFooter; n != nil {
		more, err := t.readAhead(*n + 1)
		if last := len(t.lookahead) - 1; !more && last > 0 && t.lookahead[last].number-t.lookahead[0].number > last {
			t.text.LateNotes.Add(plaintext.BlankInFooter(t.lookahead[0].number))
		}
		return !more, err
	}
	for n := 1; n <= maxFootnotes; n++ {
		more, err := t.readAhead(n)
		switch {
		case err != nil:
			return false, err
		case !more && n > 1:
			t.note("footnotes", "skipped the text from row %d onwards as a footnote; set skip_footer=0 on @source to keep it", t.lookahead[0].number)
			return true, nil
		case !more:
			return true, nil
		case !t.mayBeFootnote(t.lookahead[n-1], n == 1):
			return false, nil
		}
	}
	return false, nil
}

// mayBeFootnote reports whether a row contains a single label and nothing else. The first footnote must also follow
// a blank row. In addition, it must be in a column of numbers or dates, or look like a remark (contain ": " or start
// with "*").
func (t *table) mayBeFootnote(r row, isFirst bool) bool {
	column := len(r.values) - 1
	if len(t.hasValues) < 2 || r.values[column].kind != kindLabel || slices.ContainsFunc(r.values[:column], func(v value) bool { return v.text != "" }) {
		return false
	}
	text := r.values[column].text
	return !isFirst || r.number > t.lastRow+1 && (column < len(t.hasValues) && t.hasValues[column] || strings.Contains(text, ": ") || strings.HasPrefix(text, "*"))
}

func (t *table) clearTotals(r *row) {
	for _, area := range t.totals {
		if area.Top == r.number && t.options.SkipFooter == nil {
			r.clear(area.Left-1, area.Right)
			t.note("totals", "skipped the table totals in %s; set skip_footer=0 on @source to keep them", FormatRange(area))
		}
	}
}

func (t *table) fillMerged(r *row) {
	filled, leftBlank := t.merges.fill(r)
	if filled.Top > 0 && t.merges.mode == "" {
		t.note("filled", "labels in merged cells such as %s are repeated in each of their rows; set merged=blank on @source to leave the other rows empty", FormatRange(filled))
	}
	for _, area := range leftBlank {
		t.onBlankMerge(area)
	}
}
