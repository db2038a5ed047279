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

// A page ends with the row at which it has pageBytes of plain values or pageLevels values and nulls. A reader
// holds a page of each column.
const (
	pageBytes  = 256 << 10
	pageLevels = 64 << 10
)

// encoder makes the pages of one column of a row group after another. They are data pages of version 1, which
// every reader knows.
type encoder struct {
	shredder   shredder
	cells      cells
	dictionary dictionary
	zstd       *zstd.Encoder
	plain      []byte // the page at hand
	packed     []byte // the same, compressed
}

// idleEncoders are shared by all files, because a sink can write thousands of small ones.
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
	e.cells.Data = nil // it may be the row group's
	idleEncoders.Put(e)
}

// appendChunk appends the pages of the cells and describes them in meta, with offsets into dst.
func (e *encoder) appendChunk(dst []byte, meta *pqformat.ColumnMetaData, l *leaf, rows int) (_ []byte, err error) {
	c := &e.cells
	levels := max(len(c.defined), rows)
	*meta = pqformat.ColumnMetaData{
		Type: l.physical(), Codec: pqformat.Zstd, NumValues: int64(levels), Encoding: []pqformat.Encoding{pqformat.Plain, pqformat.RLE},
		Statistics: pqformat.Statistics{NullCount: int64(levels - c.count())}, PathInSchema: l.path,
	}
	distinct, coded := &c.Values, l.physical() != pqformat.Boolean && e.dictionary.build(c)
	if coded {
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
	for from := (place{}); from.level < levels && err == nil; {
		to := c.pageEnd(from, l, coded)
		head := e.fillPage(from, to, l, coded)
		dst, err = e.appendPage(dst, meta, pqformat.PageHeader{Type: pqformat.DataPage, DataPageHeader: thrift.New(head)})
		from = to
	}
	return dst, err
}

// place is where in the cells a page begins or ends.
type place struct{ level, value int }

// pageEnd returns the end of the page that begins at from.
func (c *cells) pageEnd(from place, l *leaf, coded bool) place {
	values := min(c.count()-from.value, pageLevels)
	switch {
	case coded:
	case len(c.N) > 0:
		values = min(values, pageBytes/plainWidth(l.physical()))
	default:
		ends := c.Ends[from.value:]
		values = sort.Search(values, func(n int) bool { return int(ends[n]-ends[0])+4*n >= pageBytes })
	}
	if len(c.defined) == 0 {
		return place{from.level + values, from.value + values}
	}
	to, there, last := from, l.defined, from.value+values
	if last == c.count() {
		last++ // the nulls behind the last value need no page of their own
	}
	for ; to.level < len(c.defined); to.level++ {
		full := to.value >= last || to.level-from.level >= pageLevels
		if full && (len(c.repeats) == 0 || c.repeats[to.level] == 0) {
			break
		}
		if c.defined[to.level] == there {
			to.value++
		}
	}
	return to
}

// fillPage makes the levels and values between two places the page at hand.
func (e *encoder) fillPage(from, to place, l *leaf, coded bool) pqformat.DataPageHeader {
	c, page, levels := &e.cells, e.plain[:0], to.level-from.level
	head := pqformat.DataPageHeader{
		NumValues: int32(levels), Encoding: pqformat.Plain, DefinitionLevelEncoding: pqformat.RLE, RepetitionLevelEncoding: pqformat.RLE,
		Statistics: pqformat.Statistics{NullCount: int64(levels - (to.value - from.value))},
	}
	if l.repeated > 0 {
		page = withLength(page, func(b []byte) []byte { return appendRuns(b, c.repeats[from.level:to.level], bits.Len8(l.repeated)) })
	}
	if len(c.defined) > 0 {
		page = withLength(page, func(b []byte) []byte { return appendRuns(b, c.defined[from.level:to.level], bits.Len8(l.defined)) })
	} else if l.field.Nullable {
		page = withLength(page, func(b []byte) []byte { return appendRun(b, 1, levels, 1) })
	}
	if coded {
		width := max(1, bits.Len(uint(e.dictionary.count()-1)))
		head.Encoding = pqformat.RLEDictionary
		e.plain = appendRuns(append(page, byte(width)), e.dictionary.codes[from.value:to.value], width)
	} else {
		e.plain = appendPlain(page, &c.Values, from.value, to.value, l.physical())
	}
	return head
}

// withLength appends what add appends, behind its length.
func withLength(dst []byte, add func([]byte) []byte) []byte {
	at := len(dst)
	dst = add(append(dst, 0, 0, 0, 0))
	binary.LittleEndian.PutUint32(dst[at:], uint32(len(dst)-at-4))
	return dst
}

// appendPage compresses the page at hand, appends it behind its header, and counts it in meta.
func (e *encoder) appendPage(dst []byte, meta *pqformat.ColumnMetaData, head pqformat.PageHeader) ([]byte, error) {
	e.packed = e.zstd.EncodeAll(e.plain, e.packed[:0])
	head.UncompressedPageSize, head.CompressedPageSize, head.CRC = int32(len(e.plain)), int32(len(e.packed)), int32(crc32.ChecksumIEEE(e.packed))
	b, err := thrift.Marshal(&thrift.CompactProtocol{}, &head)
	meta.TotalUncompressedSize += int64(len(b) + len(e.plain))
	meta.TotalCompressedSize += int64(len(b) + len(e.packed))
	return append(append(dst, b...), e.packed...), err
}

// plainWidth is how many bytes a number of a type has. A truth value has one as a bound, and a bit in a page.
func plainWidth(t pqformat.Type) int {
	switch t {
	case pqformat.Boolean:
		return 1
	case pqformat.Int32, pqformat.Float:
		return 4
	}
	return 8
}

// appendPlain appends the values from..to (exclusive) as they are.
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
		return append(dst, v.Data[v.Ends[from]:v.Ends[to]]...)
	case t == pqformat.Boolean:
		return appendBits(dst, v.N[from:to], 1)
	}
	at, size := len(dst), (to-from)*plainWidth(t)
	dst = slices.Grow(dst, size)[:at+size]
	if out := dst[at:]; plainWidth(t) == 4 {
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
