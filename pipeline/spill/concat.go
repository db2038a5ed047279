package spill

import (
	"context"
	"slices"

	"github.com/runink/runink/pipeline/vector"
)

// Concat concatenates the rows of blocks into b, allocating the estimated final size up front.
func (s *Store) Concat(b *vector.Batch, blocks []Block) error {
	bytes, rows := Total(blocks)
	b.Clear()
	return s.Each(&Buffer{}, blocks, func(src *vector.Batch) error {
		isFirst := len(b.Cols) == 0
		if isFirst {
			b.Reset(len(src.Cols), rows)
		}
		for i, v := range src.Cols {
			if v == nil {
				continue
			}
			if isFirst {
				dst := b.Own(i)
				dst.Reset(v.Kind, rows)
				dst.N, dst.Data = dst.N[:0], vector.Sized(dst.Data, int(float64(bytes)*float64(len(v.Data))/float64(src.Size())*1.05))[:0]
			}
			b.Cols[i].Append(v, nil)
		}
		return nil
	})
}

// concatBytes is how much one job of ConcatParallel copies.
const concatBytes = 1 << 20

// concatJob is a sequence of blocks, with the place of its first row and of its texts in each column.
type concatJob struct {
	blocks []Block
	row    int
	texts  []int
}

// ConcatParallel is like Concat, and uses all workers if the blocks are in memory.
func (s *Store) ConcatParallel(ctx context.Context, b *vector.Batch, blocks []Block) error {
	if len(blocks) == 0 || slices.ContainsFunc(blocks, func(b Block) bool { return b.words == nil }) {
		return s.Concat(b, blocks) // The sizes of the columns are on disk.
	}
	jobs := allocateConcat(b, blocks)
	return s.account.Parallel(ctx, len(jobs), func() func(int) error {
		var buf Buffer
		return func(i int) error {
			job := &jobs[i]
			return s.Each(&buf, job.blocks, func(src *vector.Batch) error {
				job.copy(b, src)
				return nil
			})
		}
	})
}

// allocateConcat gives b the final size, which it takes from the blocks' headers.
func allocateConcat(b *vector.Batch, blocks []Block) (jobs []concatJob) {
	columns := int(blocks[0].words[0])
	flags, texts := make([]int64, columns), make([]int, columns)
	rows, first, bytes := 0, 0, int64(concatBytes)
	for i, block := range blocks {
		if bytes >= concatBytes {
			jobs, first, bytes = append(jobs, concatJob{row: rows, texts: slices.Clone(texts)}), i, 0
		}
		jobs[len(jobs)-1].blocks = blocks[first : i+1]
		for c, header := range block.words[1 : 1+columns] {
			flags[c] |= header
			texts[c] += int(header >> sizeShift)
		}
		rows, bytes = rows+block.Rows, bytes+block.Bytes
	}
	b.Reset(columns, rows)
	for c, header := range flags {
		if header&present == 0 {
			continue
		}
		v := b.Own(c)
		v.Reset(kindIn(header), rows)
		v.Data = vector.Sized(v.Data, texts[c])
		if header&hasHigh != 0 {
			v.Hi = vector.Zeros(v.Hi, rows)
		}
		if header&hasNulls != 0 {
			v.Null = vector.Zeros(v.Null, rows)
		}
	}
	return jobs
}

// copy copies the job's next block to its place in b.
func (j *concatJob) copy(b, block *vector.Batch) {
	for c, src := range block.Cols {
		if src == nil {
			continue
		}
		v := b.Cols[c]
		copy(v.N[j.row:], src.N)
		if len(src.Hi) > 0 {
			copy(v.Hi[j.row:], src.Hi)
		}
		if len(src.Null) > 0 {
			copy(v.Null[j.row:], src.Null)
		}
		if src.Kind == vector.Text {
			for i := range src.N {
				v.N[j.row+i] += vector.Span(j.texts[c], 0)
			}
			j.texts[c] += copy(v.Data[j.texts[c]:], src.Data)
		}
	}
	j.row += block.Len
}
