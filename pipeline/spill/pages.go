package spill

import "github.com/runink/runink/pipeline/vector"

// PageRows is the number of rows in each page but the last.
const PageRows = 512

// Pages is a sequence of rows in a Store, whose pages can be read in any order. After Flush, workers may read
// and free different pages concurrently.
type Pages struct {
	Store *Store
	Len   int // the number of rows

	blocks  []Block
	pending vector.Batch
	buf     Buffer
}

// Append adds the rows of b.
func (p *Pages) Append(b *vector.Batch) error {
	for rows := vector.Rows(b.Len); len(rows) > 0; {
		n := min(PageRows-p.pending.Len, len(rows))
		p.pending.Append(b, rows[:n])
		p.Len += n
		rows = rows[n:]
		if p.pending.Len < PageRows {
			break
		}
		if err := p.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// Flush stores the last page. No rows may follow.
func (p *Pages) Flush() error {
	if p.pending.Len == 0 {
		return nil
	}
	block, err := p.Store.Put(&p.buf, &p.pending, nil)
	p.blocks = append(p.blocks, block)
	p.pending.Clear()
	return err
}

// Count returns the number of pages.
func (p *Pages) Count() int { return len(p.blocks) }

// Get returns the rows of a page. They are valid until buf is used again.
func (p *Pages) Get(buf *Buffer, page int) (*vector.Batch, error) {
	return p.Store.Get(buf, p.blocks[page])
}

// Free releases the memory of a page that will not be read again.
func (p *Pages) Free(page int) { p.Store.Free(p.blocks[page : page+1]) }
