package engine

import (
	"slices"
	"sync"

	"github.com/runink/runink/pipeline/planner"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// rowCache supplies the columns that a step has omitted from its rows (see planner.Rereadable). Sorted rows are
// rejected in no useful order, so each row group that is read again is kept, in memory or on disk.
type rowCache struct {
	source *block
	store  *spill.Store

	mu     sync.Mutex
	blocks []cachedRows // sorted by first
	buf    spill.Buffer
}

type cachedRows struct {
	first, end int64 // offsets in the source
	block      spill.Block
}

const cachedBlockRows = 64

// appendCompleted appends a row of a Rereadable step as JSON, with all of its columns.
func (in *blockInstance) appendCompleted(dst []byte, b *vector.Batch, row int) ([]byte, error) {
	r, complete := in.b.Rereadable, &in.completed
	complete.Reset(len(in.b.Fields), 0)
	for i, used := range in.b.Use {
		if used {
			complete.Own(i).Slice(b.Cols[i], row, row+1)
		}
	}
	if slices.Contains(in.b.Use[1:], false) {
		if err := in.w.r.g.blocks[r.Source.Number].rowCache.complete(complete, r.Columns); err != nil {
			return dst, err
		}
	}
	return in.appendJSON(dst, in.b.Fields[1:], &vector.Batch{Cols: complete.Cols[1:], Len: 1}, 0), nil
}

// complete fills the nil columns of a single row.
func (c *rowCache) complete(row *vector.Batch, from planner.ColumnMap) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	offset := row.Cols[0].N[0]
	at, found := c.find(offset)
	if !found {
		if err := c.load(offset, at); err != nil {
			return err
		}
		at, _ = c.find(offset)
	}
	cached, err := c.store.Get(&c.buf, c.blocks[at].block)
	if err != nil {
		return err
	}
	for i, v := range row.Cols {
		if v == nil {
			row.Own(i).Reset(cached.Cols[from[i]].Kind, 1)
			row.Cols[i].Set(0, cached.Cols[from[i]], int(offset-c.blocks[at].first))
		}
	}
	return nil
}

func (c *rowCache) find(offset int64) (at int, found bool) {
	return slices.BinarySearchFunc(c.blocks, offset, func(b cachedRows, offset int64) int {
		return vector.Bit(b.first > offset) - vector.Bit(b.end <= offset)
	})
}

// load inserts the row group that contains offset before c.blocks[at].
func (c *rowCache) load(offset int64, at int) error {
	var group []cachedRows
	err := c.source.input.RereadGroup(offset, func(first int64, b *vector.Batch) error {
		for rows := range slices.Chunk(vector.Rows(b.Len), cachedBlockRows) {
			block, err := c.store.Put(&c.buf, b, rows)
			if err != nil {
				return err
			}
			start := first + int64(rows[0])
			group = append(group, cachedRows{start, start + int64(len(rows)), block})
		}
		return nil
	})
	if err == nil {
		c.blocks = slices.Insert(c.blocks, at, group...)
	}
	return err
}
