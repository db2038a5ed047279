package columns

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"unsafe"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Page holds the values of rows [From, To) of a column.
type Page struct {
	From, To int
	Values   *Values
	// Index holds the index in Values for each non-null row. It is nil if the values are in row order.
	Index []int32
	// FirstValue is the number of Values that belong to earlier rows. It is 0 if there is an Index.
	FirstValue int
	// Present has one byte per row, which is 1 if the row is not null. It is nil if no row is null.
	Present []byte
	// Dictionary is shared by all pages that have an Index into the same Values. It may be nil.
	Dictionary *Dictionary
	// Tree takes the place of Values and Present for nested values that need no checks or conversion.
	Tree *vector.Nested
}

// valuesBefore returns the position of the first value that is not in the page's first rows.
func (p *Page) valuesBefore(rows int) int {
	if p.Present == nil {
		return p.FirstValue + rows
	}
	return p.FirstValue + bytes.Count(p.Present[:rows], []byte{1})
}

// slots appends the index in Values for each of the page's rows in [from, to), or -1 for a null.
func (p *Page) slots(dst []int32, from, to int) []int32 {
	from, to = max(from, p.From)-p.From, min(to, p.To)-p.From
	if p.Present == nil {
		if p.Index != nil {
			return append(dst, p.Index[from:to]...)
		}
		for i := from; i < to; i++ {
			dst = append(dst, int32(p.FirstValue+i))
		}
		return dst
	}
	valueIndex := int32(p.valuesBefore(from))
	for _, present := range p.Present[from:to] {
		switch {
		case present != 1:
			dst = append(dst, -1)
			continue
		case p.Index != nil:
			dst = append(dst, p.Index[valueIndex])
		default:
			dst = append(dst, valueIndex)
		}
		valueIndex++
	}
	return dst
}

// Rows is a part of a file whose values are loaded in memory. It implements the behaviour that the parts of all
// formats share.
type Rows struct {
	Columns  []*Column
	FirstRow int64     // number of the first row in the file
	From     int       // the first row, counted in the same way as Page.From
	Pages    [][]*Page // by column; nil for a column that the file does not have
	// Fetch, if set, returns the pages of a column that is in the file and whose element of Pages is nil. It is called
	// when a step first needs the column.
	Fetch func(column int) ([]*Page, error)
	// Select is like Fetch for some ascending rows, which are counted from base. It passes them to use in order, as
	// pages that start at row 0. It may be nil.
	Select func(column, base int, rows []int32, use func(*Page) error) error

	slots            []int32 // scratch space for the current column
	rejects          map[int]sdk.Reject
	selected, loaded vector.Vector // scratch space for Select

	text    []byte
	cursors []valueCursor // by column
}

// Reset makes p a part with the given columns and no pages. It keeps the scratch space.
func (p *Rows) Reset(columns []*Column, firstRow int64, from int) {
	*p = Rows{
		Columns: columns, FirstRow: firstRow, From: from, Pages: vector.Zeros(p.Pages, len(columns)),
		slots: p.slots, selected: p.selected, loaded: p.loaded,
	}
}

// Fill behaves like format.ColumnPart.Fill.
func (p *Rows) Fill(b *vector.Batch, from, to int) ([]sdk.Reject, error) {
	clear(p.rejects)
	b.Reset(len(p.Columns), to-from)
	for i, c := range p.Columns {
		switch {
		case c.Unused:
		case p.Fetch != nil && c.inFile && p.Pages[i] == nil:
			p.deferColumn(b.Own(i), i, from, to)
		default:
			if err := p.fillColumn(b.Own(i), c, p.Pages[i], p.From+from, to-from); err != nil {
				return nil, err
			}
		}
	}
	return p.sortedRejects(), nil
}

func (p *Rows) sortedRejects() []sdk.Reject {
	if len(p.rejects) == 0 {
		return nil
	}
	return slices.SortedFunc(maps.Values(p.rejects), func(a, b sdk.Reject) int { return cmp.Compare(a.Origin.Offset, b.Origin.Offset) })
}

// fillColumn reads rows from base on, which is counted in the same way as Page.From.
func (p *Rows) fillColumn(out *vector.Vector, c *Column, pages []*Page, base, rows int) (err error) {
	defer func() {
		if x := recover(); x != nil { // a row refers to a value that its page does not contain
			err = CorruptFileError("read the file", fmt.Sprintf("column %q", c.Name), fmt.Errorf("%v", x))
		}
	}()
	w := filler{column: c, part: p, out: out, base: base}
	w.fill(pages, rows)
	return nil
}

// CorruptFileError returns the error for a file whose contents do not match its metadata.
func CorruptFileError(op, section string, err error) error {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e // the read failed; the file itself may be intact
	}
	return errs.E(errs.Corrupt, op, "%s: %w", section, err).WithHint("the file is corrupt or incomplete; create or copy it again")
}

// reject rejects a row, whose number is counted in the same way as Page.From. If the row has both an invalid value
// and a missing value, the invalid value is reported.
func (p *Rows) reject(row int, r sdk.Reject) {
	if old, ok := p.rejects[row]; ok && (old.Kind == sdk.KindDecode || r.Kind != sdk.KindDecode) {
		return
	}
	mapsx.Init(&p.rejects)
	r.Origin.Offset = p.FirstRow + int64(row-p.From)
	p.rejects[row] = r
}

// AppendJSON appends a row of the part as a JSON object. A number that JSON cannot represent is written as a string.
func (p *Rows) AppendJSON(dst []byte, row int) []byte {
	dst, p.cursors = append(dst, '{'), vector.Grown(p.cursors, len(p.Columns))
	for i, c := range p.Columns {
		if !c.inFile {
			continue
		}
		if dst[len(dst)-1] != '{' {
			dst = append(dst, ',')
		}
		dst = append(dst, c.key...)
		var ok bool
		p.text, ok = c.appendText(p.text[:0], p.Pages[i], p.From+row, &p.cursors[i])
		switch family := c.Kind.Form.Family; {
		case !ok:
			dst = append(dst, "null"...)
		case family == "bool", family == "list", family != "string" && text.IsNumber(p.text):
			dst = append(dst, p.text...)
		default:
			dst = rawjson.AppendString(dst, unsafe.String(unsafe.SliceData(p.text), len(p.text)))
		}
	}
	return append(dst, '}')
}

// Text returns the value of a row in its CSV form, or false if it is null.
func (c *Column) Text(pages []*Page, row int) (string, bool) {
	b, ok := c.appendText(nil, pages, row, &valueCursor{})
	return string(b), ok
}

// valueCursor caches the number of non-null values in the first rows of a page. Rows are usually requested in order,
// so each lookup can continue counting where the previous lookup stopped.
type valueCursor struct {
	page         *Page
	rows, values int
}

func (c *Column) appendText(dst []byte, pages []*Page, row int, cursor *valueCursor) ([]byte, bool) {
	pageIndex := slices.IndexFunc(pages, func(pg *Page) bool { return row >= pg.From && row < pg.To })
	if pageIndex < 0 {
		return dst, false
	}
	pg := pages[pageIndex]
	slot := row - pg.From
	if pg.Tree != nil {
		return pg.Tree.AppendJSON(dst, int32(slot)), !pg.Tree.IsNull(int32(slot))
	}
	if pg.Present != nil {
		if pg.Present[slot] != 1 {
			return dst, false
		}
		if cursor.page != pg || cursor.rows > slot {
			*cursor = valueCursor{page: pg}
		}
		cursor.rows, cursor.values = slot, cursor.values+bytes.Count(pg.Present[cursor.rows:slot], []byte{1})
		slot = cursor.values
	}
	if slot += pg.FirstValue; pg.Index != nil {
		slot = int(pg.Index[slot])
	}
	b, err := c.Kind.AppendText(dst, pg.Values, int32(slot))
	if err != nil { // NaN or infinity
		b = strconv.AppendFloat(dst, math.Float64frombits(pg.Values.N[slot]), 'g', -1, 64)
	}
	return b, true
}
