package parquet

import (
	"fmt"
	"sync"

	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/pipeline/vector/kernel"
)

// excerpt holds some decoded rows of a page. Unlike a whole page, it fits in the CPU's cache, and its worker needs no lock.
type excerpt struct {
	columns.Page

	// These buffers outlive the rows.
	codes   []int32
	present []byte
	words   columns.Values
}

var idleExcerpts = sync.Pool{New: func() any { return &excerpt{} }}

func (e *excerpt) release() {
	e.Page = columns.Page{}
	idleExcerpts.Put(e)
}

// setRange decodes the rows [from, to) of the chunk, which must all be in p.
func (e *excerpt) setRange(p *page, from, to int) error {
	first, end := p.presence.valuesBefore(from-p.From), p.presence.valuesBefore(to-p.From)
	e.Page = columns.Page{From: from, To: to, Values: p.Values}
	if p.presence.hasNulls() { // Even if these rows have none, because nulls give a vector another dictionary.
		e.present = p.presence.expand(e.present, from-p.From, to-p.From)
		e.Present = e.present
	}
	switch {
	case p.dict != nil:
		e.codes = vector.Sized(e.codes, end-first)
		if err := p.codes.decode(e.codes, first); err != nil {
			return err
		}
		e.useCodes(p.dict.all())
		e.Dictionary = &p.dict.entries
		return e.checkCodes(p.dict)
	case p.narrow.isSet():
		e.useWidened(p.narrow.values[first:end], p.narrow.widen)
	default:
		e.FirstValue = first
	}
	return nil
}

// setRows decodes ascending rows of p, and numbers them from 0. Adding offset to a row gives its place in the page.
func (e *excerpt) setRows(p *page, rows []int32, offset int) error {
	e.Page = columns.Page{To: len(rows), Values: p.Values}
	e.findValues(p, rows, offset)
	if p.dict == nil {
		e.useSelected(p.Values, p.narrow)
		return nil
	}
	if err := p.codes.lookUp(e.codes); err != nil {
		return err
	}
	if err := e.checkCodes(p.dict); err != nil {
		return err
	}
	e.useSelected(p.dict.decoded, p.dict.narrow) // Converting the dictionary would cost more than the rows.
	return nil
}

// useSelected takes the values whose indexes are in codes, from narrow if that is set.
func (e *excerpt) useSelected(values *columns.Values, narrow narrowValues) {
	if narrow.isSet() {
		e.useWidened(vector.Gather(e.codes, narrow.values, e.codes), narrow.widen)
	} else {
		e.useCodes(values)
	}
}

// findValues sets Present, and sets codes to the position of each value among those of the page.
func (e *excerpt) findValues(p *page, rows []int32, offset int) {
	e.codes = vector.Sized(e.codes, len(rows))
	if !p.presence.hasNulls() {
		for i, row := range rows {
			e.codes[i] = row + int32(offset)
		}
		return
	}
	e.present = vector.Sized(e.present, len(rows))
	n := 0
	for i, row := range rows {
		bit := p.presence.bit(int(row) + offset)
		e.codes[n] = int32(p.presence.valuesBefore(int(row) + offset))
		e.present[i] = bit
		n += int(bit)
	}
	if e.codes = e.codes[:n]; n < len(rows) {
		e.Present = e.present
	}
}

func (e *excerpt) checkCodes(d *dictionaryPage) error {
	if len(e.codes) > 0 && int(kernel.MaxCode(e.codes)) >= d.size {
		return fmt.Errorf("index out of range for a dictionary of %d values", d.size)
	}
	return nil
}

func (e *excerpt) useCodes(values *columns.Values) {
	e.Values = values
	if e.Index = e.codes; e.Index == nil { // A nil Index would mean that the values are in row order.
		e.Index = []int32{}
	}
}

func (e *excerpt) useWidened(values []int32, widen widener) {
	e.words.N = vector.Sized(e.words.N, len(values))
	widen(e.words.N, values)
	e.Values = &e.words
}
