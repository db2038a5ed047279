package rules

import "github.com/runink/runink/pipeline/logical"

// deriveAfterLimit moves the values that can fail above a limit that does not sort by them, so that the rows beyond the
// limit are not rejected. It returns nil if there are none.
//
//	SELECT s::int FROM t ORDER BY id LIMIT 3
//	→ SELECT s::int FROM (FROM t ORDER BY id LIMIT 3)
func (o *Optimizer) deriveAfterLimit(r *logical.Order) *logical.Derive {
	if r.Limit == 0 {
		return nil
	}
	limited, read := *r, logical.SetOf(logical.SortColumns(r.Keys))
	late := &logical.Derive{In: &limited}
	for in := &limited.In; o.shared[*in] == nil; {
		d, ok := (*in).(*logical.Derive)
		if !ok {
			break
		}
		early := &logical.Derive{In: d.In}
		for i, c := range d.Columns {
			to := early
			if d.Values[i].CanFail && !read.Has[c] {
				to = late
			}
			to.Columns, to.Values = append(to.Columns, c), append(to.Values, d.Values[i])
		}
		read.Add(logical.ColumnsOf(d.Values...)...)
		*in, in = early, &early.In
	}
	if len(late.Columns) == 0 {
		return nil
	}
	return late
}
