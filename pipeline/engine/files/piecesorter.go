package files

import (
	"bufio"
	"bytes"
	"cmp"
	"container/heap"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/scratch"
	"github.com/runink/runink/pipeline/spill"
)

// A piece holds consecutive records of one output file. It consists of the file's name and the records, each with a
// four-byte length prefix.

const piecePrefixSize = 4

// cutPiece splits the first piece off data.
func cutPiece(data []byte) (name, records, rest []byte) {
	name, rest = cutPrefixed(data)
	records, rest = cutPrefixed(rest)
	return name, records, rest
}

func cutPrefixed(data []byte) (field, rest []byte) {
	end := piecePrefixSize + int(binary.LittleEndian.Uint32(data))
	return data[piecePrefixSize:end], data[end:]
}

func appendPrefixed(dst, field []byte) []byte {
	return append(binary.LittleEndian.AppendUint32(dst, uint32(len(field))), field...)
}

const (
	// runBufferSize is the buffer size for reading and writing a sorted run.
	runBufferSize = 32 << 10
	// maxMergedRuns is the number of runs that are merged at a time. Their buffers take maxBufferedBytes.
	maxMergedRuns = maxBufferedBytes / runBufferSize
	// maxRunBytes limits a run if the budget does not.
	maxRunBytes = 256 << 20
)

// pieceSorter is a stable external merge sort of pieces by file name. It has at most two temporary files.
type pieceSorter struct {
	space    scratch.Space
	account  *spill.Account // may be nil
	runBytes int            // size at which the buffered pieces are written as a run, unless account lends more
	fanIn    int            // number of runs that are merged at a time

	blocks   []*[]byte // hold the buffered pieces
	places   []piecePlace
	buffered int
	borrowed int      // from account
	runs     *runFile // nil until the first run is written
}

// pieceFunc receives a piece. It must not retain its arguments.
type pieceFunc func(name, records []byte) error

func (s *pieceSorter) add(name, records []byte) error {
	size := 2*piecePrefixSize + len(name) + len(records)
	if len(s.blocks) == 0 || size > cap(*s.blocks[len(s.blocks)-1])-len(*s.blocks[len(s.blocks)-1]) {
		s.blocks = append(s.blocks, newPieceBlock(size))
	}
	number := len(s.blocks) - 1
	block := s.blocks[number]
	s.places = append(s.places, piecePlace{int32(number), int32(len(*block))})
	*block = appendPrefixed(appendPrefixed(*block, name), records)
	s.buffered += size
	if s.buffered < s.runBytes+s.borrowed {
		return nil
	}
	if s.account != nil && s.buffered < maxRunBytes && s.account.Reserve(int64(s.runBytes)) {
		s.borrowed += s.runBytes
		return nil
	}
	return s.spill()
}

// piecePlace locates a piece in pieceSorter.blocks.
type piecePlace struct{ block, offset int32 }

const pieceBlockBytes = 256 << 10

var idlePieceBlocks sync.Pool

// newPieceBlock returns an empty block with capacity for a piece. A large piece gets a block of its own size.
func newPieceBlock(size int) *[]byte {
	if size > pieceBlockBytes/4 {
		return new(make([]byte, 0, size))
	}
	if block, ok := idlePieceBlocks.Get().(*[]byte); ok {
		return block
	}
	return new(make([]byte, 0, pieceBlockBytes))
}

func (s *pieceSorter) pieceAt(p piecePlace) []byte { return (*s.blocks[p.block])[p.offset:] }

// drainBuffer passes the buffered pieces to yield in sorted order, and removes them.
func (s *pieceSorter) drainBuffer(yield pieceFunc) error {
	slices.SortFunc(s.places, func(a, b piecePlace) int {
		nameA, _ := cutPrefixed(s.pieceAt(a))
		nameB, _ := cutPrefixed(s.pieceAt(b))
		return cmp.Or(bytes.Compare(nameA, nameB), int(a.block-b.block), int(a.offset-b.offset))
	})
	for _, place := range s.places {
		name, records, _ := cutPiece(s.pieceAt(place))
		if err := yield(name, records); err != nil {
			return err
		}
	}
	for _, block := range s.blocks {
		if cap(*block) == pieceBlockBytes {
			*block = (*block)[:0]
			idlePieceBlocks.Put(block)
		}
	}
	s.blocks, s.places, s.buffered = nil, s.places[:0], 0
	return nil
}

func (s *pieceSorter) spill() (err error) {
	if s.runs == nil {
		if s.runs, err = newRunFile(s.space); err != nil {
			return err
		}
	}
	return s.runs.write(s.drainBuffer)
}

// drain passes all pieces to yield, sorted by name. Pieces with the same name keep their order, and may be joined.
func (s *pieceSorter) drain(yield pieceFunc) error {
	if s.runs == nil {
		return s.drainBuffer(yield)
	}
	if err := s.spill(); err != nil {
		return err
	}
	s.places = nil
	for len(s.runs.runs) > s.fanIn {
		if err := s.mergePass(); err != nil {
			return err
		}
	}
	return mergeRuns(s.runs.runs, yield)
}

// mergePass replaces each group of fanIn runs with one run.
func (s *pieceSorter) mergePass() error {
	merged, err := newRunFile(s.space)
	if err != nil {
		return err
	}
	old := s.runs
	s.runs = merged
	for group := range slices.Chunk(old.runs, s.fanIn) {
		if err = merged.write(func(yield pieceFunc) error { return mergeRuns(group, yield) }); err != nil {
			break
		}
	}
	return errs.Join(err, old.file.Close())
}

// close deletes the temporary file, and returns the borrowed memory.
func (s *pieceSorter) close() error {
	if s.borrowed > 0 {
		s.account.Release(int64(s.borrowed))
		s.borrowed = 0
	}
	if s.runs == nil {
		return nil
	}
	file := s.runs.file
	s.runs = nil
	return file.Close()
}

const opSort = "sort rows by output file"

// runFile is a temporary file of sorted runs.
type runFile struct {
	file scratch.File
	runs []*io.SectionReader
	size int64
}

func newRunFile(space scratch.Space) (*runFile, error) {
	file, err := space.New()
	if err != nil {
		return nil, errs.Wrap(opSort, err)
	}
	return &runFile{file: file}, nil
}

// write appends a run with the pieces that produce yields. It joins small pieces of the same file, so that the name
// is not repeated for every row.
func (f *runFile) write(produce func(pieceFunc) error) error {
	var (
		buf   []byte
		last  int // offset in buf of the last piece
		start = f.size
	)
	flush := func() error {
		n, err := f.file.WriteAt(buf, f.size)
		f.size, buf = f.size+int64(n), buf[:0]
		return errs.Wrap(opSort, err)
	}
	err := produce(func(name, records []byte) error {
		if len(buf) >= runBufferSize {
			if err := flush(); err != nil {
				return err
			}
		}
		if len(buf) > 0 {
			if lastName, rest := cutPrefixed(buf[last:]); bytes.Equal(lastName, name) {
				binary.LittleEndian.PutUint32(rest, uint32(len(rest)-piecePrefixSize+len(records)))
				buf = append(buf, records...)
				return nil
			}
		}
		last, buf = len(buf), appendPrefixed(appendPrefixed(buf, name), records)
		return nil
	})
	if err == nil {
		err = flush()
	}
	f.runs = append(f.runs, io.NewSectionReader(f.file, start, f.size-start))
	return err
}

// runCursor is a position in a run, between the name and the records of a piece.
type runCursor struct {
	in     *bufio.Reader
	number int // of the run; earlier runs hold earlier records
	name   []byte
}

// readPrefixed reads a length-prefixed field into dst. It returns io.EOF at the end of the run.
func (c *runCursor) readPrefixed(dst []byte) ([]byte, error) {
	prefix, err := c.in.Peek(piecePrefixSize)
	if err != nil {
		return dst, err
	}
	n := int(binary.LittleEndian.Uint32(prefix))
	_, _ = c.in.Discard(piecePrefixSize) // cannot fail after Peek
	dst = slices.Grow(dst[:0], n)[:n]
	_, err = io.ReadFull(c.in, dst)
	return dst, err
}

// cursorHeap implements heap.Interface.
type cursorHeap []*runCursor

func (h cursorHeap) Len() int      { return len(h) }
func (h cursorHeap) Swap(i, j int) { h[i], h[j] = h[j], h[i] }
func (h *cursorHeap) Push(c any)   { *h = append(*h, c.(*runCursor)) }

func (h cursorHeap) Less(i, j int) bool {
	return cmp.Or(bytes.Compare(h[i].name, h[j].name), h[i].number-h[j].number) < 0
}

func (h *cursorHeap) Pop() any {
	last := (*h)[len(*h)-1]
	*h = (*h)[:len(*h)-1]
	return last
}

// mergeRuns passes the pieces of the runs to yield in sorted order.
func mergeRuns(runs []*io.SectionReader, yield pieceFunc) (err error) {
	var cursors cursorHeap
	for i, run := range runs {
		c := &runCursor{in: bufio.NewReaderSize(run, runBufferSize), number: i}
		if c.name, err = c.readPrefixed(nil); err == nil {
			heap.Push(&cursors, c)
		} else if !errors.Is(err, io.EOF) {
			return WrapError(opSort, err)
		}
	}
	var records []byte
	for len(cursors) > 0 {
		c := cursors[0]
		if records, err = c.readPrefixed(records); err != nil {
			return WrapError(opSort, err)
		}
		if err := yield(c.name, records); err != nil {
			return err
		}
		switch c.name, err = c.readPrefixed(c.name); {
		case err == nil:
			heap.Fix(&cursors, 0)
		case errors.Is(err, io.EOF):
			heap.Pop(&cursors)
		default:
			return WrapError(opSort, err)
		}
	}
	return nil
}
