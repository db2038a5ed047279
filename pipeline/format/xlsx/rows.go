package xlsx

import (
	"encoding/xml"
	"strconv"
	"strings"
	"unicode"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format/xmlrows"
)

// maxColumns is the number of columns in a sheet, and maxRowBytes is the maximum total size of a row's values.
const (
	maxColumns  = 16384
	maxRowBytes = 16 << 20
)

// value is the value of a cell. text is empty for an empty cell.
type value struct {
	text string
	kind kind
	// number is the stored number of a kindCode value, without padding.
	number  string
	warning formulaWarning
}

// isBlank reports whether a cell holds nothing, not even the empty string that a sink can write.
func (v value) isBlank() bool { return v.text == "" && v.kind != kindLabel }

// mayBeAmount reports whether a user might sum the value, possibly after converting it from text.
func (v value) mayBeAmount() bool {
	if v.kind == kindLabel {
		return strings.ContainsAny(v.text, "0123456789") && !strings.ContainsFunc(v.text, unicode.IsLetter)
	}
	return v.kind == kindNumber || v.kind == kindClock || v.kind == kindElapsed
}

// kind is the type of a cell's value.
type kind uint8

const (
	kindNumber kind = iota // also booleans; written to JSON without quotes
	kindLabel
	kindCode // a number that its format pads with zeros
	kindDate
	kindClock
	kindElapsed
	kindError // such as #DIV/0!
)

// formulaWarning is a reason why the value of a formula may not be what the user expects.
type formulaWarning uint8

const (
	uncalculated formulaWarning = iota + 1
	sumsRowsAbove
)

// row holds a value for each column up to the last non-empty cell.
type row struct {
	number int // one-based
	values []value
}

// at returns the value in a zero-based column.
func (r *row) at(column int) value {
	if column < len(r.values) {
		return r.values[column]
	}
	return value{}
}

func (r *row) set(column int, v value) {
	r.values = append(r.values, make([]value, max(column+1-len(r.values), 0))...)
	r.values[column] = v
}

// clear empties the cells in the columns [from, to).
func (r *row) clear(from, to int) {
	clear(r.values[min(from, len(r.values)):min(to, len(r.values))])
	for len(r.values) > 0 && r.values[len(r.values)-1].text == "" {
		r.values = r.values[:len(r.values)-1]
	}
}

// texts returns the trimmed text of each cell, for use as header fields.
func (r *row) texts() []string {
	texts := make([]string, len(r.values))
	for i, v := range r.values {
		texts[i] = strings.TrimSpace(v.text)
	}
	return texts
}

// rowReader reads the non-empty rows of a sheet.
type rowReader struct {
	book   *workbook
	sheet  string
	tokens *xmlrows.Tokens
	number int
	// withEmpty makes next also return the empty rows that the sheet lists, and empty inline strings.
	withEmpty bool
}

// next returns the next row, or io.EOF after the last row.
func (r *rowReader) next() (row, error) {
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
		if e, ok := token.(xml.EndElement); ok && e.Name.Local == "row" && (len(values) > 0 || r.withEmpty) {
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
				return row{}, r.tokens.Errorf("row %d has a cell that is out of order or out of range", r.number)
			}
			v, err := r.cell(e, column)
			if err != nil {
				return row{}, err
			}
			if size += len(v.text); size > maxRowBytes {
				return row{}, r.tokens.Errorf("row %d is longer than %d MiB", r.number, maxRowBytes>>20)
			}
			if v.text != "" || r.withEmpty && !v.isBlank() {
				values = append(append(values, make([]value, column-len(values))...), v)
			}
			column++
		}
	}
}

// columnOf returns the zero-based column of a cell reference such as AB12. It returns -1 or maxColumns for an
// invalid reference.
func columnOf(name string) int {
	n := 0
	for _, c := range strings.TrimRight(name, "0123456789") {
		n = n*26 + int(c-'A'+1)
		if c < 'A' || c > 'Z' || n > maxColumns {
			return maxColumns
		}
	}
	return n - 1
}

// cellName returns a cell reference such as AB12. column is zero-based.
func cellName(column, row int) string {
	letters := ""
	for n := column + 1; n > 0; n = (n - 1) / 26 {
		letters = string(rune('A'+(n-1)%26)) + letters
	}
	return letters + strconv.Itoa(row)
}

func (r *rowReader) errorAt(column int, reason string) *errs.Error {
	return errs.E(errs.Invalid, op, "sheet %q, cell %s: %s", r.sheet, cellName(column, r.number), reason).WithHint("open the workbook in a spreadsheet application and save it again")
}

// cell reads the remainder of a cell element (ECMA-376, part 1, 18.3.1.4).
func (r *rowReader) cell(e xml.StartElement, column int) (value, error) {
	content, err := readContent(r.tokens)
	typ := attribute(e, "t")
	switch {
	case err != nil:
		return value{}, err
	case content.text == "" && content.hasFormula && typ != "str":
		return value{}, r.errorAt(column, "the formula has no stored result")
	case content.text == "" && typ == "inlineStr":
		return value{kind: kindLabel}, nil
	case content.text == "":
		return value{}, nil
	case content.inline:
		return value{text: content.text, kind: kindLabel}, nil
	}
	switch typ {
	case "s":
		s, ok := r.book.sharedString(content.text)
		if !ok {
			return value{}, r.errorAt(column, "shared string not found")
		}
		return value{text: s, kind: kindLabel}, nil
	case "b":
		return value{text: strconv.FormatBool(isTrue(content.text))}, nil
	case "", "n":
		var numFmt numberFormat
		if style, err := strconv.Atoi(attribute(e, "s")); err == nil && style >= 0 && style < len(r.book.formats) {
			numFmt = r.book.formats[style]
		}
		v, ok := numFmt.value(strings.TrimSpace(content.text), r.book.from1904)
		if !ok {
			return v, r.errorAt(column, "the value is not a number")
		}
		if content.hasFormula && r.book.recalculates && content.text == "0" {
			v.warning = uncalculated
		} else if r.sumsAbove(content.formula, column) {
			v.warning = sumsRowsAbove
		}
		return v, nil
	case "e":
		return value{text: content.text, kind: kindError}, nil
	case "d":
		return value{text: content.text, kind: kindDate}, nil
	}
	return value{text: content.text, kind: kindLabel}, nil
}

// sumsAbove reports whether a formula sums cells above it in the same column.
func (r *rowReader) sumsAbove(formula string, column int) bool {
	name, arguments, _ := strings.Cut(strings.TrimSuffix(formula, ")"), "(")
	if name == "SUBTOTAL" {
		_, arguments, _ = strings.Cut(arguments, ",")
	} else if name != "SUM" {
		return false
	}
	cells, ok := ParseRange(arguments)
	return ok && cells.Left == column+1 && cells.Right == column+1 && cells.Bottom > 0 && cells.Bottom < r.number
}
