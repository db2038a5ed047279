package parquet

import (
	"slices"

	"github.com/runink/runink/pipeline/format/columns"
)

// part is the rows [from, to) of a row group.
type part struct {
	r        *reader
	g        *openGroup
	from, to int
	firstRow int64 // number of the part's first row in the file
	freed    bool

	fetched  [][]*columns.Page // by column
	excerpts []*excerpt
}

func (p *part) columns() *columns.Part {
	return &columns.Part{FirstRow: p.firstRow, Count: p.to - p.from, SharingPages: (p.g.rows - p.to + p.r.partRows - 1) / p.r.partRows, Load: p.load, Free: p.free}
}

// load acquires the pages of the columns that are not read late. Each part starts with a different column, so that
// workers do not all wait for the same page at the same time.
func (p *part) load() (*columns.Rows, error) {
	rows := &columns.Rows{Columns: p.r.fields, FirstRow: p.firstRow, From: p.from, Pages: make([][]*columns.Page, len(p.g.chunks)), Fetch: p.fetch, Select: p.selectRows}
	p.fetched = make([][]*columns.Page, len(p.g.chunks))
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

func (p *part) free() {
	if p.freed {
		return
	}
	p.freed = true
	for _, e := range p.excerpts {
		e.release()
	}
	for _, k := range p.r.used {
		p.g.chunks[k].release(p.from, p.to)
	}
}
