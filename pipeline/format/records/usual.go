package records

import "github.com/runink/runink/pipeline/format/jsonl"

// usualLines returns what reads the usual lines of a file of JSON, or nil.
func (d *Decoder) usualLines(sc *jsonl.Scanner, t *jsonl.Table) *jsonl.Usual {
	if t == nil || len(t.Columns) != len(d.fields) {
		return nil
	}
	columns := make([]jsonl.UsualColumn, len(d.fields))
	for i := range d.fields {
		f, c := &d.fields[i], &columns[i]
		switch c.Scale, c.Null = f.scale, f.fresh.IsNull(0) && t.Columns[i].Missing == ""; {
		case !f.used:
			c.Class = jsonl.Unused
		case f.class == plain:
			c.Class = jsonl.Text
		case f.class == signed && f.typ.Width >= 4:
			c.Class = jsonl.Integer
		case f.class == float && f.typ.Width == 8:
			c.Class = jsonl.Float64
		case f.class == decimal:
			c.Class = jsonl.Fixed
		}
	}
	find := func() int {
		if _, ok := d.index[string(sc.Key())]; ok || sc.Alias() {
			return d.index[string(sc.Key())]
		}
		return -1
	}
	return sc.Usual(columns, find, func(i, row int) bool { return d.fields[i].fromJSON(sc, d.Rows.Cols[i], row) })
}

// readUsual reads the usual lines that follow, and reports whether there is room for another row.
func (d *Decoder) readUsual(u *jsonl.Usual, limit int) bool {
	if u != nil {
		origins, begun := u.Read(d.Rows.Cols, d.records.Origins, min(limit, d.room))
		if d.records.Origins, d.records.Rows = origins, make([]struct{}, len(origins)); begun {
			d.empty(len(origins))
		}
	}
	return d.records.Len() < limit
}
