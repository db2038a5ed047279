package parquet

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/vector/kernel"
)

// maxPage is the maximum decompressed size of a page in bytes. Writers typically target 1 MiB, and DuckDB ends a
// page at 100 MiB.
const maxPage = 128 << 20

// maxRows is the maximum number of rows in a page. This limit is needed in addition to maxPage, because runs of
// nulls or equal values take almost no space, so a small page can hold any number of rows.
const maxRows = maxPage / 4

// storage is the state that the columns of a file share while they are read.
type storage struct {
	in io.ReaderAt
}

// sharedZstd returns the decoder for all files, because setting one up takes longer than reading a small file.
var sharedZstd = sync.OnceValues(func() (*zstd.Decoder, error) {
	return zstd.NewReader(nil, zstd.WithDecoderConcurrency(0), zstd.WithDecoderMaxMemory(maxPage))
})

// pageReader reads the pages of one column chunk.
//
// parquet-go's page reader is not used, because it allocates as much memory as a page header declares. A few corrupt
// bytes can make it allocate gigabytes.
type pageReader struct {
	*storage
	codec         pqformat.CompressionCodec
	offset        int64 // offset of the next page
	end           int64
	remainingRows int // number of rows in the unread pages; for lists, the number of elements

	headerReader  *bufio.Reader
	headerDecoder *thrift.Decoder
}

// rawPage is a page that has been decompressed but not decoded.
type rawPage struct {
	head   pqformat.PageHeader
	offset int64 // of the data in the file
	rows   int   // -1 for a dictionary page
	// repLevels and defLevels are the encoded repetition and definition levels. repLevels marks the entries that
	// start a row, and is nil if every entry does. defLevels marks the non-null entries, and is nil if every entry
	// is non-null.
	repLevels, defLevels []byte
	data                 []byte
	buf                  *[]byte // buffer that backs the slices above
}

func (s *storage) newPageReader(c *chunkMetadata, rows int) *pageReader {
	return &pageReader{storage: s, codec: c.codec, offset: c.place.From, end: c.place.To, remainingRows: rows}
}

// next returns the header of the next data or dictionary page.
func (s *pageReader) next() (*rawPage, error) {
	if s.headerReader == nil {
		s.headerReader = bufio.NewReaderSize(nil, 256)
		s.headerDecoder = thrift.NewDecoder((&thrift.CompactProtocol{}).NewReader(s.headerReader))
	}
	for s.offset < s.end {
		section := io.NewSectionReader(s.in, s.offset, s.end-s.offset)
		s.headerReader.Reset(section)
		p := &rawPage{}
		if err := s.headerDecoder.Decode(&p.head); err != nil {
			return nil, err
		}
		read, err := section.Seek(0, io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		s.offset += read - int64(s.headerReader.Buffered())
		p.offset = s.offset
		size := int64(p.head.CompressedPageSize)
		if size < 0 || size > s.end-s.offset {
			return nil, errors.New("page extends past the end of its column chunk")
		}
		s.offset += size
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
		if p.rows < -1 || p.rows > s.remainingRows {
			return nil, fmt.Errorf("page has %d rows, but only %d remain in its column chunk", p.rows, s.remainingRows)
		}
		if p.rows > maxRows {
			return nil, tooLarge("%d rows", p.rows, maxRows)
		}
		s.remainingRows -= max(p.rows, 0)
		return p, nil
	}
	return nil, io.ErrUnexpectedEOF
}

// load reads and decompresses a page. levelKinds is the number of level sequences that the column has: 1 if it is
// nullable, and 2 if it holds lists.
func (s *pageReader) load(p *rawPage, levelKinds int) error {
	if n := p.head.UncompressedPageSize; n < 0 || n > maxPage {
		return tooLarge("%d MiB", int(n>>20), maxPage>>20)
	}
	compressed := getBuffer(int(p.head.CompressedPageSize))
	if _, err := s.in.ReadAt(*compressed, p.offset); err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	levelsSize, data := 0, *compressed // levelsSize is the size of the uncompressed prefix
	v2 := p.head.DataPageHeaderV2.V
	if p.head.Type == pqformat.DataPageV2 {
		repSize, defSize := int(v2.RepetitionLevelsByteLength), int(v2.DefinitionLevelsByteLength)
		if levelsSize = repSize + defSize; repSize < 0 || defSize < 0 || levelsSize > len(data) {
			return errors.New("page levels extend past the end of the page")
		}
		p.repLevels, p.defLevels = data[:repSize], data[repSize:levelsSize]
	}
	if s.codec != pqformat.Uncompressed && (p.head.Type != pqformat.DataPageV2 || !v2.IsCompressed.Valid || v2.IsCompressed.V) {
		p.buf = getBuffer(max(int(p.head.UncompressedPageSize)-levelsSize, 0))
		var err error
		if data, err = s.decompress(*p.buf, data[levelsSize:]); err != nil {
			return err
		}
		p.repLevels, p.defLevels = bytes.Clone(p.repLevels), bytes.Clone(p.defLevels)
		putBuffer(compressed)
	} else {
		p.buf, data = compressed, data[levelsSize:]
	}
	if p.head.Type == pqformat.DataPage {
		for range levelKinds {
			if len(data) < 4 {
				return io.ErrUnexpectedEOF
			}
			n := readWord(data[:4])
			if data = data[4:]; n > uint64(len(data)) {
				return io.ErrUnexpectedEOF
			}
			p.repLevels, p.defLevels, data = p.defLevels, data[:n], data[n:]
		}
	}
	p.data = data
	return nil
}

func tooLarge(unit string, n, limit int) error {
	return errs.E(errs.Exhausted, op, "page is too large: "+unit, n).
		WithHint("rewrite the file with smaller pages or row groups; the page limit is "+unit, limit)
}

// decompress decompresses src into dst. The length of dst must be the size that the page header declares.
func (s *pageReader) decompress(dst, src []byte) ([]byte, error) {
	if len(src) == 0 {
		return nil, nil
	}
	size := len(dst)
	var err error
	switch s.codec {
	case pqformat.Zstd:
		var d *zstd.Decoder
		if d, err = sharedZstd(); err == nil {
			dst, err = d.DecodeAll(src, dst[:0])
		}
	case pqformat.Snappy:
		err = kernel.DecodeSnappy(dst, src)
	default:
		dst, err = parquet.LookupCompressionCodec(s.codec).Decode(dst, src)
	}
	if err == nil && len(dst) != size {
		err = fmt.Errorf("page should decompress to %d bytes, got %d", size, len(dst))
	}
	return dst, err
}
