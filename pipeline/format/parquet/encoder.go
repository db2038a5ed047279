package parquet

import (
	"encoding/binary"
	"hash/crc32"
	"hash/maphash"
	"math/bits"
	"slices"
	"sort"
	"sync"

	"github.com/klauspost/compress/zstd"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/pipeline/format/columns"
)

// A page ends at the row where it reaches pageBytes of plain-encoded values, or pageLevels values and nulls. The
// limits matter because a reader holds one page of each column in memory.
const (
	pageBytes  = 256 << 10
	pageLevels = 64 << 10
)

// encoder encodes column chunks, one at a time. It writes version 1 data pages, which every reader supports.
type encoder struct {
	column     columnBytes // the current column, before it is converted to data
	shredder   shredder
	data       columnData
	dictionary dictionary
	zstd       *zstd.Encoder
	plain      []byte // the current page, uncompressed
	compressed []byte // the current page, compressed
}

// idleEncoders is a pool of encoders. It is shared by all files, so that a sink that writes thousands of small files
// does not allocate an encoder for each one.
var idleEncoders sync.Pool

func takeEncoder() (*encoder, error) {
	if e, ok := idleEncoders.Get().(*encoder); ok {
		return e, nil
	}
	z, err := zstd.NewWriter(nil, zstd.WithEncoderLevel(zstd.SpeedFastest), zstd.WithEncoderConcurrency(1), zstd.WithWindowSize(pageBytes),
		zstd.WithEncoderCRC(false), zstd.WithZeroFrames(true), zstd.WithAllLitEntropyCompression(true))
	return &encoder{zstd: z, dictionary: dictionary{seed: maphash.MakeSeed()}}, err
}

func (e *encoder) release() {
	if cap(e.column.extra) > 2*groupBytes { // A huge value must not stay in the pool.
		e.column.extra = nil
	}
	e.data.Data = nil // it may alias column
	idleEncoders.Put(e)
}

// appendChunk encodes e.data as pages, appends them to dst and describes them in meta. The offsets in meta are
// relative to the start of dst.
func (e *encoder) appendChunk(dst []byte, meta *pqformat.ColumnMetaData, l *leaf, rows int) (_ []byte, err error) {
	c := &e.data
	levels := max(len(c.defLevels), rows)
	*meta = pqformat.ColumnMetaData{
		Type: l.physical(), Codec: pqformat.Zstd, NumValues: int64(levels), Encoding: []pqformat.Encoding{pqformat.Plain, pqformat.RLE},
		Statistics: pqformat.Statistics{NullCount: int64(levels - c.count())}, PathInSchema: l.path,
	}
	distinct, useDictionary := &c.Values, l.physical() != pqformat.Boolean && e.dictionary.build(c)
	if useDictionary {
		distinct = &e.dictionary.Values
		meta.Encoding, meta.DictionaryPageOffset = append(meta.Encoding, pqformat.RLEDictionary), int64(len(dst))
		e.plain = appendPlain(e.plain[:0], distinct, 0, e.dictionary.count(), l.physical())
		head := pqformat.DictionaryPageHeader{NumValues: int32(e.dictionary.count()), Encoding: pqformat.Plain}
		if dst, err = e.appendPage(dst, meta, pqformat.PageHeader{Type: pqformat.DictionaryPage, DictionaryPageHeader: thrift.New(head)}); err != nil {
			return dst, err
		}
	}
	meta.Statistics.MinValue, meta.Statistics.MaxValue = bounds(distinct, l)
	meta.DataPageOffset = int64(len(dst))
	for from := (pageBoundary{}); from.level < levels && err == nil; {
		to := c.pageEnd(from, l, useDictionary)
		head := e.fillPage(from, to, l, useDictionary)
		dst, err = e.appendPage(dst, meta, pqformat.PageHeader{Type: pqformat.DataPage, DataPageHeader: thrift.New(head)})
		from = to
	}
	return dst, err
}

// pageBoundary is the position in a columnData at which a page starts or ends.
type pageBoundary struct{ level, value int }

// pageEnd returns the end of the page that starts at from.
func (c *columnData) pageEnd(from pageBoundary, l *leaf, useDictionary bool) pageBoundary {
	values := min(c.count()-from.value, pageLevels)
	switch {
	case useDictionary:
	case len(c.N) > 0:
		values = min(values, pageBytes/plainWidth(l.physical()))
	default:
		offsets := c.Offsets[from.value:]
		values = sort.Search(values, func(n int) bool { return int(offsets[n]-offsets[0])+4*n >= pageBytes })
	}
	if len(c.defLevels) == 0 {
		return pageBoundary{from.level + values, from.value + values}
	}
	to, maxDefLevel, valueLimit := from, l.maxDefLevel, from.value+values
	if valueLimit == c.count() {
		valueLimit++ // trailing nulls do not need a page of their own
	}
	for ; to.level < len(c.defLevels); to.level++ {
		full := to.value >= valueLimit || to.level-from.level >= pageLevels
		if full && (len(c.repLevels) == 0 || c.repLevels[to.level] == 0) {
			break
		}
		if c.defLevels[to.level] == maxDefLevel {
			to.value++
		}
	}
	return to
}

// fillPage encodes the levels and values between from and to into e.plain, and returns the page header.
func (e *encoder) fillPage(from, to pageBoundary, l *leaf, useDictionary bool) pqformat.DataPageHeader {
	c, page, levels := &e.data, e.plain[:0], to.level-from.level
	head := pqformat.DataPageHeader{
		NumValues: int32(levels), Encoding: pqformat.Plain, DefinitionLevelEncoding: pqformat.RLE, RepetitionLevelEncoding: pqformat.RLE,
		Statistics: pqformat.Statistics{NullCount: int64(levels - (to.value - from.value))},
	}
	if l.maxRepLevel > 0 {
		page = appendLengthPrefixed(page, func(b []byte) []byte {
			return appendRuns(b, c.repLevels[from.level:to.level], bits.Len8(l.maxRepLevel))
		})
	}
	if len(c.defLevels) > 0 {
		page = appendLengthPrefixed(page, func(b []byte) []byte {
			return appendRuns(b, c.defLevels[from.level:to.level], bits.Len8(l.maxDefLevel))
		})
	} else if l.field.Nullable {
		page = appendLengthPrefixed(page, func(b []byte) []byte { return appendRun(b, 1, levels, 1) })
	}
	if useDictionary {
		width := max(1, bits.Len(uint(e.dictionary.count()-1)))
		head.Encoding = pqformat.RLEDictionary
		e.plain = appendRuns(append(page, byte(width)), e.dictionary.codes[from.value:to.value], width)
	} else {
		e.plain = appendPlain(page, &c.Values, from.value, to.value, l.physical())
	}
	return head
}

// appendLengthPrefixed appends the output of add, preceded by its 4-byte length.
func appendLengthPrefixed(dst []byte, add func([]byte) []byte) []byte {
	start := len(dst)
	dst = add(append(dst, 0, 0, 0, 0))
	binary.LittleEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

// appendPage compresses the current page, appends its header and data to dst, and adds its size to meta.
func (e *encoder) appendPage(dst []byte, meta *pqformat.ColumnMetaData, head pqformat.PageHeader) ([]byte, error) {
	e.compressed = e.zstd.EncodeAll(e.plain, e.compressed[:0])
	head.UncompressedPageSize, head.CompressedPageSize, head.CRC = int32(len(e.plain)), int32(len(e.compressed)), int32(crc32.ChecksumIEEE(e.compressed))
	b, err := thrift.Marshal(&thrift.CompactProtocol{}, &head)
	meta.TotalUncompressedSize += int64(len(b) + len(e.plain))
	meta.TotalCompressedSize += int64(len(b) + len(e.compressed))
	return append(append(dst, b...), e.compressed...), err
}

// plainWidth returns the size in bytes of a number of type t. A boolean takes one byte in the statistics, but one
// bit in a page.
func plainWidth(t pqformat.Type) int {
	switch t {
	case pqformat.Boolean:
		return 1
	case pqformat.Int32, pqformat.Float:
		return 4
	}
	return 8
}

// appendPlain appends the values in [from, to) in the PLAIN encoding.
// https://github.com/apache/parquet-format/blob/master/Encodings.md#plain-plain--0
func appendPlain(dst []byte, v *columns.Values, from, to int, t pqformat.Type) []byte {
	le := binary.LittleEndian
	switch {
	case t == pqformat.ByteArray:
		for i := from; i < to; i++ {
			text := v.Text(int32(i))
			dst = append(le.AppendUint32(dst, uint32(len(text))), text...)
		}
		return dst
	case t == pqformat.FixedLenByteArray || t == pqformat.Int96:
		return append(dst, v.Data[v.Offsets[from]:v.Offsets[to]]...)
	case t == pqformat.Boolean:
		return appendBits(dst, v.N[from:to], 1)
	}
	start, size := len(dst), (to-from)*plainWidth(t)
	dst = slices.Grow(dst, size)[:start+size]
	if out := dst[start:]; plainWidth(t) == 4 {
		for i, x := range v.N[from:to] {
			le.PutUint32(out[i*4:], uint32(x))
		}
	} else {
		for i, x := range v.N[from:to] {
			le.PutUint64(out[i*8:], x)
		}
	}
	return dst
}
