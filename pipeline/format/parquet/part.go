package parquet

import "github.com/runink/runink/pipeline/format/columns"

// part is the rows [from, to) of a row group.
type part struct {
	r        *reader
	g        *group
	from, to int
	first    int64     // number of its first row in the file
	pages    [][]*page // by column
}

func (p *part) columns() *columns.Part {
	return &columns.Part{Number: p.first, Count: p.to - p.from, More: (p.g.rows - p.to + p.r.size - 1) / p.r.size, Load: p.load, Free: p.free}
}

// load gets the pages of all columns. Parts begin with different columns, so that workers do not
// wait for each other's pages one by one.
func (p *part) load() (*columns.Rows, error) {
	p.pages = make([][]*page, len(p.g.chunks))
	rows := &columns.Rows{Columns: p.r.fields, Number: p.first, From: p.from, Pages: make([][]*columns.Page, len(p.g.chunks))}
	start := p.from / p.r.size
	for i := range p.g.chunks {
		k := (start + i) % len(p.g.chunks)
		if c := p.g.chunks[k]; c != nil {
			var err error
			if p.pages[k], err = c.take(p.from, p.to); err != nil {
				return nil, err
			}
			for _, pg := range p.pages[k] {
				rows.Pages[k] = append(rows.Pages[k], &pg.Page)
			}
		}
	}
	return rows, nil
}

func (p *part) free() {
	for i, list := range p.pages {
		if c := p.g.chunks[i]; c != nil {
			c.give(list)
		}
	}
	p.pages = nil
}
