package parquet

import "github.com/runink/runink/pipeline/format/columns"

// part is the rows [from, to) of a row group.
type part struct {
	r        *reader
	g        *openGroup
	from, to int
	firstRow int64 // number of the part's first row in the file
	freed    bool
}

func (p *part) columns() *columns.Part {
	return &columns.Part{FirstRow: p.firstRow, Count: p.to - p.from, SharingPages: (p.g.rows - p.to + p.r.partRows - 1) / p.r.partRows, Load: p.load, Free: p.free}
}

// load acquires the pages of the columns that are not read late. Each part starts with a different column, so that
// workers do not all wait for the same page at the same time.
func (p *part) load() (*columns.Rows, error) {
	rows := &columns.Rows{Columns: p.r.fields, FirstRow: p.firstRow, From: p.from, Pages: make([][]*columns.Page, len(p.g.chunks)), Fetch: p.fetch}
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

func (p *part) fetch(column int) ([]*columns.Page, error) {
	return p.g.chunks[column].acquire(p.from, p.to)
}

func (p *part) free() {
	if p.freed {
		return
	}
	p.freed = true
	for _, k := range p.r.used {
		p.g.chunks[k].release(p.from, p.to)
	}
}
