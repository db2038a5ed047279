package exchange

import (
	"github.com/runink/runink/internal/data/deadletter"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/sdk/frame"
)

// appendLayouts appends a string column to a frame. If a row comes from a different file than the previous row, its
// value holds the file's base offset and layout. Otherwise the value is empty.
func appendLayouts(l *files.LayoutTable, f []byte, source string, offsets []int64) []byte {
	var data []byte
	var file files.FileLayout
	var end int64
	for _, offset := range offsets {
		start := len(data)
		if offset < file.Base || offset >= end {
			file, end = l.Find(source, offset)
			if file.Layout != "" {
				data = append(frame.AppendU64(data, uint64(file.Base)), file.Layout...)
			}
		}
		f = frame.AppendU32(f, uint32(len(data)-start))
	}
	return append(f, data...)
}

// readLayouts reads the column written by appendLayouts and adds its layouts to the table.
func readLayouts(l *files.LayoutTable, cols *frame.Cols, source string) {
	lens, data := cols.Strings()
	for row := 0; len(data) > 0; row++ {
		n := frame.Len(lens, row)
		if n > 8 {
			l.Add(source, files.FileLayout{Base: int64(frame.U64(data, 0)), Layout: deadletter.Layout(data[8:n])})
		}
		data = data[n:]
	}
}
