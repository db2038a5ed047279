package iceberg

import (
	"bytes"
	"math"
	"slices"
	"unicode/utf8"

	"github.com/apache/iceberg-go"
	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/format"
)

const rowGroupRows = 128 << 10

// orderedGroup is a group whose fields keep their order. parquet.Group sorts them by name.
type orderedGroup struct {
	parquet.Group
	fields []parquet.Field
}

// Fields implements parquet.Node.
func (g orderedGroup) Fields() []parquet.Field { return g.fields }

func groupOf(fields []field) parquet.Node {
	g := orderedGroup{Group: parquet.Group{}}
	for _, f := range fields {
		g.Group[f.Name] = nodeOf(f)
		g.fields = append(g.fields, parquet.Group{f.Name: g.Group[f.Name]}.Fields()[0])
	}
	return g
}

func nodeOf(f field) (n parquet.Node) {
	switch t := f.Type; t.kind {
	case "struct":
		n = groupOf(t.fields)
	case "list":
		n = parquet.List(nodeOf(t.fields[0]))
	case "map":
		n = parquet.Map(nodeOf(t.fields[0]), nodeOf(t.fields[1]))
	case "boolean", "float", "double": // the library's bounds of a dictionary do not ignore NaN
		n = parquet.Encoded(t.scalar().node, &parquet.Plain)
	default:
		n = parquet.Encoded(t.scalar().node, &parquet.RLEDictionary)
	}
	if !f.Required {
		n = parquet.Optional(n)
	}
	return parquet.FieldID(n, f.ID)
}

// pageBuffers is shared by all files.
var pageBuffers = parquet.NewChunkBufferPool(16 << 10)

// fileWriter builds a Parquet file in memory, and collects its statistics.
type fileWriter struct {
	settings *parquetSettings
	content  bytes.Buffer
	writer   *parquet.GenericWriter[any]
	columns  []columnWriter
	rows     int64
	pending  int // estimated bytes in columnWriter.pending
	// groupStart is the first row of the current row group.
	groupStart int64
}

type columnWriter struct {
	field
	pending  []parquet.Value
	hasStats bool // false within lists and maps
	valueRange
	nulls, nans int64
}

// valueRange holds the least and the greatest of some values. Null means unknown.
type valueRange struct{ min, max parquet.Value }

func newFileWriter(fields []field, s *parquetSettings) *fileWriter {
	w := &fileWriter{settings: s}
	w.writer = parquet.NewGenericWriter[any](&w.content, parquet.NewSchema("table", groupOf(fields)),
		parquet.Compression(s.codec), parquet.DataPageVersion(1), parquet.DataPageStatistics(false), parquet.WriteBufferSize(0),
		parquet.PageBufferSize(s.pageBytes), parquet.DictionaryMaxBytes(int64(s.dictionaryBytes)), parquet.ColumnPageBuffers(pageBuffers), parquet.BloomFilters(s.bloomFilters...))
	for _, leaf := range leavesOf(fields...) {
		_, single := selectScalar(fields, leaf.ID)
		w.columns = append(w.columns, columnWriter{field: leaf, hasStats: single})
	}
	return w
}

// write adds a row. The bytes that its values refer to must not change afterwards.
func (w *fileWriter) write(row parquet.Row) error {
	for _, v := range row {
		c := &w.columns[v.Column()]
		c.pending = append(c.pending, v)
		if hasBytes(v) {
			w.pending += len(v.ByteArray())
		}
	}
	w.rows++
	w.pending += 24 * len(row)
	if w.pending < 128<<10 {
		return nil
	}
	return w.flush()
}

func (w *fileWriter) flush() error {
	if w.pending == 0 {
		return nil
	}
	w.pending = 0
	for i, out := range w.writer.ColumnWriters() {
		c := &w.columns[i]
		if c.hasStats {
			c.measure()
		}
		if _, err := out.WriteRowValues(c.pending); err != nil {
			return err
		}
		c.pending = c.pending[:0]
	}
	if w.rows-w.groupStart < rowGroupRows && w.writer.Size()-int64(w.content.Len()) < int64(w.settings.rowGroupBytes) {
		return nil
	}
	w.groupStart = w.rows
	return w.writer.Flush()
}

func (c *columnWriter) measure() {
	isFloat := c.Type.isFloat()
	for _, v := range c.pending {
		switch {
		case v.IsNull():
			c.nulls++
		case isFloat && math.IsNaN(floatOf(v)):
			c.nans++
		case c.min.IsNull():
			c.min, c.max = v, v
		case c.Type.compare(v, c.max) > 0:
			c.max = v
		case c.Type.compare(v, c.min) < 0:
			c.min = v
		}
	}
	c.min, c.max = c.min.Clone(), c.max.Clone()
}

func (w *fileWriter) close() error {
	if err := w.flush(); err != nil {
		return err
	}
	return w.writer.Close()
}

// describe adds the statistics of the closed file to its manifest entry.
func (w *fileWriter) describe(b *iceberg.DataFileBuilder) {
	w.settings.describe(b, w.columns, w.writer.File().Metadata())
}

func (s *parquetSettings) describe(b *iceberg.DataFileBuilder, columns []columnWriter, file *format.FileMetaData) {
	values, nulls, nans, sizes := map[int]int64{}, map[int]int64{}, map[int]int64{}, map[int]int64{}
	lower, upper := map[int][]byte{}, map[int][]byte{}
	for i, c := range columns {
		mode := s.metricsOf(c.ID)
		if mode == noMetrics {
			continue
		}
		for _, group := range file.RowGroups {
			sizes[c.ID] += group.Columns[i].MetaData.TotalCompressedSize
		}
		if !c.hasStats {
			continue
		}
		values[c.ID], nulls[c.ID] = file.NumRows, c.nulls
		if c.Type.isFloat() {
			nans[c.ID] = c.nans
		}
		if c.min.IsNull() || mode == onlyCounts {
			continue
		}
		if low, high := c.bounds(int(mode)); high != nil {
			lower[c.ID], upper[c.ID] = low, high
		}
	}
	b.ColumnSizes(sizes).ValueCounts(values).NullValueCounts(nulls).NaNValueCounts(nans).LowerBoundValues(lower).UpperBoundValues(upper)
}

// bounds serializes the column's range. high is nil if there is no upper bound of at most limit characters.
func (c *columnWriter) bounds(limit int) (low, high []byte) {
	low, high = c.Type.toBinary(c.min), c.Type.toBinary(c.max)
	switch c.Type.kind {
	case "float", "double": // Iceberg orders -0 before 0
		if floatOf(c.min) == 0 {
			low[len(low)-1] = 0x80
		}
		if floatOf(c.max) == 0 {
			clear(high)
		}
	case "binary":
		return low[:min(limit, len(low))], roundUp(high, limit, func(b byte) bool { return b != 0 })
	case "string":
		first, last := bytes.Runes(low), roundUp(bytes.Runes(high), limit, utf8.ValidRune)
		if last == nil || !utf8.Valid(low) || !utf8.Valid(high) {
			return nil, nil
		}
		return []byte(string(first[:min(limit, len(first))])), []byte(string(last))
	}
	return low, high
}

// roundUp returns a sequence of at most limit elements that is not less than s, or nil if there is none.
func roundUp[E byte | rune](s []E, limit int, valid func(E) bool) []E {
	if len(s) <= limit {
		return s
	}
	for i, e := range slices.Backward(s[:limit]) {
		if valid(e + 1) {
			return append(s[:i], e+1)
		}
	}
	return nil
}
