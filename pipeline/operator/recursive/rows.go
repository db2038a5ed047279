package recursive

import (
	"io"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// A block is stored when it reaches one of these sizes.
const (
	blockRows  = 2048
	blockBytes = 256 << 10
)

// rowList holds rows in order. The newest rows stay outside the store, so that small iterations never use the disk.
type rowList struct {
	store  *spill.Store
	buf    spill.Buffer
	blocks []spill.Block
	newest vector.Batch

	rows, storedBytes int64
}

func newRowList(a *spill.Account) *rowList {
	return &rowList{store: spill.NewStore(a, "keep the rows of a recursive query on disk")}
}

func (l *rowList) add(b *vector.Batch, rows []int32) error {
	fitting := 1 + blockBytes/(1+textPerRow(b, rows))
	for len(rows) > 0 {
		n := min(len(rows), blockRows-l.newest.Len, fitting)
		l.newest.Append(b, rows[:n])
		l.rows += int64(n)
		rows = rows[n:]
		if l.newest.Len < blockRows && l.newest.Size() < blockBytes {
			continue
		}
		block, err := l.store.Put(&l.buf, &l.newest, nil)
		if err != nil {
			return err
		}
		l.blocks = append(l.blocks, block)
		l.storedBytes += block.Bytes
		l.newest.Clear()
	}
	return nil
}

// textPerRow returns the average size of the texts and nested values of a row.
func textPerRow(b *vector.Batch, rows []int32) (bytes int) {
	for _, v := range b.Cols {
		if v != nil {
			bytes += v.TextSize(rows)
		}
	}
	return bytes / max(len(rows), 1)
}

// clear removes all rows. The list can be used again.
func (l *rowList) clear() error {
	l.blocks, l.rows, l.storedBytes = nil, 0, 0
	l.newest.Clear()
	return l.store.Close()
}

// drainer lets a step emit a list any number of times.
type drainer struct{ draining bool }

// drain returns the rows and nil in turn, because the engine calls Holder.Drain until it gets nil.
func (d *drainer) drain(l *rowList) operator.Results {
	d.draining = !d.draining
	if !d.draining {
		return nil
	}
	return &listReader{list: l}
}

// listReader implements operator.SizedResults.
type listReader struct {
	list *rowList
	next int
}

func (r *listReader) Tasks() int   { return len(r.list.blocks) + min(r.list.newest.Len, 1) }
func (r *listReader) Close() error { return nil }

func (r *listReader) Next() (operator.Task, error) {
	l, i := r.list, r.next
	if i == r.Tasks() {
		return nil, io.EOF
	}
	r.next++
	return func(out operator.Output) (err error) {
		b := &l.newest
		if i < len(l.blocks) {
			if b, err = l.store.Get(&spill.Buffer{}, l.blocks[i]); err != nil {
				return err
			}
		}
		out.SetOrigins(b, uint64(i))
		return out.Emit(b)
	}, nil
}
