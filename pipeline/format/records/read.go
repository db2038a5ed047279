// Package records reads records of CSV and JSON into vectors, and writes rows as such records.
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

// Schema is the fields of a source, prepared for reading.
type Schema struct {
	fields []field
	used   []int
	index  map[string]int
}

type field struct {
	*plan.Field
	class class
	typ   vector.Type
	scale int
	elem  string
	shown string // the layout in which a time is written
	used  bool
	fresh *vector.Vector // what a missing value stands for
}

// class says how values are read and written as text.
type class uint8

const (
	signed class = iota
	unsigned
	float
	decimal
	wide
	truth
	plain
	nested
	instant
	duration
)

func newField(f *plan.Field) field {
	out := field{Field: f, typ: vector.TypeOf(f.Type), shown: f.TextLayout()}
	out.elem, _ = plan.Element(f.Type)
	scale, isDecimal := plan.Scale(f.Type)
	switch out.scale = scale; {
	case out.typ.Wide:
		out.class = wide
	case isDecimal:
		out.class = decimal
	case f.Type == "bool":
		out.class = truth
	case f.Type == "string":
		out.class = plain
	case f.Type == "duration":
		out.class = duration
	case out.typ.Kind == vector.Text:
		out.class = nested
	case out.typ.Kind == vector.Time:
		out.class = instant
	case out.typ.Kind == vector.Float:
		out.class = float
	case out.typ.Unsigned:
		out.class = unsigned
	}
	return out
}

// NewSchema prepares the reading of the fields in use; nil stands for all. The others are not judged. With defaults, a
// missing value stands for the default of its field, and otherwise for a null or zero.
func NewSchema(fields []plan.Field, use []bool, defaults bool) (*Schema, error) {
	s := &Schema{index: make(map[string]int, len(fields))}
	for i := range fields {
		f := newField(&fields[i])
		f.used, f.fresh = use == nil || use[i], vector.Zero(f.Field)
		if defaults {
			var err error
			if f.fresh, err = vector.Default(f.Field); err != nil {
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

// Decoder reads records. One worker uses it.
type Decoder struct {
	*Schema
	// Rows and Rejects are those of the last Decode.
	Rows    vector.Batch
	Origins vector.Origins
	Rejects []sdk.Reject

	read    func(data []byte, limit int) int
	records sdk.Batch[struct{}]
	room    int // rows that the vectors have

	surprises surprises
}

// Decode reads whole records until there are limit good ones, and returns their size. The first byte has the offset base.
func (d *Decoder) Decode(data []byte, base int64, limit int) int {
	d.records.Reset()
	d.records.Base = base
	d.room = min(max(d.Rows.Len, 8), limit)
	d.Rows.Reset(len(d.fields), 0)
	for _, i := range d.used {
		d.Rows.Own(i).Reset(d.fields[i].typ.Kind, d.room)
	}
	n := d.read(data, limit)
	d.Rows.Len = d.records.Len()
	for _, i := range d.used {
		d.Rows.Cols[i].Resize(d.Rows.Len)
	}
	d.Origins.List, d.Origins.Raw, d.Rows.From, d.Rejects = d.records.Origins, data, &d.Origins, d.records.Rejects
	return n
}

// begin returns the row for a record.
func (d *Decoder) begin(o sdk.Origin) int {
	row := d.records.Len()
	if d.records.Append(o); row == d.room {
		d.room *= 2
		for _, i := range d.used {
			d.Rows.Cols[i].Resize(d.room)
		}
	}
	return row
}

// end empties the row of a record that was rejected.
func (d *Decoder) end(row int) {
	if d.records.Len() == row {
		d.empty(row)
	}
	if len(d.surprises.pending) > 0 {
		d.surprises.tell(d.fields, d.records.Len() > row)
	}
}

func (d *Decoder) empty(row int) {
	for _, i := range d.used {
		v := d.Rows.Cols[i]
		if v.SetHigh(row, 0); len(v.Null) > 0 {
			v.Null[row] = false
		}
	}
}

// CSV returns a decoder of the records of a CSV file.
func (s *Schema) CSV(t *csv.Table) *Decoder {
	sc := csv.NewScanner(t)
	d := s.byRecord(sc)
	d.surprises = s.surprisesOf(&t.Source, t.Text())
	if lines := sc.Lines(); lines != nil {
		d.read = (&cellReader{Decoder: d, sc: sc, lines: lines}).read
	}
	return d
}

// byRecord returns a decoder of CSV that reads each record alone.
func (s *Schema) byRecord(sc *csv.Scanner) *Decoder {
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

// fromCSV reads the record at which a scanner is.
func (d *Decoder) fromCSV(sc *csv.Scanner) {
	row := d.begin(sc.Origin())
	for _, i := range d.used {
		f, v := &d.fields[i], d.Rows.Cols[i]
		if b, ok := sc.Field(i); !ok || !f.fromCSV(sc, b, v, row) {
			v.Set(row, f.fresh, 0)
			d.surprises.missing(i, f)
		}
	}
	csv.Finish(sc, &d.records)
	d.end(row)
}

func (f *field) fromCSV(sc *csv.Scanner, b []byte, v *vector.Vector, row int) (ok bool) {
	switch f.class {
	case plain:
		v.SetBytes(row, b)
		return true
	case signed:
		return csv.Int(sc, b, &v.N[row], 8*f.typ.Width)
	case decimal:
		return csv.Decimal(sc, b, &v.N[row], f.scale)
	case wide:
		var x plan.Wide
		x, ok = sc.WideDecimal(b, f.scale)
		v.SetWide(row, x)
	case float:
		var x float64
		ok = csv.Float(sc, b, &x, 8*f.typ.Width)
		v.N[row] = vector.FloatWord(x)
	case unsigned:
		var x uint64
		ok = csv.Uint(sc, b, &x, 8*f.typ.Width)
		v.SetUint(row, x)
	case truth:
		var x bool
		ok = sc.Bool(b, &x)
		v.N[row] = int64(vector.Bit(x))
	case instant:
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

// JSON returns a decoder of JSON lines. Without a Table, every value may be missing.
func (s *Schema) JSON(t *jsonl.Table) *Decoder { return s.json(t, true) }

func (s *Schema) json(t *jsonl.Table, quick bool) *Decoder {
	d, sc := &Decoder{Schema: s}, jsonl.NewScanner(t)
	if t != nil {
		d.surprises = s.surprisesOf(&t.Source, t.Text())
	}
	// A bit says that a field has a value. Those that nobody reads need none.
	unused := slices.Repeat([]uint64{1<<64 - 1}, len(s.fields)/64+1)
	for _, i := range s.used {
		unused[i/64] &^= 1 << (i % 64)
	}
	seen := slices.Clone(unused)
	var usual *jsonl.Usual
	if quick {
		usual = d.usualLines(sc, t)
	}
	d.read = func(data []byte, limit int) int {
		sc.Reset(data, d.records.Base, &d.records.Slab)
		for d.readUsual(usual, limit) && sc.NextLine() {
			row := d.begin(sc.Origin())
			copy(seen, unused)
			for next := 0; sc.NextKey(); {
				i, alias := next, false
				if i >= len(s.fields) || string(sc.Key()) != s.fields[i].Name {
					if i, alias = s.find(sc); i < 0 {
						continue
					}
				}
				next = i + 1
				f, bit := &s.fields[i], uint64(1)<<(i%64)
				if seen[i/64]&bit != 0 && (!f.used || d.surprises.twice(i) && alias) { // the exact name counts
					sc.Raw()
				} else if f.fromJSON(sc, d.Rows.Cols[i], row) {
					seen[i/64] |= bit
				}
			}
			for word, has := range seen {
				for lacks := ^has; lacks != 0; lacks &= lacks - 1 {
					i := 64*word + bits.TrailingZeros64(lacks)
					d.Rows.Cols[i].Set(row, s.fields[i].fresh, 0)
					d.surprises.missing(i, &s.fields[i])
				}
			}
			jsonl.Finish(sc, &d.records, seen[0], seen[1:])
			d.end(row)
		}
		return sc.Pos()
	}
	return d
}

// find returns the field of a key that was not expected. If there is none, it skips the value and returns -1.
func (s *Schema) find(sc *jsonl.Scanner) (i int, alias bool) {
	if i, ok := s.index[string(sc.Key())]; ok {
		return i, false
	}
	if sc.Alias() {
		return s.index[string(sc.Key())], true
	}
	sc.Skip()
	return -1, false
}

func (f *field) fromJSON(sc *jsonl.Scanner, v *vector.Vector, row int) (ok bool) {
	switch f.class {
	case plain:
		var b []byte
		if b, ok = sc.Text(); ok {
			v.SetBytes(row, b)
		}
	case signed:
		return sc.Int64(&v.N[row], 8*f.typ.Width)
	case decimal:
		return jsonl.Decimal(sc, &v.N[row], f.scale)
	case wide:
		var x plan.Wide
		if x, ok = sc.WideDecimal(f.scale); ok {
			v.SetWide(row, x)
		}
	case float:
		var x float64
		if ok = sc.Float64(&x, 8*f.typ.Width); ok {
			v.N[row] = vector.FloatWord(x)
		}
	case unsigned:
		var x uint64
		if ok = sc.Uint64(&x, 8*f.typ.Width); ok {
			v.SetUint(row, x)
		}
	case truth:
		var x bool
		if ok = sc.Bool(&x); ok {
			v.N[row] = int64(vector.Bit(x))
		}
	case instant:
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
