package parquet

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/format/text"
	"github.com/runink/runink/sdk/frame"
)

// cells are a column of a row group as Parquet has it: the values that are there, and levels that say where.
// https://github.com/apache/parquet-format#nested-encoding
type cells struct {
	// Values has numbers in N, with the bits of their physical type; signed integers fill all 64. All others are in Data.
	columns.Values
	// defined has a level for each row, or for each element of lists and each row without any. It is empty if each row
	// has one value. repeats is as long for lists, with 0 where a row begins.
	defined, repeats []byte

	own []byte // room for Data, where the texts are not those of the row group
}

func (c *cells) count() int { return max(len(c.N), len(c.Ends)-1) }

// load makes the cells of a column. They may share its texts.
func (c *cells) load(l *leaf, col *columnBytes, rows int) error {
	c.N, c.Data, c.Ends, c.defined, c.repeats = c.N[:0], c.own[:0], append(c.Ends[:0], 0), c.defined[:0], c.repeats[:0]
	if hasNull(col.nulls) {
		c.defined = sized(c.defined, rows)
		for k, null := range col.nulls {
			c.defined[k] = 1 - min(null, 1)
		}
	}
	if isChanged(&l.field) || l.form.Wide || l.physical() == pqformat.Int96 || l.form.Family == "duration" && l.storage.Unit == 0 {
		return c.loadBytes(l, col, rows)
	}
	if l.isText() {
		c.loadTexts(col, rows, l.form.Family == "json")
		return nil
	}
	c.N = sized(c.N, rows)
	loadNumbers(c.N, l, col)
	if len(c.defined) > 0 {
		n := 0
		for k, there := range c.defined {
			c.N[n] = c.N[k]
			n += int(there)
		}
		c.N = c.N[:n]
	}
	return nil
}

// sized returns a slice of a length, in the room of s where that is enough.
func sized[T any](s []T, n int) []T { return slices.Grow(s[:0], n)[:n] }

func (c *cells) loadTexts(col *columnBytes, rows int, json bool) {
	c.Ends = sized(c.Ends, rows+1)
	n, end, empty := 0, 0, false
	for k := range rows {
		if len(c.defined) == 0 || c.defined[k] != 0 {
			size := frame.Len(col.fixed, k)
			n, end, empty = n+1, end+size, empty || size == 0
			c.Ends[n] = uint32(end)
		}
	}
	c.Ends = c.Ends[:n+1]
	if !json || !empty {
		c.Data = col.rest
		return
	}
	given := columns.Values{Data: col.rest, Ends: slices.Clone(c.Ends)}
	c.Ends = c.Ends[:1]
	for k := range n {
		c.Data = append(c.Data, given.JSON(k)...)
		c.AppendText()
	}
	c.own = c.Data
}

// loadNumbers fills dst with a number for each row.
func loadNumbers(dst []uint64, l *leaf, col *columnBytes) {
	switch signed := l.form.Family == "int"; {
	case columns.IsDate(&l.field):
		for k := range dst {
			dst[k] = uint64(columns.DayOf(int64(frame.U64(col.fixed, k))))
		}
	case l.form.Family == "time":
		for k := range dst {
			dst[k] = uint64(columns.Count(frame.U64(col.fixed, k), frame.U32(col.rest, k), l.storage.Unit))
		}
	case l.storage.Unit != 0:
		for k := range dst {
			dst[k] = uint64(int64(frame.U64(col.fixed, k)) / int64(l.storage.Unit))
		}
	case l.fixed == 8:
		for k := range dst {
			dst[k] = frame.U64(col.fixed, k)
		}
	case l.fixed == 4:
		for k := range dst {
			dst[k] = uint64(frame.U32(col.fixed, k))
		}
		extend(dst, 32, signed)
	case l.fixed == 2:
		for k := range dst {
			dst[k] = uint64(frame.U16(col.fixed, k))
		}
		extend(dst, 16, signed)
	default:
		most := byte(math.MaxUint8)
		if l.form.Family == "bool" {
			most = 1
		}
		for k := range dst {
			dst[k] = uint64(min(col.fixed[k], most))
		}
		extend(dst, 8, signed)
	}
}

// extend copies the sign of integers of some bits into the bits above, if they have one.
func extend(n []uint64, bits uint, signed bool) {
	if !signed {
		return
	}
	for k, x := range n {
		n[k] = uint64(int64(x) << (64 - bits) >> (64 - bits))
	}
}

// loadShred makes the cells of a leaf of nested values.
func (c *cells) loadShred(l *leaf, s *shred) error {
	err := c.load(l, &s.columnBytes, s.count)
	if c.defined = append(c.defined, s.defined...); l.repeated > 0 {
		c.repeats = append(c.repeats, s.repeats...)
	}
	return err
}

// loadBytes makes the cells of values that Parquet has as bytes and frames do not.
func (c *cells) loadBytes(l *leaf, col *columnBytes, rows int) (err error) {
	texts := col.rest
	for k := 0; k < rows && err == nil; k++ {
		switch {
		case len(c.defined) > 0 && c.defined[k] == 0:
			continue
		case l.isText():
			n := frame.Len(col.fixed, k)
			c.Data, err = columns.AppendStored(c.Data, texts[:n], &l.field)
			texts = texts[n:]
		case l.form.Wide:
			w := plan.Wide{Low: int64(frame.U64(col.fixed, k)), High: int64(frame.U64(col.rest, k))}
			c.Data = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(c.Data, uint64(columns.Twos(w))), uint64(w.Low))
		case l.storage.Int96:
			sec := int64(frame.U64(col.fixed, k))
			day := columns.DayOf(sec)
			c.Data = frame.AppendU32(frame.AppendU64(c.Data, uint64(sec-day*86400)*1e9+uint64(frame.U32(col.rest, k))), uint32(day+julianEpoch))
		default:
			c.Data = text.AppendDuration(c.Data, time.Duration(frame.U64(col.fixed, k)), l.field.Stored)
		}
		c.AppendText()
	}
	c.own = c.Data
	return err
}
