package checkpoint

import "maps"

// Count holds the row and byte counts of a block.
type Count struct {
	In       int64            `json:"in,omitempty"`
	Out      int64            `json:"out,omitempty"`
	Bytes    int64            `json:"bytes,omitempty"`
	Rejected map[string]int64 `json:"rejected,omitempty"` // by rejection kind
	// TopReason is the most frequent reason among the latest rejections, and TopReasonRows is the number of rows rejected for
	// that reason.
	TopReason     string  `json:"why,omitempty"`
	TopReasonRows int64   `json:"why_rows,omitempty"`
	Measures      []int64 `json:"measures,omitempty"` // one per quality rule; set only in reports
	// Snapshot is the last snapshot of a table from which a source has read rows; from state version 4 on.
	Snapshot string `json:"snapshot,omitempty"`
}

// Plus returns the sum of c and a later count. The result has no Measures.
func (c Count) Plus(later Count) Count {
	c.In, c.Out, c.Bytes, c.Measures = c.In+later.In, c.Out+later.Out, c.Bytes+later.Bytes, nil
	if later.Snapshot != "" {
		c.Snapshot = later.Snapshot
	}
	if later.TopReason == c.TopReason {
		c.TopReasonRows += later.TopReasonRows
	} else if later.TopReasonRows > 0 {
		c.TopReason, c.TopReasonRows = later.TopReason, later.TopReasonRows
	}
	if len(later.Rejected) == 0 {
		return c
	}
	sum := maps.Clone(later.Rejected)
	for kind, n := range c.Rejected {
		sum[kind] += n
	}
	c.Rejected = sum
	return c
}
