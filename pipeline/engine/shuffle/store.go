// Package shuffle stores the outputs of a batch run's tasks on the node that produced them, and reads them back on
// any node.
//
// A task attempt writes blocks to numbered channels, and a channel may be divided into partitions. The package
// guarantees the following:
//
//   - An attempt's blocks become readable together, when it commits.
//   - The blocks of a partition are read in the order in which they were written.
//   - A damaged, truncated or missing block is reported as a *LostError, and never returned.
//
// The blocks are in scratch files, which have no name and disappear with the process, unless they are deleted earlier
// (delete.go). The index is in memory. The package also encodes rows as blocks (batches.go) and divides them among
// partitions (partition.go). It never opens a connection.
package shuffle

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"math"
	"slices"
	"sort"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
)

// ID identifies one channel of one task attempt. A run never uses an attempt number twice for a task.
type ID struct{ Stage, Task, Attempt, Channel int32 }

// On disk and on the wire, a block follows a header with its length and its CRC-32C, both 32 bits and little-endian.
// A header with a special length ends the blocks of an ID. In place of the checksum it has the complement of the
// number of blocks, so that a zeroed region of a file is not mistaken for the end.
const (
	headerSize    = 8
	lengthEnd     = 0
	lengthMissing = math.MaxUint32
	maxBlock      = 1 << 30
)

func checksum(block []byte) uint32 { return crc32.Checksum(block, crc32.MakeTable(crc32.Castagnoli)) }

// Store holds the outputs of one process. It is safe for concurrent use.
type Store struct {
	space scratch.Space

	mu      sync.Mutex
	files   []*file
	idle    []*file // files that no Writer is using
	outputs map[ID]output
}

// file is a scratch file to which one Writer at a time appends.
type file struct {
	mu sync.RWMutex
	scratch.File
	end int64 // end of the last committed block
	// used counts the bytes that outputs have in each scratch.BlockSize of the file. Like end, it is written under mu.
	used []int32
}

type output struct {
	file   *file
	blocks []extent // sorted by partition
}

// extent locates a block, including its header.
type extent struct {
	partition int32
	size      uint32
	offset    int64
}

// NewStore returns an empty store whose files are in space.
func NewStore(space scratch.Space) *Store { return &Store{space: space, outputs: map[ID]output{}} }

// Close deletes all outputs. No Writer may be open.
func (s *Store) Close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, f := range s.files {
		f.mu.Lock()
		err = errors.Join(err, f.Close())
		f.mu.Unlock()
	}
	s.files, s.idle, s.outputs = nil, nil, map[ID]output{}
	return err
}

func (s *Store) takeFile() (*file, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := len(s.idle) - 1; n >= 0 {
		f := s.idle[n]
		s.idle = s.idle[:n]
		return f, nil
	}
	f, err := s.space.New()
	if err != nil {
		return nil, err
	}
	s.files = append(s.files, &file{File: f})
	return s.files[len(s.files)-1], nil
}

// Writer writes the output of one task attempt. It is safe for concurrent use.
type Writer struct {
	store *Store
	id    ID

	mu       sync.Mutex
	file     *file // nil until the first block
	written  int64 // offset of buf in the file
	buf      []byte
	channels map[int32][]extent
}

// Blocks below smallBlock bytes are buffered until bufferSize bytes can be written at once.
const (
	smallBlock = 64 << 10
	bufferSize = 256 << 10
)

// NewWriter starts the output of the attempt that id names, ignoring its channel. The caller must close the Writer.
func (s *Store) NewWriter(id ID) *Writer {
	return &Writer{store: s, id: id, channels: map[int32][]extent{}}
}

// Append adds a non-empty block to a partition of a channel, and does not retain it.
//
// Errors: Exhausted if the disk is full.
func (w *Writer) Append(channel, partition int, block []byte) (err error) {
	const op = "write shuffle file"
	if len(block) == 0 || len(block) > maxBlock {
		return errs.E(errs.Internal, op, "invalid block size %d", len(block))
	}
	sum := checksum(block)
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.file == nil {
		if w.file, err = w.store.takeFile(); err != nil {
			return errs.Wrap(op, err)
		}
		w.written = w.file.end
	}
	w.channels[int32(channel)] = append(w.channels[int32(channel)], extent{int32(partition), uint32(headerSize + len(block)), w.written + int64(len(w.buf))})
	w.buf = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(w.buf, uint32(len(block))), sum)
	if len(block) < smallBlock {
		if w.buf = append(w.buf, block...); len(w.buf) < bufferSize {
			return nil
		}
		block = nil
	}
	return errs.Wrap(op, w.flush(block))
}

// flush writes the buffer, followed by more.
func (w *Writer) flush(more []byte) error {
	w.file.mu.Lock()
	defer w.file.mu.Unlock()
	for _, p := range [][]byte{w.buf, more} {
		if len(p) == 0 {
			continue
		}
		if _, err := w.file.WriteAt(p, w.written); err != nil {
			return err
		}
		w.written += int64(len(p))
	}
	w.buf = w.buf[:0]
	return nil
}

// Commit makes the blocks readable, and returns the number of bytes in each channel that has any.
func (w *Writer) Commit() (map[int]int64, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.file == nil {
		return nil, nil
	}
	if err := w.flush(nil); err != nil {
		return nil, errs.Wrap("write shuffle file", err)
	}
	w.file.commit(w.written, w.channels)
	sizes := map[int]int64{}
	for channel, blocks := range w.channels {
		slices.SortStableFunc(blocks, func(a, b extent) int { return cmp.Compare(a.partition, b.partition) })
		for _, b := range blocks {
			sizes[int(channel)] += int64(b.size)
		}
	}
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	for channel, blocks := range w.channels {
		w.id.Channel = channel
		w.store.outputs[w.id] = output{w.file, blocks}
	}
	return sizes, nil
}

// Close ends the attempt. If it has not committed, the next Writer reuses its space.
func (w *Writer) Close() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.file == nil {
		return
	}
	w.store.mu.Lock()
	defer w.store.mu.Unlock()
	w.store.idle, w.file = append(w.store.idle, w.file), nil
}

// PartitionRange returns the number that selects the partitions [from, to) in place of a single one. The range must not
// be empty.
func PartitionRange(from, to int) int { return from | (to-from-1)<<32 }

// Open returns the blocks of one partition or PartitionRange of each ID, in the form that a Reader expects.
func (s *Store) Open(ids []ID, partition int) io.Reader {
	return &stream{store: s, ids: ids, partition: int32(partition), further: int32(partition >> 32)}
}

// stream reads stored blocks directly into the caller's buffer.
type stream struct {
	store     *Store
	ids       []ID
	partition int32
	further   int32 // the number of following partitions that are selected too

	list    []byte // see allPartitions
	file    *file
	blocks  []extent
	offset  int64 // bytes of blocks[0] that have been read
	trailer []byte
}

// Read implements io.Reader.
func (s *stream) Read(p []byte) (n int, err error) {
	for n < len(p) {
		switch {
		case len(s.list) > 0:
			k := copy(p[n:], s.list)
			n, s.list = n+k, s.list[k:]
		case len(s.blocks) > 0:
			b := s.blocks[0]
			part := p[n:min(int64(len(p)), int64(n)+int64(b.size)-s.offset)]
			s.file.mu.RLock()
			k, err := s.file.ReadAt(part, b.offset+s.offset)
			s.file.mu.RUnlock()
			if k < len(part) {
				return n, errs.E(errs.Corrupt, "read shuffle file", "got %d of %d bytes: %s", k, len(part), err) // must not match io.EOF
			}
			if n, s.offset = n+len(part), s.offset+int64(len(part)); s.offset == int64(b.size) {
				s.blocks, s.offset = s.blocks[1:], 0
			}
		case len(s.trailer) > 0:
			k := copy(p[n:], s.trailer)
			n, s.trailer = n+k, s.trailer[k:]
		case len(s.ids) > 0:
			s.openNext()
		default:
			return n, io.EOF
		}
	}
	return n, nil
}

func (s *stream) openNext() {
	s.store.mu.Lock()
	out, ok := s.store.outputs[s.ids[0]]
	s.store.mu.Unlock()
	from := sort.Search(len(out.blocks), func(i int) bool { return out.blocks[i].partition >= s.partition })
	to := sort.Search(len(out.blocks), func(i int) bool { return out.blocks[i].partition > s.partition+s.further })
	s.ids, s.file, s.blocks = s.ids[1:], out.file, out.blocks[from:to]
	length, count := uint32(lengthEnd), ^uint32(to-from)
	if !ok {
		length = lengthMissing
	} else if s.partition == allPartitions {
		s.list, s.blocks = partitionList(out.blocks), out.blocks
		count = ^uint32(1 + len(out.blocks))
	}
	s.trailer = binary.LittleEndian.AppendUint32(binary.LittleEndian.AppendUint32(nil, length), count)
}
