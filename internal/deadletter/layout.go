package deadletter

import (
	"encoding/csv"
	"slices"
	"strconv"
	"strings"
)

// Layout says where the records of a CSV file have the columns of their source. A rejected record lacks its file's header.
//
// It is numbers with spaces between them: the separator, the number of fields, and the field of each column, or -1. The
// fields are left out if the file has exactly the source's columns in their order.
type Layout string

// LayoutOf returns the layout of a file. index has the field of each column of the source, or -1.
func LayoutOf(separator byte, fields int, index []int) Layout {
	text := strconv.AppendInt(append(strconv.AppendInt(nil, int64(separator), 10), ' '), int64(fields), 10)
	short, plain := len(text), fields == len(index)
	for column, field := range index {
		text, plain = strconv.AppendInt(append(text, ' '), int64(field), 10), plain && column == field
	}
	if plain {
		text = text[:short]
	}
	return Layout(text)
}

// Split returns the values of a record by column of the source. A column that the file lacks is empty. ok is false if the
// layout is unknown or the record does not have the header's number of fields, because its values may then have shifted.
func (l Layout) Split(record string, columns int) (values []string, ok bool) {
	var numbers []int
	for word := range strings.FieldsSeq(string(l)) {
		n, err := strconv.Atoi(word)
		if err != nil {
			return nil, false
		}
		numbers = append(numbers, n)
	}
	if len(numbers) < 2 {
		return nil, false
	}
	in, width, index := csv.NewReader(strings.NewReader(record)), numbers[1], numbers[2:]
	in.Comma, in.LazyQuotes, in.TrimLeadingSpace = rune(numbers[0]), true, numbers[0] > ' '
	all, err := in.ReadAll()
	if err != nil || len(all) != 1 || width < 1 || len(all[0]) < width || strings.Join(all[0][width:], "") != "" {
		return nil, false
	}
	if len(index) == 0 {
		return all[0][:width], width == columns
	}
	if len(index) != columns || slices.Max(index) >= width {
		return nil, false
	}
	values = make([]string, columns)
	for column, field := range index {
		if field >= 0 {
			values[column] = all[0][field]
		}
	}
	return values, true
}
