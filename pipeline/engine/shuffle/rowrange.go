package shuffle

import (
	"encoding/binary"
	"io"

	"github.com/runink/runink/pipeline/vector"
)

// RowRange selects the rows [From, To) of an input. If To is 0, the range has no end.
type RowRange struct {
	From int64 `json:",omitempty"`
	To   int64 `json:",omitempty"`
}

// Select makes a Reader of rows return only a range of them. It must be called before Next. The rows before the range
// are still fetched.
func (r *Reader) Select(rows RowRange) { r.selected = rows }

// Next returns the next block, or io.EOF after the last one.
//
// Errors: *LostError, or the cause of the context's cancellation.
func (r *Reader) Next() (Block, error) {
	if r.selected == (RowRange{}) {
		return r.nextStored()
	}
	for r.selected.To == 0 || r.rowsRead < r.selected.To {
		stored, err := r.nextStored()
		if err != nil {
			return Block{}, err
		}
		selected := r.selectRows(stored.Data)
		r.Release(stored)
		if len(selected) > 0 {
			return Block{stored.Ref, selected}, nil
		}
	}
	return Block{}, io.EOF
}

// selectRows returns a new block with the selected rows of the next stored block.
func (r *Reader) selectRows(block []byte) (selected []byte) {
	var b vector.Batch
	for len(block) > 0 {
		rows, label, columns, rest := cutBatch(block)
		from, to := max(r.selected.From-r.rowsRead, 0), int64(rows)
		if r.selected.To > 0 {
			to = min(to, r.selected.To-r.rowsRead)
		}
		if from < to {
			readColumns(&b, columns, rows)
			selected = AppendBatch(selected, label, &b, vector.Rows(int(to))[from:])
		}
		block = rest
		r.rowsRead += int64(rows)
	}
	return selected
}

// cutBatch returns the parts of a block's first batch, and the rest of the block.
func cutBatch(block []byte) (rows int, label, columns, rest []byte) {
	word := func(i int) int { return int(binary.LittleEndian.Uint64(block[8*i:])) }
	label = block[batchHeaderSize:][:word(1)]
	rest = block[batchHeaderSize+(len(label)+7)&^7:]
	return word(0), label, rest[:word(2)], rest[word(2):]
}
