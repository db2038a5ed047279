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
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/text"
)

// shownDigits is how many digits of a number Excel keeps.
const shownDigits = 15

// numberOf returns what a cell stores for a value, and its style. It returns false if only a text keeps the value: a number of
// more digits than Excel has, a time before March 1900 or finer than a millisecond, or a negative duration.
func numberOf(v value, f *plan.Field) (stored string, style int, ok bool) {
	days := func(ms int64) string { return strconv.FormatFloat(float64(ms)/(24*60*60*1000), 'f', -1, 64) }
	switch v.kind {
	case number:
		if scale, decimal := plan.Scale(f.Type); decimal {
			style = styleDecimals + min(scale, maxShownScale)
		} else if plan.IsInteger(f.Type) {
			style = styleDecimals // General shows 123456789012 as 1.23457E+11
		}
		if x, err := strconv.ParseFloat(v.text, 64); err == nil && plan.IsFloat(f.Type) {
			return strconv.FormatFloat(x, 'G', -1, 64), style, true
		}
		whole, fraction, _ := strings.Cut(strings.TrimPrefix(v.text, "-"), ".")
		return v.text, style, len(strings.TrimLeft(whole+strings.TrimRight(fraction, "0"), "0")) <= shownDigits
	case date:
		t, err := text.Time([]byte(v.text), "")
		if style = styleTime; len(v.text) == len(time.DateOnly) {
			style = styleDate
		}
		ms := t.UnixMilli() - time.Date(1899, 12, 30, 0, 0, 0, 0, time.UTC).UnixMilli()
		return days(ms), style, err == nil && t.Nanosecond()%1e6 == 0 && !t.Before(time.Date(1900, 3, 1, 0, 0, 0, 0, time.UTC)) && t.Year() <= 9999
	case clock, elapsed:
		d, err := text.Duration([]byte(v.text))
		if style = styleElapsed; v.kind == clock {
			style = styleClock
		}
		return days(d.Milliseconds()), style, err == nil && d >= 0 && d%time.Millisecond == 0
	}
	return "", styleText, false
}

// lineWriter takes the rows of a sink as JSON lines.
type lineWriter struct {
	*sheetWriter
	scanner *jsonl.Scanner
	values  []value
	partial []byte // the beginning of a line
}

func newLineWriter(out io.Writer, fields []plan.Field, how plan.Reading) io.WriteCloser {
	return &lineWriter{sheetWriter: newSheetWriter(out, fields, how.Sheet), scanner: jsonl.NewScanner(nil)}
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

// valueOf returns a value of JSON as the reader of a sheet would return its cell.
func valueOf(raw string, f *plan.Field) value {
	if f.Type == "json" || strings.HasPrefix(f.Type, "[]") {
		return value{text: raw, kind: label}
	}
	s, _ := jsonl.Find(raw, "")
	if !strings.HasPrefix(raw, `"`) {
		return value{text: s}
	}
	switch f.Type {
	case "time":
		layout := time.RFC3339Nano
		if f.HasOnlyDays() {
			layout = time.DateOnly
		}
		if t, err := text.Time([]byte(s), f.TextLayout()); err == nil {
			return value{text: t.UTC().Format(layout), kind: date}
		}
	case "duration":
		kind := elapsed
		if f.Storage().IsClock() {
			kind = clock
		}
		if d, err := text.Duration([]byte(s)); err == nil {
			return value{text: string(text.AppendDuration(nil, d, plan.Elapsed)), kind: kind}
		}
	}
	return value{text: s, kind: label}
}

// Record is a row of a workbook that a sink has written.
type Record struct{ values []value }

// Text returns the value of a column, false for an empty cell.
func (r *Record) Text(column int) (string, bool) {
	return r.values[column].text, r.values[column].text != ""
}

// SetText replaces a value.
func (r *Record) SetText(column int, s string) { r.values[column] = value{text: s, kind: label} }

// Rewrite copies a workbook that a sink of some fields has written. edit may change each record, and says whether it is kept and
// whether more are wanted.
func Rewrite(in *io.SectionReader, out io.Writer, fields []plan.Field, edit func(*Record) (keep, more bool, err error)) error {
	z, err := zip.NewReader(in, in.Size())
	if err != nil {
		return errs.E(errs.Corrupt, op, "%w", err)
	}
	b, err := openBook(z)
	if err != nil {
		return err
	}
	s, _, err := b.choose("")
	if err != nil {
		return err
	}
	r := rows{book: b, sheet: s.name, withEmpty: true}
	if r.tokens, err = b.open(s.part); err != nil {
		return err
	}
	w := newSheetWriter(out, fields, s.name)
	for more := true; more; {
		next, err := r.next()
		switch {
		case errors.Is(err, io.EOF):
			return w.Close()
		case err != nil:
			return err
		case len(next.values) > len(fields):
			return errs.E(errs.Corrupt, op, "row %d has more cells than the sink has columns", next.number)
		case next.number == 1:
			continue
		}
		record, keep := &Record{append(next.values, make([]value, len(fields)-len(next.values))...)}, false
		for i, v := range record.values { // a cell does not keep the zeros at the end of a decimal
			if scale, decimal := plan.Scale(fields[i].Type); decimal && v.kind == number {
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
