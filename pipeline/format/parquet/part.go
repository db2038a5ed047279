package parquet

import (
	"slices"
	"sync"

	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// part is the rows [from, to) of a row group.
type part struct {
	r        *reader
	g        *openGroup
	from, to int
	firstRow int64 // number of the part's first row in the file
	freed    bool

	*loadedPart // nil until load
}

// loadedPart is the memory of a part that is being read. It is reused, because a selective scan would otherwise spend
// more time on allocating it than on decoding rows.
type loadedPart struct {
	rows     columns.Rows
	fetched  [][]*columns.Page // by column
	excerpts []*excerpt
}

var idleParts = sync.Pool{New: func() any { return &loadedPart{} }}

func (p *part) columns() *columns.Part {
	return &columns.Part{FirstRow: p.firstRow, Count: p.to - p.from, SharingPages: (p.g.rows - p.to + p.r.partRows - 1) / p.r.partRows, Load: p.load, Free: p.free}
}

// load acquires the pages of the columns that are not read late. Each part starts with a different column, so that
// workers do not all wait for the same page at the same time.
func (p *part) load() (*columns.Rows, error) {
	if p.loadedPart == nil {
		p.loadedPart = idleParts.Get().(*loadedPart)
	}
	rows := &p.rows
	rows.Reset(p.r.fields, p.firstRow, p.from)
	rows.Fetch, rows.Select = p.fetch, p.selectRows
	p.fetched = vector.Zeros(p.fetched, len(p.g.chunks))
	for i, c := range p.r.columns {
		if c.kind.constant != nil && !c.Unused {
			rows.Pages[i] = []*columns.Page{c.kind.constant.Page(p.from, p.to)}
		}
	}
	start := p.from / p.r.partRows
	for i := range p.r.used {
		if k := p.r.used[(start+i)%len(p.r.used)]; !p.g.chunks[k].late {
			var err error
			if rows.Pages[k], err = p.fetch(k); err != nil {
				return nil, err
			}
		}
	}
	return rows, nil
}

// fetch decodes all rows of a column.
func (p *part) fetch(column int) (decoded []*columns.Page, _ error) {
	if p.fetched[column] != nil {
		return p.fetched[column], nil
	}
	c := p.g.chunks[column]
	pages, err := c.acquire(p.from, p.to)
	if err != nil {
		return nil, err
	}
	for _, whole := range pages {
		if c.nested != nil {
			decoded = append(decoded, &whole.Page)
			continue
		}
		e := idleExcerpts.Get().(*excerpt)
		p.excerpts = append(p.excerpts, e)
		if err := e.setRange(whole, max(p.from, whole.From), min(p.to, whole.To)); err != nil {
			return nil, corruptError(c.describe(), err)
		}
		decoded = append(decoded, &e.Page)
	}
	p.fetched[column] = decoded
	return decoded, nil
}

// selectRows implements columns.Rows.Select.
func (p *part) selectRows(column, base int, rows []int32, use func(*columns.Page) error) error {
	c := p.g.chunks[column]
	pages, err := c.acquire(base+int(rows[0]), base+int(rows[len(rows)-1])+1)
	if err != nil {
		return err
	}
	e := idleExcerpts.Get().(*excerpt)
	defer e.release()
	for _, whole := range pages {
		n, _ := slices.BinarySearch(rows, int32(whole.To-base))
		if n == 0 {
			continue
		}
		if err := e.setRows(whole, rows[:n], base-whole.From); err != nil {
			return corruptError(c.describe(), err)
		}
		if err := use(&e.Page); err != nil {
			return err
		}
		rows = rows[n:]
	}
	return nil
}

func (l *loadedPart) release() {
	for _, e := range l.excerpts {
		e.release()
	}
	l.excerpts = l.excerpts[:0]
	l.rows.Reset(nil, 0, 0)
	idleParts.Put(l)
}

func (p *part) free() {
	if p.freed {
		return
	}
	p.freed = true
	if p.loadedPart != nil {
		p.loadedPart.release()
		p.loadedPart = nil
	}
	for _, k := range p.r.used {
		p.g.chunks[k].release(p.from, p.to)
	}
}
