package columns

import (
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/vector"
)

// selectionCost is about how much more it costs to decode a single row than one row among all.
const selectionCost = 8

// deferColumn makes out read the rows [from, to) of a column when a step needs them.
func (p *Rows) deferColumn(out *vector.Vector, column, from, to int) {
	c := p.Columns[column]
	at := vector.Place{Column: column, From: from, To: to}
	if p.Select != nil && c.Form.Width() > 0 {
		at.MaxSelected = (to - from) / selectionCost
	}
	out.Defer(c.vectorType.Kind, vector.Deferred{Pending: p, Place: at}, nil)
}

// FillAll implements vector.Pending.
func (p *Rows) FillAll(out *vector.Vector, at vector.Place) {
	panicIfFailed(p.fillLate(out, at.Column, at.From, at.To))
}

// FillSelected implements vector.Selector.
func (p *Rows) FillSelected(dst *vector.Vector, at vector.Place, records []int32) {
	panicIfFailed(p.fillSelected(dst, at.Column, at.From, records))
	if len(p.rejects) > 0 {
		p.FillAll(&p.selected, at) // It reports the row with its number in the file.
	}
}

func panicIfFailed(err error) {
	if err != nil {
		panic(&vector.FetchError{Err: err})
	}
}

func (p *Rows) fillLate(out *vector.Vector, column, from, to int) error {
	pages, err := p.Fetch(column)
	if err != nil {
		return err
	}
	clear(p.rejects)
	if err = p.fillColumn(out, p.Columns[column], pages, p.From+from, to-from); err == nil && len(p.rejects) > 0 {
		return &format.LateReject{Reject: p.sortedRejects()[0]}
	}
	return err
}

func (p *Rows) fillSelected(dst *vector.Vector, column, from int, records []int32) error {
	c := p.Columns[column]
	clear(p.rejects)
	dst.Reset(c.vectorType.Kind, 0)
	return p.Select(column, p.From+from, records, func(pg *Page) error {
		values := &p.selected
		if err := p.fillColumn(values, c, []*Page{pg}, 0, pg.To); err != nil {
			return err
		}
		if values.Deferred != nil {
			p.loaded.Load(values, nil)
			values = &p.loaded
		}
		dst.Append(values, nil)
		return nil
	})
}
