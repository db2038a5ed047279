package operator

import (
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

// This file handles the groups that do not fit in memory. Each page becomes one output batch.
const _ = uint(spill.PageRows-outputBatchRows) + uint(outputBatchRows-spill.PageRows) // fails to compile unless they are equal

// moveToPages moves the collected rows to the store.
func (g *groupResults) moveToPages() error {
	if g.pages == nil {
		g.pages = &spill.Pages{Store: g.store}
	}
	g.copyParts()
	defer g.rows.Clear()
	return g.pages.Append(g.rows)
}

// finishPages computes the results for the collected pages, and adds the tasks that emit them.
func (g *groupResults) finishPages() error {
	if err := g.moveToPages(); err != nil {
		return err
	}
	rows, ends, seq := g.pages, g.ends, g.seq
	g.pages, g.ends, g.seq = nil, nil, seq+uint64(rows.Len/outputBatchRows+1)
	err := rows.Flush()
	var results []*spill.Pages
	if err == nil && g.ComputePages != nil {
		err = spill.RecoverLongText(func() (err error) {
			results, err = g.ComputePages(g.ctx, rows, ends)
			return err
		})
	}
	if err != nil {
		return err
	}
	for first := 0; first < rows.Count(); first += batchesPerTask {
		g.readyTasks = append(g.readyTasks, func(out Output) error {
			return g.emitPages(rows, results, first, &rebatcher{Output: out, seq: seq + uint64(first)})
		})
	}
	return nil
}

// emitPages emits and frees the pages of one task.
func (g *groupResults) emitPages(rows *spill.Pages, results []*spill.Pages, first int, out Output) error {
	buffers := make([]spill.Buffer, 1+len(results))
	var joined vector.Batch
	for page := first; page < min(first+batchesPerTask, rows.Count()); page++ {
		b, err := rows.Get(&buffers[0], page)
		if err != nil {
			return err
		}
		joined.Cols, joined.Len = append(joined.Cols[:0], b.Cols[:g.Columns]...), b.Len
		for i, column := range results {
			if b, err = column.Get(&buffers[1+i], page); err != nil {
				return err
			}
			joined.Cols = append(joined.Cols, b.Cols...)
			column.Free(page)
		}
		rows.Free(page)
		if err := out.Emit(&joined); err != nil {
			return err
		}
	}
	return nil
}
