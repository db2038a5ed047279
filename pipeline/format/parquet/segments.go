package parquet

import (
	"bytes"
	"io"

	"github.com/parquet-go/parquet-go/encoding/thrift"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
)

// A segment is a sequence of row groups. Pages contain no file offsets, so only the footer depends on where a segment
// ends up. Its index holds the metadata of each row group as if that started at offset 0.

var _ format.Joinable = Format{}

// CreateSegment implements format.Joinable.
func (f Format) CreateSegment(w, index io.Writer, fields []plan.Field) format.ColumnWriter {
	segment := f.newWriter(w, fields)
	segment.index = index
	return segment
}

// FileHeader implements format.Joinable.
func (Format) FileHeader() []byte { return []byte(Magic) }

// FileFooter implements format.Joinable.
func (f Format) FileFooter(index []byte, fields []plan.Field) ([]byte, error) {
	joined, offset := footer{sink: f.sink}, int64(len(Magic))
	err := eachGroup(index, func(g *pqformat.RowGroup) error {
		start := offset
		offset += g.TotalCompressedSize
		return joined.add(g.Columns, int(g.NumRows), start)
	})
	if err != nil {
		return nil, writeError(err)
	}
	trailer, err := joined.encode(fieldsOf(fields))
	return trailer, writeError(err)
}

// AppendSegment implements format.SegmentAppender.
func (w *fileWriter) AppendSegment(content, index []byte) error {
	if err := w.Flush(); err != nil {
		return err
	}
	return w.fail(eachGroup(index, func(g *pqformat.RowGroup) error {
		w.writeGroup(g.Columns, int(g.NumRows), content[:g.TotalCompressedSize])
		content = content[g.TotalCompressedSize:]
		return w.err
	}))
}

func eachGroup(index []byte, visit func(*pqformat.RowGroup) error) error {
	in := bytes.NewReader(index)
	groups := thrift.NewDecoder(new(thrift.CompactProtocol).NewReader(in))
	for in.Len() > 0 {
		var g pqformat.RowGroup
		if err := groups.Decode(&g); err != nil {
			return err
		}
		if err := visit(&g); err != nil {
			return err
		}
	}
	return nil
}
