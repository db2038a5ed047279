package window

import (
	"context"
	"errors"
	"io"

	"github.com/runink/runink/pipeline/operator"
	"github.com/runink/runink/pipeline/spill"
	"github.com/runink/runink/pipeline/vector"
)

var _ operator.Scanner = (*window)(nil)

// Ranges implements operator.Splitter. With key=, all rows of a key go to the same task.
func (w *window) Ranges() []vector.SortKey {
	if w.Scans() {
		return w.Ordering.Ranges()
	}
	return w.Keys[:w.groupKeys]
}

// Scans implements operator.Scanner.
func (w *window) Scans() bool { return w.groupKeys == 0 }

// ExportSorted implements operator.Scanner.
func (w *window) ExportSorted(sink operator.Sink) { w.sorted = sink }

// Import implements operator.Splitter.
func (w *window) Import(number int) operator.Sink {
	add := w.Ordering.Import(number)
	if w.sorted == nil {
		return add
	}
	var narrow vector.Batch
	const position = true
	used := append(w.Use(make([]bool, len(w.Fields)))[0], position)
	return func(rows *vector.Batch) error {
		narrow.Reset(len(used), rows.Len)
		for i := range used {
			if used[i] {
				narrow.Cols[i] = rows.Cols[i]
			}
		}
		return add(&narrow)
	}
}

// Seal implements operator.Holder.
func (w *window) Seal(ctx context.Context) error {
	if w.sorted == nil {
		return w.Ordering.Seal(ctx)
	}
	return w.Sorter.Each(ctx, w.sorted)
}

// Scan implements operator.Scanner.
func (w *window) Scan(ctx context.Context, input func(operator.Sink) error, results operator.Sink) error {
	return operator.EachGroup(ctx, w.Account, w.groupStep(), input, func(rows *vector.Batch) error {
		return results(&vector.Batch{Cols: rows.Cols[len(w.Fields):], Len: rows.Len})
	})
}

// ImportResults implements operator.Scanner.
func (w *window) ImportResults() operator.Sink {
	w.scanned = &spill.Pages{Store: spill.NewStore(w.Account, "keep the results of a window on disk")}
	return w.scanned.Append
}

// Close implements operator.Holder.
func (w *window) Close() error {
	if w.scanned == nil {
		return w.Ordering.Close()
	}
	return errors.Join(w.Ordering.Close(), w.scanned.Store.Close())
}

// withScannedResults returns the sorted rows with the imported results.
func (w *window) withScannedResults(ctx context.Context) (operator.Results, error) {
	if err := w.scanned.Flush(); err != nil {
		return nil, err
	}
	r, err := w.Sorter.Read(ctx)
	return &scannedResults{window: w, reader: r}, err
}

type scannedResults struct {
	window *window
	reader *spill.Reader
	done   int // the number of rows in earlier tasks
}

// Next implements operator.Results.
func (s *scannedResults) Next() (operator.Task, error) {
	const rowsPerTask = 8 * spill.PageRows
	results, columns := s.window.scanned, len(s.window.Fields)
	n, page := min(rowsPerTask, results.Len-s.done), s.done/spill.PageRows
	if n == 0 {
		return nil, io.EOF
	}
	s.done += n
	chunk, err := s.reader.Next(n)
	return func(out operator.Output) error {
		var (
			buf            spill.Buffer
			sorted, joined vector.Batch
		)
		return chunk.Each(&sorted, spill.PageRows, func(rows *vector.Batch) error {
			b, err := results.Get(&buf, page)
			if err != nil {
				return err
			}
			joined.Cols, joined.Len = append(append(joined.Cols[:0], rows.Cols[:columns]...), b.Cols...), rows.Len
			out.SetOrigins(&joined, uint64(page))
			page++
			return out.Emit(&joined)
		})
	}, err
}

// Close implements operator.Results.
func (s *scannedResults) Close() error {
	s.reader.Close()
	return nil
}
