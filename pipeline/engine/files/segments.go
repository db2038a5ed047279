package files

import (
	"bytes"
	"context"
	"hash/crc32"
	"io"

	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/sdk/connector"
)

// A file that is too large for one task is written in two steps. First, several tasks each encode a range of its rows
// as segments. Only then are the sizes known, which decide how the segments are combined into chunks.

// Segment describes a range of bytes of a file, or the index from which the file's footer describes earlier segments.
type Segment struct {
	URI     string `json:",omitempty"`
	Bytes   int64
	Sum     uint32
	IsIndex bool `json:",omitempty"`
}

// Holds reports whether data is the segment's content.
func (s Segment) Holds(data []byte) bool {
	return int64(len(data)) == s.Bytes && crc32.ChecksumIEEE(data) == s.Sum
}

// joinableFormat returns the sink's format if that is columnar and can be written in segments.
func (s *Output) joinableFormat() (*columnEncoder, format.Joinable) {
	enc, ok := s.contentEncoder().(*columnEncoder)
	if !ok || s.Block.FileOptions().Compression != "" {
		return nil, nil
	}
	joinable, _ := enc.format.(format.Joinable)
	return enc, joinable
}

// HasSegments reports whether the sink's files can be written in segments. Compressed lines can, because gzip and
// zstd streams can be concatenated.
func (s *Output) HasSegments() bool {
	if lines, ok := s.contentEncoder().(*lineEncoder); ok {
		return lines.newFile == nil
	}
	_, joinable := s.joinableFormat()
	return joinable != nil
}

// SegmentWriter encodes records as segments. Its Write method accepts the output of the sink's encoder. The caller
// must call Finish or Discard.
type SegmentWriter struct {
	fileGrouper
	store    func(number int, data []byte) error
	copy     *fragmentEmitter // may be nil
	segments []Segment

	uri     string
	file    io.WriteCloser // encodes records into pending; nil between files
	index   bytes.Buffer
	pending []byte
}

// NewSegmentWriter returns a writer that passes each segment to store, with its position in the result of Finish.
// The sink must have HasSegments.
func (s *Output) NewSegmentWriter(store func(number int, data []byte) error) *SegmentWriter {
	w := &SegmentWriter{store: store}
	w.fileGrouper = s.newGrouper(w)
	return w
}

func (w *SegmentWriter) writerFor(uri string, _ int) (io.Writer, error) {
	if w.file == nil || uri != w.uri {
		if err := w.startFile(uri); err != nil {
			return nil, err
		}
	}
	return w.file, nil
}

func (w *SegmentWriter) startFile(uri string) (err error) {
	if err := w.endFile(); err != nil {
		return err
	}
	w.uri = uri
	content := writerFunc(w.appendContent)
	if enc, joinable := w.output.joinableFormat(); joinable != nil {
		w.file = &columnFileWriter{joinable.CreateSegment(content, &w.index, enc.fields)}
		return nil
	}
	w.file, err = newContentWriter(w.output.Block, w.output.contentEncoder(), content)
	return err
}

// segmentBytes limits the size of a segment. A staged chunk can exceed the size that it needs by that much.
func (s *Output) segmentBytes() int {
	if s.Block.IsStaged() && !s.Block.IsStagedTable() {
		return int(max(s.Block.Connector.Staging.MinChunkBytes/2, 1))
	}
	return fragmentBytes
}

func (w *SegmentWriter) appendContent(p []byte) error {
	full := w.output.segmentBytes()
	for len(p) > 0 {
		n := min(len(p), full-len(w.pending))
		w.pending, p = append(w.pending, p[:n]...), p[n:]
		if len(w.pending) < full {
			continue
		}
		if err := w.emit(w.pending, false); err != nil {
			return err
		}
		w.pending = w.pending[:0]
	}
	return nil
}

func (w *SegmentWriter) emit(data []byte, isIndex bool) error {
	if len(data) == 0 {
		return nil
	}
	segment := Segment{URI: w.uri, Bytes: int64(len(data)), Sum: crc32.ChecksumIEEE(data), IsIndex: isIndex}
	w.segments = append(w.segments, segment)
	if w.copy != nil {
		if err := w.copy.emitSegment(segment, data); err != nil {
			return err
		}
	}
	return w.store(len(w.segments)-1, data)
}

func (w *SegmentWriter) endFile() error {
	file := w.file
	if file == nil {
		return nil
	}
	w.file = nil
	if err := file.Close(); err != nil {
		return err
	}
	if err := w.emit(w.pending, false); err != nil {
		return err
	}
	w.pending = w.pending[:0]
	defer w.index.Reset()
	return w.emit(w.index.Bytes(), true)
}

// Finish returns the segments. Those of each file are consecutive and in order.
func (w *SegmentWriter) Finish() ([]Segment, error) {
	if err := w.flush(); err != nil {
		w.Discard()
		return nil, err
	}
	if err := w.endFile(); err != nil {
		return nil, err
	}
	return w.segments, nil
}

// Discard releases the writer.
func (w *SegmentWriter) Discard() {
	if w.file != nil {
		_ = w.file.Close() // waits for the encoder to finish
		w.file = nil
	}
	w.discard()
}

// FileHeader returns the bytes that precede the segments of a file.
func (s *Output) FileHeader() ([]byte, error) {
	if _, joinable := s.joinableFormat(); joinable != nil {
		return joinable.FileHeader(), nil
	}
	enc := s.contentEncoder()
	if len(enc.header()) == 0 {
		return nil, nil
	}
	var header bytes.Buffer
	w, err := newContentWriter(s.Block, enc, &header)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(enc.header()); err != nil {
		return nil, err
	}
	err = w.Close()
	return header.Bytes(), err
}

// FileFooter returns the bytes that follow the segments of a file. index is the concatenation of their indexes.
func (s *Output) FileFooter(index []byte) ([]byte, error) {
	enc, joinable := s.joinableFormat()
	if joinable == nil {
		return nil, nil
	}
	return joinable.FileFooter(index, enc.fields)
}

// StageChunk stages one chunk of a file that is written in segments.
func (s *StagedSink) StageChunk(ctx context.Context, c connector.Chunk) (Staged, error) {
	u := newUploader(ctx, s)
	if err := u.add(c); err != nil {
		u.discard()
		return Staged{}, err
	}
	return u.finish()
}
