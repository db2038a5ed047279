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
	e.Page = columns.Page{From: from, To: to, Values: p.Values, Dictionary: p.Dictionary}
	if p.presence.hasNulls() { // Even if these rows have none, because nulls give a vector another dictionary.
		e.present = p.presence.expand(e.present, from-p.From, to-p.From)
		e.Present = e.present
	}
	switch {
	case p.isCoded:
		e.codes = vector.Sized(e.codes, end-first)
		p.codes.decode(e.codes, first)
		return e.useCodes(p)
	case p.widen != nil:
		e.useWidened(p, p.narrow[first:end])
	default:
		e.FirstValue = first
	}
	return nil
}

// setRows decodes ascending rows of p, and numbers them from 0. Adding offset to a row gives its place in the page.
func (e *excerpt) setRows(p *page, rows []int32, offset int) error {
	e.Page = columns.Page{To: len(rows), Values: p.Values} // Converting the dictionary would cost more than the rows.
	e.findValues(p, rows, offset)
	switch {
	case p.isCoded:
		p.codes.lookUp(e.codes)
		return e.useCodes(p)
	case p.widen != nil:
		e.useWidened(p, vector.Gather(e.codes, p.narrow, e.codes))
	default:
		e.Index = e.codes
	}
	return nil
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

func (e *excerpt) useCodes(p *page) error {
	if len(e.codes) > 0 && int(kernel.MaxCode(e.codes)) >= p.dictLen {
		return fmt.Errorf("index out of range for a dictionary of %d values", p.dictLen)
	}
	if e.Index = e.codes; e.Index == nil { // A nil Index would mean that the values are in row order.
		e.Index = []int32{}
	}
	return nil
}

func (e *excerpt) useWidened(p *page, values []int32) {
	e.words.N = vector.Sized(e.words.N, len(values))
	p.widen(e.words.N, values)
	e.Values = &e.words
}
