package barn

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"os"
	"time"

	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// raft-wal 0.4.1 cannot recover from a power failure during segment rotation. The append that fills a segment also
// writes the segment's index, but the segment list is updated later, in the background. If the log is opened between
// these two steps, its last segment permanently rejects appends with "segment is sealed". This happens even if the
// append and the index were torn and never committed. repairTail performs the missing recovery: it either completes
// the rotation or discards the torn append.
//
// The file format is defined in raft-wal's segment/format.go. A 32-byte header is followed by frames. Each frame has
// an 8-byte header (type, 3 unused bytes, and a little-endian length or CRC) and a payload padded to a multiple of 8
// bytes. A commit frame holds the CRC-32C of all data since the previous commit frame.

const (
	segmentHeader = 32
	frameHeader   = 8
	frameEntry    = 1
	frameIndex    = 2
	frameCommit   = 3
)

// repairTail repairs the last segment in dir. It must run before raft-wal opens the log.
func repairTail(dir string, meta *logMeta, files types.VFS, segmentSize int) error {
	st, err := meta.Load(dir)
	if err != nil {
		return err
	}
	if len(st.Segments) == 0 {
		orphans, err := segment.NewFiler(dir, files).List()
		if len(orphans) > 0 {
			return errors.New("the list of segments is missing")
		}
		return err
	}
	tail := &st.Segments[len(st.Segments)-1]
	if !tail.SealTime.IsZero() {
		return nil
	}
	f, err := files.OpenWriter(dir, segment.FileName(*tail))
	if errors.Is(err, os.ErrNotExist) {
		return nil // raft-wal creates the file
	}
	if err != nil {
		return err
	}
	defer f.Close()
	data, err := readAll(f)
	if err != nil {
		return fmt.Errorf("read last segment: %w", err)
	}
	t := walkSegment(data)
	if err := settleTail(f, data, t); err != nil || t.indexAt == 0 || t.indexAt >= t.end {
		return err
	}
	return finishRotation(&st, meta, t, segmentSize)
}

// settleTail makes the last commit of a segment durable, and zeroes a torn append after it. If the previous process
// died before its sync, that commit is only in the page cache, but Raft acknowledges all that it finds in the log. The
// commit is written again, because a failed sync leaves its pages marked as clean.
func settleTail(f types.WritableFile, data []byte, t tailState) error {
	torn := bytes.TrimRight(data[t.end:], "\x00")
	clear(torn)
	if _, err := f.WriteAt(data[t.start:t.end+len(torn)], int64(t.start)); err != nil && err != io.EOF {
		return fmt.Errorf("rewrite last append: %w", err)
	}
	return f.Sync()
}

// finishRotation marks the tail segment as sealed and adds an empty segment after it. raft-wal creates the file for
// the new segment when it finds it missing.
func finishRotation(st *types.PersistentState, meta *logMeta, t tailState, segmentSize int) error {
	tail := &st.Segments[len(st.Segments)-1]
	tail.SealTime = time.Now()
	tail.IndexStart = uint64(t.indexAt + frameHeader)
	tail.MaxIndex = tail.BaseIndex + uint64(t.entries) - 1
	st.Segments = append(st.Segments, types.SegmentInfo{
		ID: st.NextSegmentID, BaseIndex: tail.MaxIndex + 1, MinIndex: tail.MaxIndex + 1,
		SizeLimit: uint32(segmentSize), Codec: wal.CodecBinaryV1, CreateTime: tail.SealTime,
	})
	st.NextSegmentID++
	return meta.CommitState(*st)
}

// tailState describes the contents of a segment.
type tailState struct {
	start   int // offset of the data that the last valid commit frame covers
	end     int // offset just after the last valid commit frame
	entries int // number of entries before end
	indexAt int // offset of the index frame, or 0 if there is none; the index is committed if indexAt < end
}

// walkSegment reads frames until it reaches zeros, an invalid frame or the end of the data. Like raft-wal, it
// verifies only the checksum of the last commit, because a power failure cannot tear an earlier commit.
func walkSegment(data []byte) (t tailState) {
	if len(data) < segmentHeader {
		return t
	}
	type commit struct{ start, at, entries int }
	var last, previous commit
	entries, begin := 0, 0
	for offset := segmentHeader; offset+frameHeader <= len(data); {
		n := 0
		switch data[offset] {
		case frameEntry:
			entries++
			n = int(binary.LittleEndian.Uint32(data[offset+4:]))
		case frameIndex:
			t.indexAt = offset
			n = int(binary.LittleEndian.Uint32(data[offset+4:]))
		case frameCommit:
			previous, last = last, commit{begin, offset, entries}
			begin = offset + frameHeader
		default:
			offset = len(data)
		}
		offset += frameHeader + (n+7)&^7
	}
	if last.at == 0 {
		return t
	}
	// If more frames follow the last commit, that commit had completed and needs no check.
	if begin+frameHeader > len(data) || data[begin] != frameEntry && data[begin] != frameIndex {
		sum := crc32.Checksum(data[last.start:last.at], crc32.MakeTable(crc32.Castagnoli))
		if sum != binary.LittleEndian.Uint32(data[last.at+4:]) {
			last = previous
		}
	}
	if last.at != 0 {
		t.start, t.end, t.entries = last.start, last.at+frameHeader, last.entries
	}
	return t
}

func readAll(f types.ReadableFile) ([]byte, error) {
	return io.ReadAll(io.NewSectionReader(f, 0, 1<<32))
}
