package xlsx

import (
	"encoding/xml"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format/xmlrows"
)

// maxColumns is how many columns a sheet has, and maxRow how many bytes the values of a row may have.
const (
	maxColumns = 16384
	maxRow     = 16 << 20
)

// value is that of a cell. An empty cell has no text.
type value struct {
	text   string
	quoted bool // in JSON it is a string
}

// row has a value for each column up to its last filled one.
type row struct {
	number int // from 1
	values []value
}

// rows reads the rows of a sheet that are not empty.
type rows struct {
	book   *book
	sheet  string
	tokens *xmlrows.Tokens
	number int
}

// next returns io.EOF after the last row.
func (r *rows) next() (row, error) {
	var values []value
	column, size := 0, 0
	for {
		if len(values) == 0 {
			r.tokens.Mark()
		}
		token, err := r.tokens.Next()
		if err != nil {
			return row{}, err
		}
		if e, ok := token.(xml.EndElement); ok && e.Name.Local == "row" && len(values) > 0 {
			return row{r.number, values}, nil
		}
		switch e, _ := token.(xml.StartElement); e.Name.Local {
		case "row":
			r.number, column = r.number+1, 0
			if n, err := strconv.Atoi(attribute(e, "r")); err == nil {
				r.number = n
			}
		case "c":
			if name := attribute(e, "r"); name != "" {
				column = columnOf(name)
			}
			if column < len(values) || column >= maxColumns {
				return row{}, r.tokens.Errorf("a cell of row %d is out of its place", r.number)
			}
			v, err := r.cell(e, column)
			if err != nil {
				return row{}, err
			}
			if size += len(v.text); size > maxRow {
				return row{}, r.tokens.Errorf("row %d is longer than %d MiB", r.number, maxRow>>20)
			}
			if v.text != "" {
				values = append(append(values, make([]value, column-len(values))...), v)
			}
			column++
		}
	}
}

// columnOf returns the column of a cell such as AB12, from 0. It is -1 or maxColumns for a name that no cell has.
func columnOf(name string) int {
	n := 0
	for _, c := range strings.TrimRight(name, "0123456789") {
		if n = n*26 + int(c-'A'+1); c < 'A' || c > 'Z' || n > maxColumns {
			return maxColumns
		}
	}
	return n - 1
}

func (r *rows) errorAt(column int, why string) *errs.Error {
	letters := ""
	for n := column + 1; n > 0; n = (n - 1) / 26 {
		letters = string(rune('A'+(n-1)%26)) + letters
	}
	return errs.E(errs.Invalid, op, "sheet %q, cell %s%d: %s", r.sheet, letters, r.number, why).WithHint("open the workbook in a spreadsheet and save it again")
}

// cell reads the rest of a cell (ECMA-376, part 1, 18.3.1.4).
func (r *rows) cell(e xml.StartElement, column int) (value, error) {
	h, err := content(r.tokens)
	kind := attribute(e, "t")
	switch {
	case err != nil:
		return value{}, err
	case h.text == "" && h.formula && kind != "str":
		return value{}, r.errorAt(column, "the result of its formula is not stored")
	case h.text == "":
		return value{}, nil
	}
	switch kind {
	case "s":
		s, ok := r.book.shared(h.text)
		if !ok {
			return value{}, r.errorAt(column, "the workbook lacks its text")
		}
		return value{text: s, quoted: true}, nil
	case "b":
		return value{text: strconv.FormatBool(isTrue(h.text))}, nil
	case "", "n":
		var l look
		if style, err := strconv.Atoi(attribute(e, "s")); err == nil && style >= 0 && style < len(r.book.looks) {
			l = r.book.looks[style]
		}
		v, ok := l.value(strings.TrimSpace(h.text), r.book.from1904)
		if !ok {
			return v, r.errorAt(column, "its value is no number")
		}
		return v, nil
	}
	return value{text: h.text, quoted: true}, nil // a text, an error such as #N/A, or a date by ISO 8601
}
