package arrow

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"sort"

	flatbuffers "github.com/google/flatbuffers/go"
)

// Places in the table Footer of https://github.com/apache/arrow/blob/main/format/File.fbs
const (
	footerDictionaries, footerBatches = 8, 10
	blockSize                         = 24 // its offset, and the lengths of its head and its body, each at a multiple of 8
)

// reorder makes a stream of a file of Polars. Its schema lacks the mark and the length that stand before a message, and its
// dictionaries stand behind the batches. The footer, of so many bytes, says where the messages are.
func (s *stream) reorder(footer int64) (err error) {
	mark := make([]byte, len(StreamMagic))
	if _, err := s.in.ReadAt(mark, s.from); err != nil || string(mark) == StreamMagic {
		return err
	}
	defer func() {
		if p := recover(); p != nil { // an offset outside of the footer
			err = fmt.Errorf("%w: %v", errHead, p)
		}
	}()
	table := flatbuffers.Table{Bytes: make([]byte, footer)}
	if _, err := s.in.ReadAt(table.Bytes, s.to); err != nil {
		return err
	}
	table.Pos = flatbuffers.GetUOffsetT(table.Bytes)
	var blocks []*io.SectionReader
	schemaEnd := s.to
	for _, slot := range []flatbuffers.VOffsetT{footerDictionaries, footerBatches} {
		start, n := vector(&table, slot, blockSize)
		for i := range n {
			block := start + flatbuffers.UOffsetT(i*blockSize)
			at, size := table.GetInt64(block), int64(table.GetUint32(block+8))+table.GetInt64(block+16)
			if at <= s.from || size <= 0 || size > s.to-at {
				return errHead
			}
			blocks, schemaEnd = append(blocks, io.NewSectionReader(s.in, at, size)), min(schemaEnd, at)
		}
	}
	frame := binary.LittleEndian.AppendUint32([]byte(StreamMagic), uint32(schemaEnd-s.from))
	all := &joined{}
	all.add(io.NewSectionReader(bytes.NewReader(frame), 0, int64(len(frame))), io.NewSectionReader(s.in, s.from, schemaEnd-s.from))
	if all.add(blocks...); all.size > s.to { // blocks that overlap
		return errHead
	}
	s.in, s.from, s.to = all, 0, all.size
	return nil
}

// joined reads parts of files as one.
type joined struct {
	parts  []*io.SectionReader
	starts []int64
	size   int64
}

func (j *joined) add(parts ...*io.SectionReader) {
	for _, p := range parts {
		j.parts, j.starts, j.size = append(j.parts, p), append(j.starts, j.size), j.size+p.Size()
	}
}

// ReadAt implements io.ReaderAt.
func (j *joined) ReadAt(b []byte, at int64) (n int, err error) {
	for n < len(b) && at < j.size && err == nil {
		i := sort.Search(len(j.starts), func(i int) bool { return j.starts[i] > at }) - 1
		within := at - j.starts[i]
		var got int
		got, err = j.parts[i].ReadAt(b[n:][:min(int64(len(b)-n), j.parts[i].Size()-within)], within)
		n, at = n+got, at+int64(got)
	}
	if n < len(b) && err == nil {
		err = io.EOF
	}
	return n, err
}
