package xlsx

import (
	"encoding/xml"
	"strconv"
	"strings"
	"unicode"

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
	text string
	kind kind
	// number is the stored number of a code.
	number string
	doubt  doubt
}

// mayBeAmount reports whether somebody may add the value up, also after a conversion of its text.
func (v value) mayBeAmount() bool {
	if v.kind == label {
		return strings.ContainsAny(v.text, "0123456789") && !strings.ContainsFunc(v.text, unicode.IsLetter)
	}
	return v.kind == number || v.kind == clock || v.kind == elapsed
}

// kind says what a cell holds.
type kind uint8

const (
	number kind = iota // or a truth value: JSON has it without quotes
	label
	code // a number that its format pads with zeros
	date
	clock
	elapsed
	failure // such as #DIV/0!
)

// doubt is why the value of a formula may not be what the user wants.
type doubt uint8

const (
	uncalculated doubt = iota + 1
	sumsRowsAbove
)

// row has a value for each column up to its last filled one.
type row struct {
	number int // from 1
	values []value
}

// at returns the value of a column, from 0.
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

// clear empties the cells of the columns from..to (exclusive).
func (r *row) clear(from, to int) {
	clear(r.values[min(from, len(r.values)):min(to, len(r.values))])
	for len(r.values) > 0 && r.values[len(r.values)-1].text == "" {
		r.values = r.values[:len(r.values)-1]
	}
}

// texts returns the cells as the fields of a header.
func (r *row) texts() []string {
	texts := make([]string, len(r.values))
	for i, v := range r.values {
		texts[i] = strings.TrimSpace(v.text)
	}
	return texts
}

// rows reads the rows of a sheet that are not empty.
type rows struct {
	book   *book
	sheet  string
	tokens *xmlrows.Tokens
	number int
	// withEmpty has next return those too, if the sheet lists them.
	withEmpty bool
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

// cellName returns a name such as AB12. Columns count from 0.
func cellName(column, row int) string {
	letters := ""
	for n := column + 1; n > 0; n = (n - 1) / 26 {
		letters = string(rune('A'+(n-1)%26)) + letters
	}
	return letters + strconv.Itoa(row)
}

func (r *rows) errorAt(column int, why string) *errs.Error {
	return errs.E(errs.Invalid, op, "sheet %q, cell %s: %s", r.sheet, cellName(column, r.number), why).WithHint("open the workbook in a spreadsheet and save it again")
}

// cell reads the rest of a cell (ECMA-376, part 1, 18.3.1.4).
func (r *rows) cell(e xml.StartElement, column int) (value, error) {
	h, err := content(r.tokens)
	typ := attribute(e, "t")
	switch {
	case err != nil:
		return value{}, err
	case h.text == "" && h.hasFormula && typ != "str":
		return value{}, r.errorAt(column, "the result of its formula is not stored")
	case h.text == "":
		return value{}, nil
	case h.inline:
		return value{text: h.text, kind: label}, nil
	}
	switch typ {
	case "s":
		s, ok := r.book.shared(h.text)
		if !ok {
			return value{}, r.errorAt(column, "the workbook lacks its text")
		}
		return value{text: s, kind: label}, nil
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
		if h.hasFormula && r.book.recalculates && h.text == "0" {
			v.doubt = uncalculated
		} else if r.sumsAbove(h.formula, column) {
			v.doubt = sumsRowsAbove
		}
		return v, nil
	case "e":
		return value{text: h.text, kind: failure}, nil
	case "d":
		return value{text: h.text, kind: date}, nil
	}
	return value{text: h.text, kind: label}, nil
}

// sumsAbove reports whether a formula adds up cells above it in its own column.
func (r *rows) sumsAbove(formula string, column int) bool {
	name, arguments, _ := strings.Cut(strings.TrimSuffix(formula, ")"), "(")
	if name == "SUBTOTAL" {
		_, arguments, _ = strings.Cut(arguments, ",")
	} else if name != "SUM" {
		return false
	}
	cells, ok := ParseRange(arguments)
	return ok && cells.Left == column+1 && cells.Right == column+1 && cells.Bottom > 0 && cells.Bottom < r.number
}
