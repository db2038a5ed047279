package csv

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/pipeline/format"
)

// totalLabels are the labels that start a row of totals.
var totalLabels = []string{
	"total", "totals", "grand total", "subtotal", "sum", "summe", "gesamt", "gesamtsumme", "gesamtergebnis",
	"totale", "totaal", "total general", "total général", "итого", "合計", "合计",
}

// maxFooterLines is the number of lines at the end of a text that are searched for the last record.
const maxFooterLines = 20

// IsRemark reports whether a row has at most one value, as a footnote below a table does.
func IsRemark(fields []string) bool {
	first := slices.IndexFunc(fields, isFilled)
	return first < 0 || !slices.ContainsFunc(fields[first+1:], isFilled)
}

func isFilled(field string) bool { return field != "" }

// TotalsDoubt returns the doubt about the last row of a table if it has a label such as Total before its numbers.
// Otherwise it returns the zero Note. The fields must be trimmed.
func TotalsDoubt(fields []string) format.Note {
	at := slices.IndexFunc(fields, isFilled)
	if at < 0 || !slices.Contains(totalLabels, strings.ToLower(strings.Trim(fields[at], " :*"))) || !strings.ContainsAny(strings.Join(fields[at+1:], ""), "0123456789") {
		return format.Note{}
	}
	return format.Doubt(format.Totals, "", fmt.Sprintf("the last row starts with %q, so it may be the sum of the others", fields[at]),
		"set skip_footer=1 on @source to skip the last row, or skip_footer=0 to read it as a record")
}

// findTotals implements format.Text.FindTotals.
func (t *Table) findTotals(data []byte) (doubt format.Note, decided bool) {
	data = bytes.TrimRight(data, t.padding())
	s := NewScanner(t)
	for range maxFooterLines {
		if len(data) == 0 {
			return doubt, false
		}
		start := bytes.LastIndexByte(data, '\n') + 1
		_, broken := recordEnd(data, start, t.sep, true)
		s.err = nil
		s.split(data[start:], broken)
		data = bytes.TrimRight(data[:start], t.padding())
		fields := make([]string, len(s.fields))
		for i, f := range s.fields {
			fields[i] = string(bytes.TrimSpace(f))
		}
		if IsRemark(fields) {
			continue
		}
		if t.contractRejectsLabel(slices.IndexFunc(fields, isFilled)) {
			break
		}
		return TotalsDoubt(fields), true
	}
	return doubt, true
}

// contractRejectsLabel reports whether a row with text in a field cannot become a record.
func (t *Table) contractRejectsLabel(field int) bool {
	column := slices.Index(t.index, field)
	return t.Sampled == nil && column >= 0 && !t.Columns[column].Text
}

// padding returns the bytes of which an empty row of a spreadsheet consists.
func (t *Table) padding() string { return string([]byte{t.sep, '\r', '\n', endOfText}) }
