package postgres

import (
	"bufio"
	"bytes"
	"context"
	"encoding/csv"
	"errors"
	"io"
	"slices"

	"github.com/runink/runink/internal/data/csvrow"
	"github.com/runink/runink/sdk/connector"
)

// row is one CSV row of a publication.
type row struct {
	part   int
	number int64 // within the part, starting at 1
	text   []byte
}

// chunkSize is the approximate number of bytes of rows held in memory at a time.
const chunkSize = 1 << 20

// forEachChunk calls use with successive chunks of a part's rows.
func forEachChunk(ctx context.Context, parts []connector.Part, part int, use func([]row) error) error {
	in := bufio.NewReaderSize(parts[part].Reader(ctx), 64<<10)
	if _, err := csvrow.Next(in); err != nil { // skip the header
		return err
	}
	var rows []row
	size := 0
	for number := int64(1); ; number++ {
		text, err := csvrow.Next(in)
		ended := errors.Is(err, io.EOF)
		if err != nil && !ended {
			return err
		}
		if !ended {
			rows, size = append(rows, row{part, number, text}), size+len(text)
		}
		if len(rows) > 0 && (ended || size >= chunkSize) {
			if err := use(rows); err != nil {
				return err
			}
			rows, size = rows[:0], 0
		}
		if ended {
			return nil
		}
	}
}

// findTruncate sets lastTruncate. The server cannot do this, because the other values in such a row need not be valid.
func (w *tableWrite) findTruncate(ctx context.Context) error {
	column := slices.IndexFunc(w.columns, func(x sinkColumn) bool { return x.operation })
	if column < 0 {
		return nil
	}
	search := func(rows []row) error {
		for i := range rows {
			if !bytes.Contains(rows[i].text, []byte(opTruncate)) {
				continue
			}
			values, err := csv.NewReader(bytes.NewReader(rows[i].text)).Read()
			if err != nil {
				return err
			}
			if column < len(values) && values[column] == opTruncate {
				w.lastTruncate = new(rows[i])
			}
		}
		return nil
	}
	for i := range w.Parts {
		if err := w.Parts[i].End(ctx); err != nil {
			return err
		}
		if err := forEachChunk(ctx, w.Parts, i, search); err != nil {
			return err
		}
	}
	return nil
}

// isTruncated reports whether r is the last truncate or precedes it. Such rows are not sent to the server.
func (w *tableWrite) isTruncated(r row) bool {
	last := w.lastTruncate
	return last != nil && (r.part < last.part || r.part == last.part && r.number <= last.number)
}
