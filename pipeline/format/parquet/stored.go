package parquet

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/bits"
	"sync"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/errs"
)

// maxPage is the most bytes that a page may have when it is decompressed. Writers aim at 1 MiB, and
// DuckDB ends a page at 100 MiB.
const maxPage = 128 << 20

// maxRows is the most rows that a page may have. Runs of nulls and of equal values take no bytes.
const maxRows = maxPage / 4

// storage is what the columns of a file share while they are read.
type storage struct {
	in   io.ReaderAt
	zstd *zstd.Decoder // several goroutines may use it
}

// Buffers are shared by all files, because the kernel takes longer to give fresh memory than a page takes to decompress.
var (
	buffers [4 * 64]sync.Pool // of *[]byte, by size class
	slots   sync.Pool         // of *[]int32: indexes of dictionaries
)

// sizeClass returns the pool for a size, and the capacity of its buffers. Each power of two has four.
func sizeClass(size int) (class, capacity int) {
	shift := max(bits.Len(uint(size))-3, 8)
	steps := (size + 1<<shift - 1) >> shift
	return 4*(shift-8) + steps, steps << shift
}

func (*storage) get(size int) *[]byte {
	class, capacity := sizeClass(size)
	b, _ := buffers[class].Get().(*[]byte)
	if b == nil {
		return new(make([]byte, size, capacity))
	}
	*b = (*b)[:size]
	return b
}

func (*storage) put(b *[]byte) {
	class, _ := sizeClass(cap(*b))
	buffers[class].Put(b)
}

// stored reads the pages of one column of a row group.
//
// The library has a reader of pages, too. It takes as much memory as a page says that it needs, so a
// few wrong bytes were enough for gigabytes.
type stored struct {
	*storage
	codec pqformat.CompressionCodec
	at    int64 // of the next page
	end   int64
	rows  int // in pages that were not read yet; of lists, their elements

	head *bufio.Reader
	thin *thrift.Decoder
}

// storedPage is a page without compression.
type storedPage struct {
	head pqformat.PageHeader
	rows int // -1 for a dictionary
	// repeats and levels say which values begin a row, and which are there; nil where all do.
	repeats, levels []byte
	data            []byte
	buf             *[]byte // holds them
}

func (s *storage) column(c *pqformat.ColumnMetaData, rows int) *stored {
	p := &stored{storage: s, codec: c.Codec, at: c.DataPageOffset, rows: rows, head: bufio.NewReaderSize(nil, 1<<10)}
	if d := c.DictionaryPageOffset; d > 0 && d < p.at {
		p.at = d
	}
	p.end = p.at + c.TotalCompressedSize
	p.thin = thrift.NewDecoder((&thrift.CompactProtocol{}).NewReader(p.head))
	return p
}

// next returns the next page that holds rows or a dictionary. levels is how many kinds of levels the
// column has: 1 if rows can be null, 2 if they are lists.
func (s *stored) next(levels int) (*storedPage, error) {
	for s.at < s.end {
		section := io.NewSectionReader(s.in, s.at, s.end-s.at)
		s.head.Reset(section)
		p := &storedPage{}
		if err := s.thin.Decode(&p.head); err != nil {
			return nil, err
		}
		read, err := section.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		s.at += read - int64(s.head.Buffered())
		at, size := s.at, int64(p.head.CompressedPageSize)
		if size < 0 || size > s.end-s.at {
			return nil, errors.New("a page is longer than its column")
		}
		s.at += size
		switch p.head.Type {
		case pqformat.DictionaryPage:
			p.rows = -1
		case pqformat.DataPage:
			p.rows = int(p.head.DataPageHeader.V.NumValues)
		case pqformat.DataPageV2:
			p.rows = int(p.head.DataPageHeaderV2.V.NumValues)
		default:
			continue
		}
		if p.rows < -1 || p.rows > s.rows {
			return nil, fmt.Errorf("a page has %d rows, and %d are left", p.rows, s.rows)
		}
		if p.rows > maxRows {
			return nil, tooLarge("%d rows", p.rows, maxRows)
		}
		s.rows -= max(p.rows, 0)
		return p, s.load(p, at, levels)
	}
	return nil, io.ErrUnexpectedEOF
}

// load reads and decompresses a page.
func (s *stored) load(p *storedPage, at int64, kinds int) error {
	if n := p.head.UncompressedPageSize; n < 0 || n > maxPage {
		return tooLarge("%d MiB", int(n>>20), maxPage>>20)
	}
	packed := s.get(int(p.head.CompressedPageSize))
	if _, err := s.in.ReadAt(*packed, at); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	plain, data := 0, *packed // bytes that are never compressed
	v2 := p.head.DataPageHeaderV2.V
	if p.head.Type == pqformat.DataPageV2 {
		repeated, levels := int(v2.RepetitionLevelsByteLength), int(v2.DefinitionLevelsByteLength)
		if plain = repeated + levels; repeated < 0 || levels < 0 || plain > len(data) {
			return errors.New("the levels of a page are longer than the page")
		}
		p.repeats, p.levels = data[:repeated], data[repeated:plain]
	}
	if s.codec != pqformat.Uncompressed && (p.head.Type != pqformat.DataPageV2 || !v2.IsCompressed.Valid || v2.IsCompressed.V) {
		p.buf = s.get(max(int(p.head.UncompressedPageSize)-plain, 0))
		var err error
		if data, err = s.unpack(*p.buf, data[plain:]); err != nil {
			return err
		}
		p.repeats, p.levels = bytes.Clone(p.repeats), bytes.Clone(p.levels)
		s.put(packed)
	} else {
		p.buf, data = packed, data[plain:]
	}
	if p.head.Type == pqformat.DataPage {
		for range kinds {
			if len(data) < 4 {
				return io.ErrUnexpectedEOF
			}
			n := word(data[:4])
			if data = data[4:]; n > uint64(len(data)) {
				return io.ErrUnexpectedEOF
			}
			p.repeats, p.levels, data = p.levels, data[:n], data[n:]
		}
	}
	p.data = data
	return nil
}

func tooLarge(unit string, n, most int) error {
	return errs.E(errs.Exhausted, op, "a page has "+unit, n).
		WithHint("write the file again with smaller pages or row groups: a page may have "+unit, most)
}

// unpack decompresses src into dst, which has the length that the page tells.
func (s *stored) unpack(dst, src []byte) ([]byte, error) {
	if len(src) == 0 {
		return nil, nil
	}
	size := len(dst)
	var err error
	switch s.codec {
	case pqformat.Zstd:
		dst, err = s.zstd.DecodeAll(src, dst[:0])
	case pqformat.Snappy:
		if n, err := snappy.DecodedLen(src); err != nil || n != size {
			return nil, fmt.Errorf("a page of %d bytes unpacks to %d: %w", size, n, err)
		}
		dst, err = snappy.Decode(dst, src)
	default:
		dst, err = parquet.LookupCompressionCodec(s.codec).Decode(dst, src)
	}
	if err == nil && len(dst) != size {
		err = fmt.Errorf("a page of %d bytes unpacks to %d", size, len(dst))
	}
	return dst, err
}
