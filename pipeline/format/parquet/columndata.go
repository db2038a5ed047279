package parquet

import (
	"encoding/binary"
	"math"
	"slices"
	"time"

	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/text"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/frame"
)

// columnData is one column of a row group in Parquet's representation: the non-null values, and the levels that give
// their positions.
// https://github.com/apache/parquet-format#nested-encoding
type columnData struct {
	// Values holds numbers in N, as the bits of their physical type. Signed integers are sign-extended to 64 bits.
	// All other values are in Data.
	columns.Values
	// defLevels holds the definition levels: one for each row. For lists, there is one for each element and one for
	// each row without elements. defLevels is empty if every row has exactly one value. For lists, repLevels has the
	// same length and holds the repetition levels, with 0 at the start of each row.
	defLevels, repLevels []byte

	ownData []byte // backing array of Data when Data does not alias the loaded column
}

func (c *columnData) count() int { return max(len(c.N), len(c.Offsets)-1) }

// load fills c from a column of a row group. c may alias the column's string data.
func (c *columnData) load(l *leaf, col *columnBytes, rows int) error {
	c.N, c.Data, c.Offsets, c.defLevels, c.repLevels = c.N[:0], c.ownData[:0], append(c.Offsets[:0], 0), c.defLevels[:0], c.repLevels[:0]
	if hasNull(col.nulls) {
		c.defLevels = resize(c.defLevels, rows)
		for k, null := range col.nulls {
			c.defLevels[k] = 1 - min(null, 1)
		}
	}
	if needsConversion(&l.field) || l.form.Wide || l.physical() == pqformat.Int96 || l.form.Family == "duration" && l.storage.Unit == 0 {
		return c.loadBytes(l, col, rows)
	}
	if l.isText() {
		c.loadTexts(col, rows, l.form.Family == "json")
		return nil
	}
	c.N = resize(c.N, rows)
	loadNumbers(c.N, l, col)
	if len(c.defLevels) > 0 {
		n := 0
		for k, present := range c.defLevels {
			c.N[n] = c.N[k]
			n += int(present)
		}
		c.N = c.N[:n]
	}
	return nil
}

// resize returns a slice of length n, reusing the capacity of s if it is large enough.
func resize[T any](s []T, n int) []T { return slices.Grow(s[:0], n)[:n] }

func (c *columnData) loadTexts(col *columnBytes, rows int, json bool) {
	c.Offsets = resize(c.Offsets, rows+1)
	n, end, empty := 0, 0, false
	for k := range rows {
		if len(c.defLevels) == 0 || c.defLevels[k] != 0 {
			size := frame.Len(col.fixed, k)
			n, end, empty = n+1, end+size, empty || size == 0
			c.Offsets[n] = uint32(end)
		}
	}
	c.Offsets = c.Offsets[:n+1]
	if !json || !empty {
		c.Data = col.extra
		return
	}
	original := columns.Values{Data: col.extra, Offsets: slices.Clone(c.Offsets)}
	c.Offsets = c.Offsets[:1]
	for k := range n {
		c.Data = append(c.Data, original.JSON(k)...)
		c.AppendText()
	}
	c.ownData = c.Data
}

// loadNumbers fills dst with a number for each row.
func loadNumbers(dst []uint64, l *leaf, col *columnBytes) {
	switch signed := l.form.Family == "int"; {
	case columns.IsDate(&l.field):
		for k := range dst {
			dst[k] = uint64(columns.ToEpochDays(int64(frame.U64(col.fixed, k))))
		}
	case l.form.Family == "time":
		for k := range dst {
			dst[k] = uint64(columns.ToEpochUnits(frame.U64(col.fixed, k), frame.U32(col.extra, k), l.storage.Unit))
		}
	case l.storage.Unit != 0:
		for k := range dst {
			dst[k] = uint64(int64(frame.U64(col.fixed, k)) / int64(l.storage.Unit))
		}
	case l.fixedWidth == 8:
		for k := range dst {
			dst[k] = frame.U64(col.fixed, k)
		}
	case l.fixedWidth == 4:
		for k := range dst {
			dst[k] = uint64(frame.U32(col.fixed, k))
		}
		signExtend(dst, 32, signed)
	case l.fixedWidth == 2:
		for k := range dst {
			dst[k] = uint64(frame.U16(col.fixed, k))
		}
		signExtend(dst, 16, signed)
	default:
		limit := byte(math.MaxUint8)
		if l.form.Family == "bool" {
			limit = 1
		}
		for k := range dst {
			dst[k] = uint64(min(col.fixed[k], limit))
		}
		signExtend(dst, 8, signed)
	}
}

// signExtend sign-extends integers of the given width to 64 bits. It does nothing if they are unsigned.
func signExtend(n []uint64, bits uint, signed bool) {
	if !signed {
		return
	}
	for k, x := range n {
		n[k] = uint64(int64(x) << (64 - bits) >> (64 - bits))
	}
}

// loadShredded fills c from one leaf column of shredded nested values.
func (c *columnData) loadShredded(l *leaf, s *shreddedColumn) error {
	err := c.load(l, &s.columnBytes, s.count)
	c.defLevels = append(c.defLevels, s.defLevels...)
	if l.maxRepLevel > 0 {
		c.repLevels = append(c.repLevels, s.repLevels...)
	}
	return err
}

// loadBytes fills c with values that must be converted from their frame representation to the bytes that Parquet
// stores.
func (c *columnData) loadBytes(l *leaf, col *columnBytes, rows int) (err error) {
	texts := col.extra
	for k := 0; k < rows && err == nil; k++ {
		switch {
		case len(c.defLevels) > 0 && c.defLevels[k] == 0:
			continue
		case l.isText():
			n := frame.Len(col.fixed, k)
			c.Data, err = columns.AppendStored(c.Data, texts[:n], &l.field)
			texts = texts[n:]
		case l.form.Wide:
			w := plan.Wide{Low: int64(frame.U64(col.fixed, k)), High: int64(frame.U64(col.extra, k))}
			c.Data = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(c.Data, uint64(columns.TwosComplementHigh(w))), uint64(w.Low))
		case l.storage.Int96:
			sec := int64(frame.U64(col.fixed, k))
			day := columns.DayOf(sec)
			c.Data = frame.AppendU32(frame.AppendU64(c.Data, uint64(sec-day*86400)*1e9+uint64(frame.U32(col.extra, k))), uint32(day+julianEpoch))
		default:
			c.Data = text.AppendDuration(c.Data, time.Duration(frame.U64(col.fixed, k)), l.field.Stored)
		}
		c.AppendText()
	}
	c.ownData = c.Data
	return err
}
