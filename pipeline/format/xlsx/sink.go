package xlsx

import (
	"archive/zip"
	"bytes"
	"errors"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format/jsonl"
)

// excelDigits is the number of significant digits that Excel keeps.
const excelDigits = 15

// numberOf returns the number that a cell stores for a value, and the cell's style. It returns false if the value
// must be written as text to be preserved. That applies to a number with more digits than Excel keeps, a timestamp
// before March 1900 or finer than a millisecond, and a negative duration.
func numberOf(v value, f *plan.Field) (stored string, style int, ok bool) {
	days := func(ms int64) string { return strconv.FormatFloat(float64(ms)/(24*60*60*1000), 'f', -1, 64) }
	switch v.kind {
	case kindNumber:
		if scale, decimal := plan.Scale(f.Type); decimal {
			style = styleDecimals + min(scale, maxShownScale)
		} else if plan.IsInteger(f.Type) {
			style = styleDecimals // use a format with no decimal places, because the General format would show 123456789012 as 1.23457E+11
		}
		if x, err := strconv.ParseFloat(v.text, 64); err == nil && plan.IsFloat(f.Type) {
			return strconv.FormatFloat(x, 'G', -1, 64), style, true
		}
		whole, fraction, _ := strings.Cut(strings.TrimPrefix(v.text, "-"), ".")
		return v.text, style, len(strings.TrimLeft(whole+strings.TrimRight(fraction, "0"), "0")) <= excelDigits
	case kindDate:
		t, err := text.Time([]byte(v.text), "")
		style = styleTime
		if len(v.text) == len(time.DateOnly) {
			style = styleDate
		}
		ms := t.UnixMilli() - time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC).UnixMilli()
		return days(ms), style, err == nil && t.Nanosecond()%1e6 == 0 && !t.Before(time.Date(1900, 3, 1, 0, 0, 0, 0, time.UTC)) && t.Year() <= 9999
	case kindClock, kindElapsed:
		d, err := text.Duration([]byte(v.text))
		style = styleElapsed
		if v.kind == kindClock {
			style = styleClock
		}
		return days(d.Milliseconds()), style, err == nil && d >= 0 && d%time.Millisecond == 0
	}
	return "", styleText, false
}

// lineWriter receives the rows of a sink as JSON lines and writes them to a sheet.
type lineWriter struct {
	*sheetWriter
	scanner *jsonl.Scanner
	values  []value
	partial []byte // an incomplete last line
}

func newLineWriter(out io.Writer, fields []plan.Field, opts plan.ReadOptions) io.WriteCloser {
	return &lineWriter{sheetWriter: newSheetWriter(out, fields, opts.Sheet), scanner: jsonl.NewScanner(nil)}
}

// Write implements io.Writer.
func (w *lineWriter) Write(p []byte) (int, error) {
	w.partial = append(w.partial, p...)
	end := bytes.LastIndexByte(w.partial, '\n') + 1
	w.scanner.Reset(w.partial[:end], 0, nil)
	for w.err == nil && w.scanner.NextLine() {
		for w.values = w.values[:0]; w.scanner.NextKey() && len(w.values) < len(w.fields); {
			w.values = append(w.values, valueOf(string(w.scanner.Raw()), &w.fields[len(w.values)]))
		}
		if _, err := w.scanner.EndLine(); err != nil {
			w.err = errs.E(errs.Internal, opWrite, "%w", err)
		}
		w.row(w.values)
	}
	w.partial = append(w.partial[:0], w.partial[end:]...)
	return len(p), w.err
}

// valueOf converts a JSON value to the value that rowReader would return for its cell.
func valueOf(raw string, f *plan.Field) value {
	if raw == "" { // null
		return value{}
	}
	if f.Type == "json" || strings.HasPrefix(f.Type, "[]") {
		return value{text: raw, kind: kindLabel}
	}
	s, _ := rawjson.Find(raw, "")
	if !strings.HasPrefix(raw, `"`) {
		return value{text: s}
	}
	switch f.Type {
	case "time":
		layout := time.RFC3339Nano
		if f.IsDateOnly() {
			layout = time.DateOnly
		}
		if t, err := text.Time([]byte(s), f.TextLayout()); err == nil {
			return value{text: t.UTC().Format(layout), kind: kindDate}
		}
	case "duration":
		kind := kindElapsed
		if f.Storage().IsClock() {
			kind = kindClock
		}
		if d, err := text.Duration([]byte(s)); err == nil {
			return value{text: string(text.AppendDuration(nil, d, plan.Elapsed)), kind: kind}
		}
	}
	return value{text: s, kind: kindLabel}
}

// Record is a row of a workbook that was written by a sink.
type Record struct{ values []value }

// Text returns the value in a column, and false if the cell is empty.
func (r *Record) Text(column int) (string, bool) {
	return r.values[column].text, r.values[column].text != ""
}

// SetText replaces a value.
func (r *Record) SetText(column int, s string) { r.values[column] = value{text: s, kind: kindLabel} }

// Rewrite copies a workbook that was written by a sink with the given fields. It calls edit for each record. The
// edit function may modify the record, and reports whether to keep the record and whether to continue.
func Rewrite(in *io.SectionReader, out io.Writer, fields []plan.Field, edit func(*Record) (keep, more bool, err error)) error {
	z, err := zip.NewReader(in, in.Size())
	if err != nil {
		return errs.E(errs.Corrupt, op, "%w", err)
	}
	b, err := openWorkbook(z)
	if err != nil {
		return err
	}
	s, _, err := b.selectSheet("")
	if err != nil {
		return err
	}
	r := rowReader{book: b, sheet: s.name, withEmpty: true}
	if r.tokens, err = b.open(s.part); err != nil {
		return err
	}
	w := newSheetWriter(out, fields, s.name)
	for more := true; more; {
		current, err := r.next()
		switch {
		case errors.Is(err, io.EOF):
			return w.Close()
		case err != nil:
			return err
		case len(current.values) > len(fields):
			return errs.E(errs.Corrupt, op, "row %d has more cells than the sink has columns", current.number)
		case current.number == 1:
			continue
		}
		record, keep := &Record{append(current.values, make([]value, len(fields)-len(current.values))...)}, false
		for i, v := range record.values { // restore the trailing zeros of decimals, which cells do not store
			if scale, decimal := plan.Scale(fields[i].Type); decimal && v.kind == kindNumber {
				if units, err := text.WideDecimal([]byte(v.text), scale); err == nil {
					record.values[i].text = string(text.AppendWide(nil, units, scale))
				}
			}
		}
		if keep, more, err = edit(record); err != nil {
			return err
		} else if keep {
			w.row(record.values)
		}
	}
	return w.Close()
}
