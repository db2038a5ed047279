package columns

import (
	"bytes"
	"math"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk/frame"
)

// DecodeFrameColumn decodes the next column of c, which holds frame-encoded rows that are being written to a file. v
// has one value per row. nulls has one byte per row, non-zero for a null; it is nil if f is not nullable. Numbers
// are widened to 64 bits, and timestamps are split into seconds and nanoseconds. The string data aliases c.
func DecodeFrameColumn(c *frame.Cols, f *plan.Field) (v *Values, nulls []byte, err error) {
	if f.Nullable {
		nulls = c.Fixed(1)
	}
	v = &Values{}
	form := FormOf(f.Type)
	if form.Width() == 0 {
		var lens []byte
		lens, v.Data = c.Strings()
		v.Offsets = make([]uint32, 1, c.Rows()+1)
		for k := range c.Rows() {
			v.Offsets = append(v.Offsets, v.Offsets[k]+uint32(frame.Len(lens, k)))
		}
		return v, nulls, c.Err()
	}
	col := c.Fixed(form.Width())
	if c.Err() != nil {
		return nil, nil, c.Err()
	}
	v.N = make([]uint64, c.Rows())
	for k := range v.N {
		v.N[k] = widened(col, k, form)
	}
	if form.Wide {
		v.Hi = vector.Cast[int64](bytes.Clone(c.Fixed(8)))
	}
	if form.Family == "time" {
		nsec := c.Fixed(4)
		v.Nsec = make([]uint32, c.Rows())
		for k := range v.Nsec {
			v.Nsec[k] = frame.U32(nsec, k)
		}
	}
	return v, nulls, c.Err()
}

// widened returns value k of a frame column, widened to 64 bits.
func widened(col []byte, k int, form Form) uint64 {
	signed := form.Family == "int"
	switch form.Width() {
	case 1:
		if signed {
			return uint64(int8(col[k]))
		}
		return uint64(col[k])
	case 2:
		if n := frame.U16(col, k); signed {
			return uint64(int16(n))
		} else {
			return uint64(n)
		}
	case 4:
		switch n := frame.U32(col, k); {
		case form.Family == "float":
			return math.Float64bits(float64(math.Float32frombits(n)))
		case signed:
			return uint64(int32(n))
		default:
			return uint64(n)
		}
	}
	return frame.U64(col, k)
}

// Time returns timestamp k as a count of unit since 1970. v must come from columns.DecodeFrameColumn.
func (v *Values) Time(k int, unit time.Duration) int64 { return ToEpochUnits(v.N[k], v.Nsec[k], unit) }

// Day returns timestamp k as days since 1970.
func (v *Values) Day(k int) int32 { return int32(ToEpochDays(int64(v.N[k]))) }

// Duration returns duration k as a count of unit.
func (v *Values) Duration(k int, unit time.Duration) int64 { return int64(v.N[k]) / int64(unit) }

// JSON returns string k, or the JSON null if a Go step did not set the field.
func (v *Values) JSON(k int) []byte {
	if b := v.Text(int32(k)); len(b) > 0 {
		return b
	}
	return []byte("null")
}
