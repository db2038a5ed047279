package infer

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/sdk"
)

func (t *Table) sampleCSV(head format.Head, cols *columns, rows int) error {
	detected, err := csv.DetectColumns(head, t.ReadOptions)
	if err != nil {
		return err
	}
	if err := format.CheckWidth(len(detected.Names)); err != nil {
		return err
	}
	t.noteHeader(head, detected)
	names := csv.UniqueNames(detected.Names)
	t.header = names
	isRead := map[string]bool{}
	for i, name := range names {
		isRead[name] = detected.Names[i] != "" || slices.Contains(detected.Unnamed, i)
	}
	for before := *t; ; *t, *cols = before, (columns{styles: cols.styles}) {
		read := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !isRead[name] })
		filled, err := t.sampleFields(head, read, len(names), cols, rows)
		if err != nil {
			return err
		}
		if !slices.ContainsFunc(filled, func(name string) bool { return !isRead[name] && slices.Contains(names, name) }) {
			break
		}
		for _, name := range filled {
			isRead[name] = true
		}
	}
	for i, name := range names {
		if isRead[name] && name != detected.Names[i] {
			t.note(fmt.Sprintf("column %d has no name of its own, so it is named %q", i+1, name))
		}
	}
	return nil
}

// noteHeader records what the header shows about the file.
func (t *Table) noteHeader(head format.Head, detected csv.Columns) {
	names := detected.Names
	if detected.HeaderDoubt.Text != "" {
		t.Notes = append(t.Notes, detected.HeaderDoubt)
	}
	simple := t.ReadOptions
	simple.SimpleHeader = true
	if simpleColumns, err := csv.DetectColumns(head, simple); err == nil {
		t.revisedHeader = !slices.Equal(names, simpleColumns.Names)
	}
	t.ReadOptions.NoHeader = t.ReadOptions.NoHeader || detected.NoHeader
	if detected.NoHeader {
		t.note("the first line is data, not a header, so the columns are named c1, c2 and so on")
	}
	if sep, ok := csv.UnusualSeparator(head); ok && len(names) == 1 && t.ReadOptions.Delimiter == "" {
		word := string(sep)
		if sep == ' ' {
			word = "space"
		}
		t.warn("column %q may be several columns; if %q separates them, set delimiter=%q on @source", names[0], sep, word)
	} else if len(names) == 1 && t.ReadOptions.Delimiter == "" && strings.Contains(strings.ReplaceAll(names[0], "\u00a0", " "), "  ") {
		t.warn("column %q may be several fixed-width columns; set format=fixed or widths= on @source", names[0])
	}
}

// sampleFields samples the named fields of a header that has width fields. It returns the names of other fields that have
// values, and must then be called again with those too. Spreadsheets save many empty fields, which would slow it down.
func (t *Table) sampleFields(head format.Head, names []string, width int, cols *columns, rows int) (filled []string, _ error) {
	src := &format.Source{ReadOptions: t.ReadOptions}
	src.Guesses.NoOtherColumns = !t.ReadOptions.NoHeader
	for _, name := range names {
		src.Columns = append(src.Columns, format.Column{Name: name, Text: true, Null: width == 1})
		cols.indexOf(name)
	}
	file, err := csv.Open(src, head)
	if err != nil {
		return nil, err
	}
	t.note(file.Text().Notes...)
	cols.semicolons = file.Separator() == ';'
	data, err := t.wholeRecords(head, file.Text())
	if err != nil {
		return nil, err
	}
	s := csv.NewScanner(file)
	s.Reset(data, 0, &sdk.Slab{})
	row := make([]cell, len(names))
	for s.Next() {
		for i := range row {
			row[i].text, row[i].ok = s.Field(i)
		}
		err := s.Err()
		if err == nil {
			t.addRow(row, cols, rows)
			t.hasNullRows = s.SkippedNullRow()
		} else if unread, ok := errors.AsType[*sdk.RowError](err); !ok || !errors.Is(err, format.ErrNewColumn) {
			t.reject(err)
		} else if !slices.Contains(filled, unread.Field) {
			filled = append(filled, unread.Field)
		}
	}
	t.hasNullRows = (t.hasNullRows || t.ReadOptions.SkipFooter != nil && s.SkippedNullRow()) && t.ReadOptions.SourceFormat == ""
	if find := file.Text().FindTotals; find != nil && head.Complete {
		if doubt, _ := find(data); doubt.Text != "" {
			t.Notes = append(t.Notes, doubt)
		}
	}
	return filled, nil
}

// wholeRecords returns the records of a sample, without the one in which it ends.
func (t *Table) wholeRecords(head format.Head, text *format.Text) ([]byte, error) {
	data := head.Data[text.Start:]
	if head.Complete {
		return data, nil
	}
	nearEnd := max(len(data)-(64<<10), 0)
	if end := text.Next(data, nearEnd, false); end >= 0 {
		return data[:end], nil
	}
	if text.Next(data, 0, false) < 0 && !t.isLargestSample {
		return nil, format.ErrShort
	}
	// A quote is still open. As in a run, it counts as a mistake in its line.
	data = data[:bytes.LastIndexByte(data, '\n')+1]
	return data[:text.Next(data, min(nearEnd, len(data)), true)], nil
}

// cell is a field of a CSV record. Its text is valid until the next record.
type cell struct {
	text []byte
	ok   bool
}

// addRow records a CSV record. rows limits the length of t.Rows.
func (t *Table) addRow(row []cell, cols *columns, rows int) {
	t.Sampled++
	for i, v := range row {
		if v.ok {
			cols.list[i].addText(v.text)
		} else {
			cols.list[i].missing++
		}
	}
	if len(t.Rows) >= rows {
		return
	}
	values := make([]*string, len(row))
	for i, v := range row {
		if v.ok {
			values[i] = new(string(v.text))
		}
	}
	t.Rows = append(t.Rows, values)
}

// SkipPadding makes a source skip the empty rows at the end of a CSV file, which spreadsheets save. They are records if
// every column has missing values in other rows too. It must be called before any column is made nullable for rows that
// were not sampled.
func (t *Table) SkipPadding() {
	isFilled := func(f plan.Field) bool { return !f.Nullable && !t.partitions[f.Name] }
	t.ReadOptions.SkipsPadding = t.Format == csv.Def.Name && len(t.declared) == 0 && t.ReadOptions.SkipFooter == nil && slices.ContainsFunc(t.Fields, isFilled)
}
