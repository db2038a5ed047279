package files

import (
	"bufio"
	"encoding/binary"
	"io"
	"slices"
)

// Tasks encode a large part as fragments, which Output.Join concatenates. A fragment is its kind in one byte, followed
// by a piece (see cutPiece). Fragments describe themselves, so a repeated task may write other ones.
const (
	fragmentVerbatim = iota // bytes of the part
	fragmentSegment         // a segment of the named file
	fragmentIndex           // the index of that file's preceding segments
	fragmentContent         // bytes of the named file, which needs no header or footer
)

// fragmentBytes is the usual size of a fragment.
const fragmentBytes = 1 << 20

// FragmentWriter encodes records as fragments. The caller must call End or Discard.
type FragmentWriter interface {
	// Write accepts the output of the sink's encoder.
	io.Writer
	End() error
	Discard()
}

// IsPlain reports whether the output's part is just a header and its records, and so needs no fragments.
func (s *Output) IsPlain() bool {
	lines, ok := s.contentEncoder().(*lineEncoder)
	return s.Encoder == nil || ok && lines.newFile == nil && len(s.Block.Files) == 0 && s.Block.FileOptions().Compression == ""
}

// fragmentEmitter passes fragments to a function, which must not retain them.
type fragmentEmitter struct {
	to  func(fragment []byte) error
	buf []byte
}

func (e *fragmentEmitter) emit(kind byte, name string, data []byte) error {
	e.buf = append(e.buf[:0], kind)
	e.buf = append(binary.LittleEndian.AppendUint32(e.buf, uint32(len(name))), name...)
	e.buf = append(binary.LittleEndian.AppendUint32(e.buf, uint32(len(data))), data...)
	return e.to(e.buf)
}

func (e *fragmentEmitter) emitContent(uri string, content []byte) error {
	for data := range slices.Chunk(content, fragmentBytes) {
		if err := e.emit(fragmentContent, withoutScheme(uri), data); err != nil {
			return err
		}
	}
	return nil
}

// CopyTo makes the writer also pass its segments to a function, as fragments.
func (w *SegmentWriter) CopyTo(to func(fragment []byte) error) { w.copy = &fragmentEmitter{to: to} }

// CopyTo makes the writer also pass its files to a function, as fragments.
func (w *StagedWriter) CopyTo(to func(fragment []byte) error) { w.copy = &fragmentEmitter{to: to} }

func (e *fragmentEmitter) emitSegment(segment Segment, data []byte) error {
	if segment.IsIndex {
		return e.emit(fragmentIndex, withoutScheme(segment.URI), data)
	}
	return e.emit(fragmentSegment, withoutScheme(segment.URI), data)
}

// EncodeSegments returns a writer for a range of the records of some files. The output must have HasSegments.
func (s *Output) EncodeSegments(to func(fragment []byte) error) FragmentWriter {
	w := s.NewSegmentWriter(func(int, []byte) error { return nil })
	w.CopyTo(to)
	return &segmentFragments{w}
}

type segmentFragments struct{ *SegmentWriter }

func (w *segmentFragments) End() error {
	_, err := w.Finish()
	return err
}

// EncodeFiles returns a writer for all records of some files.
func (s *Output) EncodeFiles(to func(fragment []byte) error) (FragmentWriter, error) {
	out := &fragmentEmitter{to: to}
	content := NewBlockWriter(func(data []byte) error { return out.emit(fragmentVerbatim, "", data) })
	part, err := NewPartWriter(s.Block, content, s.Encoder, true)
	if err != nil {
		return nil, err
	}
	if archive, ok := part.fileWriter.(*archiveWriter); ok {
		archive.isPartial = true
	}
	return &fileFragments{part, content}, nil
}

type fileFragments struct {
	*PartWriter
	content *bufio.Writer
}

func (w *fileFragments) Write(records []byte) (int, error) { return len(records), w.Append(records, 0) }

func (w *fileFragments) End() error {
	if err := w.PartWriter.End(); err != nil {
		return err
	}
	return w.content.Flush()
}

// NewBlockWriter returns a writer that passes its input to a function, in blocks that suit a shuffle file.
func NewBlockWriter(to func(block []byte) error) *bufio.Writer {
	return bufio.NewWriterSize(writerFunc(func(p []byte) error {
		for block := range slices.Chunk(p, fragmentBytes) {
			if err := to(block); err != nil {
				return err
			}
		}
		return nil
	}), fragmentBytes)
}
