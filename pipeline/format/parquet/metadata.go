package parquet

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/parquet-go/parquet-go"
	"github.com/parquet-go/parquet-go/encoding/thrift"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// metadata holds the parts of a file's footer that the reader uses. parquet-go decodes only the schema, because
// decoding every field of every column chunk by reflection takes longer than a short query on a wide file. The field
// IDs in this file are those of
// https://github.com/apache/parquet-format/blob/master/src/main/thrift/parquet.thrift
type metadata struct {
	*schema
	groups      []groupMetadata
	createdBy   string
	arrowSchema []byte            // nil if the file has none
	shapes      map[string]string // see columns.ShapeKey
	spark       sparkMetadata
}

type groupMetadata struct {
	rows   int64
	chunks []chunkMetadata // by leaf column
}

type chunkMetadata struct {
	place                       format.ByteRange
	codec                       pqformat.CompressionCodec
	values, uncompressed, nulls int64
	minimum, maximum            []byte // nil if the file has none
	bloomOffset                 int64  // 0 if the chunk has no Bloom filter
}

// hasNulls reports whether a column contains nulls or has no statistics to rule them out. If the writer recorded
// bounds, it is assumed to have counted nulls too.
func (c *chunkMetadata) hasNulls() bool { return c.nulls > 0 || c.minimum == nil }

// A query opens a file for its schema, for its statistics and for its rows. The files of a source nearly always have the
// same schema.
var (
	footerCache decodeCache[metadata]
	schemaCache decodeCache[schema]
)

// open reads the file's footer, which describes its contents.
func open(in io.ReaderAt, size int64) (m *metadata, err error) {
	data, err := readFooter(in, size)
	if err != nil {
		return nil, err
	}
	defer func() {
		if p := recover(); p != nil { // compactReader and parquet-go panic on malformed input
			m, err = nil, corruptError("file footer", fmt.Errorf("%v", p))
		}
	}()
	m, err = footerCache.decode(data, func(m *metadata) error { return m.decode(&compactReader{data: data, typ: thrift.STRUCT}) })
	if err != nil {
		return nil, corruptError("file footer", err)
	}
	return m, nil
}

func readFooter(in io.ReaderAt, size int64) (data []byte, err error) {
	read := func(offset, length int64) []byte {
		if err != nil || offset < 0 {
			return nil
		}
		b := make([]byte, length)
		n, readErr := in.ReadAt(b, offset)
		if readErr != nil && !errors.Is(readErr, io.EOF) {
			err = errs.WrapAs(errs.Unavailable, op, readErr)
		}
		return b[:n]
	}
	if head := read(0, 4); err == nil && string(head) != Magic {
		return nil, errs.E(errs.Invalid, op, "not a Parquet file").
			WithHint("if the file contains text, set format=csv or format=jsonl on @source")
	}
	if tail := read(size-8, 8); len(tail) == 8 && string(tail[4:]) == Magic {
		length := int64(binary.LittleEndian.Uint32(tail))
		data = read(size-8-length, length)
	}
	if err == nil && data == nil {
		err = corruptError("file footer", io.ErrUnexpectedEOF)
	}
	return data, err
}

func (m *metadata) decode(r *compactReader) (err error) {
	hasGroups := false
	for id := range r.fields {
		switch start := r.pos; id {
		case 2:
			r.skip(0)
			encoded := bytes.Clone(r.data[start:r.pos]) // A cached schema must not keep the whole footer alive.
			if m.schema, err = schemaCache.decode(encoded, func(s *schema) error { return s.decode(encoded) }); err != nil {
				return err
			}
		case 4:
			hasGroups = true
			for range r.elements {
				m.decodeGroup(r)
			}
		case 5:
			for range r.elements {
				m.decodeKeyValue(r)
			}
		case 6:
			m.createdBy = string(r.bytes())
		case 8:
			return errs.E(errs.Invalid, op, "the file is encrypted").WithHint("write the file without encryption")
		default:
			r.skip(0)
		}
	}
	switch {
	case m.schema == nil || !hasGroups:
		return errors.New("the schema or the list of row groups is missing")
	case r.pos < len(r.data):
		return errors.New("unexpected bytes after the metadata")
	}
	for i, g := range m.groups {
		if g.rows < 0 || len(g.chunks) != m.leaves {
			return fmt.Errorf("row group %d has %d rows and %d of the %d columns", i, g.rows, len(g.chunks), m.leaves)
		}
	}
	return nil
}

func (m *metadata) decodeKeyValue(r *compactReader) {
	var pair [2][]byte
	for id := range r.fields {
		if id == 1 || id == 2 {
			pair[id-1] = r.bytes()
		} else {
			r.skip(0)
		}
	}
	if string(pair[0]) == arrowKey {
		m.arrowSchema = pair[1]
	}
	if column, ok := strings.CutPrefix(string(pair[0]), columns.ShapeKey); ok {
		mapsx.Set(&m.shapes, column, string(pair[1]))
	}
	m.spark.set(string(pair[0]), pair[1])
}

func (m *metadata) decodeGroup(r *compactReader) {
	g := groupMetadata{rows: -1}
	if n := len(m.groups); n > 0 {
		g.chunks = make([]chunkMetadata, 0, len(m.groups[n-1].chunks))
	} else if m.schema != nil {
		g.chunks = make([]chunkMetadata, 0, m.leaves)
	}
	for id := range r.fields {
		switch id {
		case 1:
			for range r.elements {
				g.chunks = append(g.chunks, decodeChunk(r))
			}
		case 3:
			g.rows = r.int()
		default:
			r.skip(0)
		}
	}
	m.groups = append(m.groups, g)
}

func decodeChunk(r *compactReader) (c chunkMetadata) {
	for id := range r.fields {
		if id == 3 {
			c.decode(r)
		} else {
			r.skip(0)
		}
	}
	return c
}

func (c *chunkMetadata) decode(r *compactReader) {
	const required = 1<<4 | 1<<5 | 1<<6 | 1<<7 | 1<<9
	var size, dictionary, seen int64
	for id := range r.fields {
		switch seen |= 1 << uint64(id); id {
		case 4:
			c.codec = pqformat.CompressionCodec(r.int())
		case 5:
			c.values = r.int()
		case 6:
			c.uncompressed = r.int()
		case 7:
			size = r.int()
		case 9:
			c.place.From = r.int()
		case 11:
			dictionary = r.int()
		case 12:
			c.decodeStatistics(r)
		case 14:
			c.bloomOffset = r.int()
		default:
			r.skip(0)
		}
	}
	if seen&required != required {
		panic("a column chunk lacks a required field")
	}
	if dictionary > 0 && dictionary < c.place.From {
		c.place.From = dictionary
	}
	c.place.To = c.place.From + size
}

func (c *chunkMetadata) decodeStatistics(r *compactReader) {
	for id := range r.fields {
		switch id {
		case 3:
			c.nulls = r.int()
		case 5:
			c.maximum = r.bytes()
		case 6:
			c.minimum = r.bytes()
		default:
			r.skip(0)
		}
	}
}

// schema is the immutable column tree of a file.
type schema struct {
	root   *parquet.Column
	leaves int
}

// decode decodes a list of schema elements. parquet-go builds a column tree only for a file, so the list is
// wrapped in a file without rows.
func (s *schema) decode(encoded []byte) error {
	const (
		before = "\x15\x02\x19"         // version 1, and the header of the schema field
		after  = "\x16\x00\x19\x0c\x00" // 0 rows, no row groups, and the end of the struct
	)
	footer := before + string(encoded) + after
	file := append(binary.LittleEndian.AppendUint32([]byte(Magic+footer), uint32(len(footer))), Magic...)
	f, err := parquet.OpenFile(bytes.NewReader(file), int64(len(file)), parquet.SkipPageIndex(true), parquet.SkipBloomFilters(true))
	if err != nil {
		return err
	}
	s.root = f.Root()
	s.leaves = countLeaves(s.root)
	return nil
}

func countLeaves(c *parquet.Column) (n int) {
	for _, child := range c.Columns() {
		n += countLeaves(child)
	}
	return n + vector.Bit(c.Leaf())
}
