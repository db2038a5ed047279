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
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/text"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Page has the values of the rows [From, To) of a column.
type Page struct {
	From, To int
	Values   *Values
	// Index says which value each row that is not null has; nil: its own.
	Index []int32
	// There has one byte a row, 1 where the row is not null; nil: every row has a value.
	There []byte
}

// slots says for each of the page's rows [from, to) which value it has, -1 for
// none.
func (p *Page) slots(dst []int32, from, to int) []int32 {
	from, to = max(from, p.From)-p.From, min(to, p.To)-p.From
	if p.There == nil {
		if p.Index != nil {
			return append(dst, p.Index[from:to]...)
		}
		for i := from; i < to; i++ {
			dst = append(dst, int32(i))
		}
		return dst
	}
	at := int32(bytes.Count(p.There[:from], []byte{1}))
	for _, there := range p.There[from:to] {
		switch {
		case there != 1:
			dst = append(dst, -1)
			continue
		case p.Index != nil:
			dst = append(dst, p.Index[at])
		default:
			dst = append(dst, at)
		}
		at++
	}
	return dst
}

// Rows are a part of a file whose values are in memory. It has what the formats' parts have in common.
type Rows struct {
	Columns []*Column
	Number  int64     // of the first row in the file
	From    int       // the first row, as pages count
	Pages   [][]*Page // by column; those that the file does not have are nil

	slots []int32 // of the column at hand
	bad   map[int]sdk.Reject

	text    []byte
	counted []counted // by column
}

// Fill is that of format.ColumnPart.
func (p *Rows) Fill(b *vector.Batch, from, to int) (rejects []sdk.Reject, err error) {
	var at *Column
	defer func() {
		if x := recover(); x != nil { // a value that its page does not have
			err = Damaged("read the file", fmt.Sprintf("column %q", at.Name), fmt.Errorf("%v", x))
		}
	}()
	clear(p.bad)
	b.Reset(len(p.Columns), to-from)
	for i, c := range p.Columns {
		if at = c; !c.Unused {
			w := filler{c: c, p: p, out: b.Own(i), base: p.From + from}
			w.fill(p.Pages[i], to-from)
		}
	}
	if len(p.bad) == 0 {
		return nil, nil
	}
	return slices.SortedFunc(maps.Values(p.bad), func(a, b sdk.Reject) int { return cmp.Compare(a.Origin.Offset, b.Origin.Offset) }), nil
}

// Damaged is the error of a file that does not hold what it says.
func Damaged(op, what string, err error) error {
	if e, ok := errors.AsType[*errs.Error](err); ok {
		return e // reading failed, not the file
	}
	return errs.E(errs.Corrupt, op, "%s: %w", what, err).WithHint("the file is damaged or was not written to its end: make or copy it again")
}

// reject refuses a row, as pages count. That a value is wrong weighs more than that one is
// missing.
func (p *Rows) reject(row int, r sdk.Reject) {
	if old, ok := p.bad[row]; ok && (old.Kind == sdk.KindDecode || r.Kind != sdk.KindDecode) {
		return
	}
	if p.bad == nil {
		p.bad = map[int]sdk.Reject{}
	}
	r.Origin.Offset = p.Number + int64(row-p.From)
	p.bad[row] = r
}

// AppendJSON appends a row of the part as an object. A value that JSON has no number for is text.
func (p *Rows) AppendJSON(dst []byte, row int) []byte {
	dst, p.counted = append(dst, '{'), vector.Grown(p.counted, len(p.Columns))
	for i, c := range p.Columns {
		if !c.there {
			continue
		}
		if dst[len(dst)-1] != '{' {
			dst = append(dst, ',')
		}
		dst = append(dst, c.key...)
		var ok bool
		p.text, ok = c.appendText(p.text[:0], p.Pages[i], p.From+row, &p.counted[i])
		switch family := c.Kind.Form.Family; {
		case !ok:
			dst = append(dst, "null"...)
		case family == "bool", family == "list", family != "string" && text.IsNumber(p.text):
			dst = append(dst, p.text...)
		default:
			dst = jsonl.AppendString(dst, unsafe.String(unsafe.SliceData(p.text), len(p.text)))
		}
	}
	return append(dst, '}')
}

// Text returns the value of a row as CSV has it, false for null.
func (c *Column) Text(pages []*Page, row int) (string, bool) {
	b, ok := c.appendText(nil, pages, row, &counted{})
	return string(b), ok
}

// counted is how many of a page's first rows have a value. Rows are mostly asked for in their order.
type counted struct {
	page         *Page
	rows, values int
}

func (c *Column) appendText(dst []byte, pages []*Page, row int, before *counted) ([]byte, bool) {
	at := slices.IndexFunc(pages, func(pg *Page) bool { return row >= pg.From && row < pg.To })
	if at < 0 {
		return dst, false
	}
	pg := pages[at]
	slot := row - pg.From
	if pg.There != nil {
		if pg.There[slot] != 1 {
			return dst, false
		}
		if before.page != pg || before.rows > slot {
			*before = counted{page: pg}
		}
		before.rows, before.values = slot, before.values+bytes.Count(pg.There[before.rows:slot], []byte{1})
		slot = before.values
	}
	if pg.Index != nil {
		slot = int(pg.Index[slot])
	}
	b, err := c.Kind.AppendText(dst, pg.Values, int32(slot))
	if err != nil { // a float that is no number
		b = strconv.AppendFloat(dst, math.Float64frombits(pg.Values.N[slot]), 'g', -1, 64)
	}
	return b, true
}
