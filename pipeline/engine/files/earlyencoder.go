package files

import (
	"bytes"
	"encoding/binary"
	"io"
	"math"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
)

// Records are several times as large as the row groups that they become. A task that has enough rows for a file
// therefore encodes them before they are shuffled. Its result is still valid output of a columnEncoder, in which a
// batch with the row count encodedGroup holds one row group and its index, each with a length prefix.

const encodedGroup = math.MaxUint32

// minEncodedBytes is an eighth of a full row group. Fewer records wait for those of other tasks.
const minEncodedBytes = 1 << 20

// EarlyEncoder accepts the output of a sink's encoder, and passes it on with row groups in place of some records. The
// caller must call Finish or Discard.
type EarlyEncoder struct {
	fileGrouper
	to func(records []byte) error

	uri     string
	held    bytes.Buffer   // the first records of the file, until there are enough
	segment io.WriteCloser // nil until then
	content []byte         // of the next row group
	piece   []byte
}

// NewEarlyEncoder returns nil if the sink's format has no row groups that can be joined.
func (s *Output) NewEarlyEncoder(to func(records []byte) error) *EarlyEncoder {
	if _, joinable := s.joinableFormat(); joinable == nil {
		return nil
	}
	e := &EarlyEncoder{to: to}
	e.fileGrouper = s.newGrouper(e)
	return e
}

func (e *EarlyEncoder) writerFor(uri string, size int) (io.Writer, error) {
	if uri != e.uri {
		if err := e.endFile(); err != nil {
			return nil, err
		}
		e.uri = uri
	}
	if e.segment != nil {
		return e.segment, nil
	}
	if e.held.Len()+size < min(minEncodedBytes, e.output.segmentBytes()) {
		return &e.held, nil
	}
	enc, joinable := e.output.joinableFormat()
	e.segment = &columnFileWriter{joinable.CreateSegment(writerFunc(e.appendContent), writerFunc(e.emitGroup), enc.fields)}
	_, err := e.held.WriteTo(e.segment)
	return e.segment, err
}

func (e *EarlyEncoder) appendContent(p []byte) error {
	e.content = append(e.content, p...)
	return nil
}

func (e *EarlyEncoder) emitGroup(index []byte) error {
	size := 2*piecePrefixSize + len(e.content) + len(index)
	piece := binary.LittleEndian.AppendUint32(e.startPiece(batchHeaderSize+size), encodedGroup)
	piece = binary.LittleEndian.AppendUint32(piece, uint32(size))
	e.piece = appendPrefixed(appendPrefixed(piece, e.content), index)
	e.content = e.content[:0]
	return e.to(e.piece)
}

// startPiece returns the bytes that precede size bytes of the current file's records.
func (e *EarlyEncoder) startPiece(size int) []byte {
	if e.sorter == nil {
		return e.piece[:0]
	}
	return binary.LittleEndian.AppendUint32(appendPrefixed(e.piece[:0], []byte(withoutScheme(e.uri))), uint32(size))
}

func (e *EarlyEncoder) endFile() error {
	if segment := e.segment; segment != nil {
		e.segment = nil
		return segment.Close()
	}
	if e.held.Len() == 0 {
		return nil
	}
	e.piece = append(e.startPiece(e.held.Len()), e.held.Bytes()...)
	e.held.Reset()
	return e.to(e.piece)
}

// Finish passes on the remaining records.
func (e *EarlyEncoder) Finish() error {
	if err := e.flush(); err != nil {
		return err
	}
	return e.endFile()
}

// Discard releases the encoder. It does nothing after a successful Finish.
func (e *EarlyEncoder) Discard() {
	e.to = func([]byte) error { return nil }
	_ = e.endFile() // only waits for the encoder: the task has already failed with another error
	e.discard()
}

// appendGroup writes the body of a batch with the row count encodedGroup.
func (p *columnFileWriter) appendGroup(body []byte) error {
	w, ok := p.ColumnWriter.(format.SegmentAppender)
	if !ok {
		return errs.E(errs.Internal, "write columns", "the format cannot append row groups")
	}
	content, index, _ := cutPiece(body)
	return w.AppendSegment(content, index)
}
