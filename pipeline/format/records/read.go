// Package records decodes CSV and JSON records into vectors, and encodes rows as CSV and JSON records.
package records

import (
	"math/bits"
	"slices"
	"time"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/vector"
	"github.com/runink/runink/sdk"
)

// Schema holds the fields of a source, prepared for decoding.
type Schema struct {
	fields []field
	used   []int
	index  map[string]int
}

type field struct {
	*plan.Field
	class        class
	typ          vector.Type
	scale        int
	elem         string
	outputLayout string // the layout for writing a timestamp
	used         bool
	fallback     *vector.Vector // replaces a missing value
}

// class selects how values are parsed from text and formatted as text.
type class uint8

const (
	signed class = iota
	unsigned
	float
	decimal
	wideDecimal
	boolean
	plainString
	nested
	timestamp
	duration
)

func newField(f *plan.Field) field {
	out := field{Field: f, typ: vector.TypeOf(f.Type), outputLayout: f.TextLayout()}
	out.elem, _ = plan.Element(f.Type)
	if out.elem != "" && f.NullElements {
		out.elem += jsonl.OrNull
	}
	scale, isDecimal := plan.Scale(f.Type)
	out.scale = scale
	switch {
	case out.typ.Wide:
		out.class = wideDecimal
	case isDecimal:
		out.class = decimal
	case f.Type == "bool":
		out.class = boolean
	case f.Type == "string":
		out.class = plainString
	case f.Type == "duration":
		out.class = duration
	case out.typ.Kind == vector.Text:
		out.class = nested
	case out.typ.Kind == vector.Time:
		out.class = timestamp
	case out.typ.Kind == vector.Float:
		out.class = float
	case out.typ.Unsigned:
		out.class = unsigned
	}
	return out
}

// NewSchema prepares to decode each field i for which used[i] is true, or all fields if used is nil. The other
// fields are not validated. If useDefaults is true, a missing value becomes the field's default. Otherwise it
// becomes null or zero.
func NewSchema(fields []plan.Field, used []bool, useDefaults bool) (*Schema, error) {
	s := &Schema{index: make(map[string]int, len(fields))}
	for i := range fields {
		f := newField(&fields[i])
		f.used, f.fallback = used == nil || used[i], vector.Zero(f.Field)
		if useDefaults {
			var err error
			if f.fallback, err = vector.Default(f.Field); err != nil {
				return nil, err
			}
		}
		if f.used {
			s.used = append(s.used, i)
		}
		s.fields, s.index[f.Name] = append(s.fields, f), i
	}
	return s, nil
}

// Decoder decodes records. It is not safe for concurrent use.
type Decoder struct {
	*Schema
	// Rows and Rejects hold the results of the last Decode.
	Rows    vector.Batch
	Origins vector.Origins
	Rejects []sdk.Reject

	read     func(data []byte, limit int) int
	records  sdk.Batch[struct{}]
	capacity int // number of rows allocated in the vectors

	deviations deviationTracker
}

// Decode decodes complete records from data until it has limit valid rows, and returns the number of bytes consumed.
// base is the file offset of the first byte.
func (d *Decoder) Decode(data []byte, base int64, limit int) int {
	d.records.Reset()
	d.records.Base = base
	d.capacity = min(max(d.Rows.Len, 8), limit)
	d.Rows.Reset(len(d.fields), 0)
	for _, i := range d.used {
		d.Rows.Own(i).Reset(d.fields[i].typ.Kind, d.capacity)
	}
	n := d.read(data, limit)
	d.Rows.Len = d.records.Len()
	for _, i := range d.used {
		d.Rows.Cols[i].Resize(d.Rows.Len)
	}
	d.Origins.List, d.Origins.Raw, d.Rows.From, d.Rejects = d.records.Origins, data, &d.Origins, d.records.Rejects
	return n
}

// beginRow allocates the row for a record and returns its index.
func (d *Decoder) beginRow(o sdk.Origin) int {
	row := d.records.Len()
	d.records.Append(o)
	if row == d.capacity {
		d.capacity *= 2
		for _, i := range d.used {
			d.Rows.Cols[i].Resize(d.capacity)
		}
	}
	return row
}

// endRow completes a record. It clears the row if the record was rejected.
func (d *Decoder) endRow(row int) {
	if d.records.Len() == row {
		d.clearRow(row)
	}
	if len(d.deviations.pending) > 0 {
		d.deviations.flush(d.fields, d.records.Len() > row)
	}
}

func (d *Decoder) clearRow(row int) {
	for _, i := range d.used {
		v := d.Rows.Cols[i]
		v.SetHigh(row, 0)
		if len(v.Null) > 0 {
			v.Null[row] = false
		}
	}
}

// CSV returns a decoder for the records of a CSV file.
func (s *Schema) CSV(t *csv.Table) *Decoder {
	sc := csv.NewScanner(t)
	d := s.newRecordDecoder(sc)
	d.deviations = s.newDeviationTracker(&t.Source, t.Text())
	if lines := sc.Lines(); lines != nil {
		d.read = (&cellReader{Decoder: d, sc: sc, lines: lines}).read
	}
	return d
}

// newRecordDecoder returns a CSV decoder that reads one record at a time.
func (s *Schema) newRecordDecoder(sc *csv.Scanner) *Decoder {
	d := &Decoder{Schema: s}
	d.read = func(data []byte, limit int) int {
		sc.Reset(data, d.records.Base, &d.records.Slab)
		for d.records.Len() < limit && sc.Next() {
			d.fromCSV(sc)
		}
		return sc.Pos()
	}
	return d
}

// fromCSV decodes the scanner's current record.
func (d *Decoder) fromCSV(sc *csv.Scanner) {
	row := d.beginRow(sc.Origin())
	for _, i := range d.used {
		f, v := &d.fields[i], d.Rows.Cols[i]
		if b, ok := sc.Field(i); !ok || !f.fromCSV(sc, b, v, row) {
			v.Set(row, f.fallback, 0)
			d.deviations.noteMissing(i, f)
		}
	}
	csv.Finish(sc, &d.records)
	d.endRow(row)
}

func (f *field) fromCSV(sc *csv.Scanner, b []byte, v *vector.Vector, row int) (ok bool) {
	switch f.class {
	case plainString:
		v.SetBytes(row, b)
		return true
	case signed:
		return csv.Int(sc, b, &v.N[row], 8*f.typ.Width)
	case decimal:
		return csv.Decimal(sc, b, &v.N[row], f.scale)
	case wideDecimal:
		var x plan.Wide
		x, ok = sc.WideDecimal(b, f.scale)
		v.SetWide(row, x)
	case float:
		var x float64
		ok = f.floatFromCSV(sc, b, &x)
		v.N[row] = vector.FloatWord(x)
	case unsigned:
		var x uint64
		ok = csv.Uint(sc, b, &x, 8*f.typ.Width)
		v.SetUint(row, x)
	case boolean:
		var x bool
		ok = sc.Bool(b, &x)
		v.N[row] = int64(vector.Bit(x))
	case timestamp:
		var t time.Time
		if f.Epoch != "" {
			ok = sc.Epoch(b, &t, f.Epoch)
		} else {
			ok = sc.Time(b, &t, f.Layout)
		}
		v.SetTime(row, t)
	case duration:
		ok = sc.Duration(b, (*time.Duration)(&v.N[row]))
	default:
		var text string
		ok = csv.Nested(sc, b, &text, f.elem)
		v.SetString(row, text)
	}
	return ok
}

// JSON returns a decoder for JSON lines. If t is nil, every value is optional.
func (s *Schema) JSON(t *jsonl.Table) *Decoder { return s.json(t, true) }

func (s *Schema) json(t *jsonl.Table, useFastPath bool) *Decoder {
	d, sc := &Decoder{Schema: s}, jsonl.NewScanner(t)
	if t != nil {
		d.deviations = s.newDeviationTracker(&t.Source, t.Text())
	}
	// A set bit means that the field has a value. The bits of unused fields start out set, because those fields need
	// no value.
	unused := slices.Repeat([]uint64{1<<64 - 1}, len(s.fields)/64+1)
	for _, i := range s.used {
		unused[i/64] &^= 1 << (i % 64)
	}
	seen := slices.Clone(unused)
	var fast *jsonl.FastReader
	if useFastPath {
		fast = d.newFastReader(sc, t)
	}
	d.read = func(data []byte, limit int) int {
		sc.Reset(data, d.records.Base, &d.records.Slab)
		for d.readFast(fast, limit) && sc.NextLine() {
			row := d.beginRow(sc.Origin())
			copy(seen, unused)
			for nextField := 0; sc.NextKey(); {
				i, isAlias := nextField, false
				if i >= len(s.fields) || string(sc.Key()) != s.fields[i].Name {
					if i, isAlias = s.findField(sc); i < 0 {
						continue
					}
				}
				nextField = i + 1
				f, bit := &s.fields[i], uint64(1)<<(i%64)
				if seen[i/64]&bit != 0 && f.used {
					sc.RejectDuplicate(i)
				}
				if seen[i/64]&bit != 0 && (!f.used || d.deviations.noteDuplicate(i) && isAlias) { // the exact name takes precedence over an alias
					sc.Raw()
				} else if f.fromJSON(sc, d.Rows.Cols[i], row) {
					seen[i/64] |= bit
				}
			}
			for word, seenBits := range seen {
				for missing := ^seenBits; missing != 0; missing &= missing - 1 {
					i := 64*word + bits.TrailingZeros64(missing)
					d.Rows.Cols[i].Set(row, s.fields[i].fallback, 0)
					d.deviations.noteMissing(i, &s.fields[i])
				}
			}
			jsonl.Finish(sc, &d.records, seen[0], seen[1:])
			d.endRow(row)
		}
		return sc.Pos()
	}
	return d
}

// findField returns the field for a key that is not in its expected position. If no field matches, it skips the
// value and returns -1.
func (s *Schema) findField(sc *jsonl.Scanner) (i int, isAlias bool) {
	if i, ok := s.index[string(sc.Key())]; ok {
		return i, false
	}
	if sc.Alias() {
		return s.index[string(sc.Key())], true
	}
	sc.SkipUnknown()
	return -1, false
}

func (f *field) fromJSON(sc *jsonl.Scanner, v *vector.Vector, row int) (ok bool) {
	switch f.class {
	case plainString:
		var b []byte
		if b, ok = sc.Text(); ok {
			v.SetBytes(row, b)
		}
	case signed:
		return sc.Int64(&v.N[row], 8*f.typ.Width)
	case decimal:
		return jsonl.Decimal(sc, &v.N[row], f.scale)
	case wideDecimal:
		var x plan.Wide
		if x, ok = sc.WideDecimal(f.scale); ok {
			v.SetWide(row, x)
		}
	case float:
		var x float64
		if ok = f.floatFromJSON(sc, &x); ok {
			v.N[row] = vector.FloatWord(x)
		}
	case unsigned:
		var x uint64
		if ok = sc.Uint64(&x, 8*f.typ.Width); ok {
			v.SetUint(row, x)
		}
	case boolean:
		var x bool
		if ok = sc.Bool(&x); ok {
			v.N[row] = int64(vector.Bit(x))
		}
	case timestamp:
		var t time.Time
		if f.Epoch != "" {
			ok = sc.Epoch(&t, f.Epoch)
		} else {
			ok = sc.Time(&t, f.Layout)
		}
		if ok {
			v.SetTime(row, t)
		}
	case duration:
		return sc.Duration((*time.Duration)(&v.N[row]))
	default:
		var text string
		if ok = jsonl.Nested(sc, &text, f.elem); ok {
			if f.AlwaysList && text[0] != '[' {
				text = "[" + text + "]"
			}
			v.SetString(row, text)
		}
	}
	return ok
}
