package dynamic

import (
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/sdk/frame"
)

func newSchema(ps plan.Schema) (*schema, error) {
	s := &schema{Schema: ps, index: map[string]int{}}
	for i, pf := range ps.Fields {
		k, ok := expr.KindOf(pf.Type)
		if !ok {
			return nil, errs.E(errs.Invalid, "read schema", "%s.%s has type %q", ps.Name, pf.Name, pf.Type)
		}
		f := field{Field: pf, kind: k, text: k == expr.String || k == expr.JSON, bits: bitsOf(pf.Type), unsigned: pf.Type[0] == 'u'}
		f.elem, _ = plan.Element(pf.Type)
		f.scale, _ = plan.Scale(pf.Type)
		check, err := compileRules(&f)
		if err != nil {
			return nil, err
		}
		f.check = check
		s.fields = append(s.fields, f)
		s.index[pf.Name] = i
		z := Value{Null: pf.Nullable}
		if k == expr.Time && !pf.Nullable {
			z.N = uint64(zeroTime)
		}
		s.zero = append(s.zero, z)
	}
	return s, nil
}

// TypeOf returns the type of rows with these fields.
func TypeOf(fields []plan.Field) (*engine.RowType[Row], error) {
	s, err := newSchema(plan.Schema{Fields: fields})
	if err != nil {
		return nil, err
	}
	return s.rowType(), nil
}

func (s *schema) rowType() *engine.RowType[Row] {
	return &engine.RowType[Row]{
		Schema: s.Name, Digest: engine.SchemaHash(&s.Schema),
		Cols: s.columns, Rows: s.fill, ToJSON: s.appendJSON,
		FromJSON: func() engine.Rows[Row] { return s.readJSON(nil) },
	}
}

// columns appends the rows in the form of package frame.
func (s *schema) columns(dst []byte, rows []Row) []byte {
	for i := range s.fields {
		f := &s.fields[i]
		if f.Nullable {
			for _, r := range rows {
				dst = frame.AppendBool(dst, r[i].Null)
			}
		}
		switch {
		case f.text:
			for _, r := range rows {
				dst = frame.AppendU32(dst, uint32(len(r[i].S)))
			}
			for _, r := range rows {
				dst = append(dst, r[i].S...)
			}
		case f.kind == expr.Time:
			for _, r := range rows {
				dst = frame.AppendU64(dst, r[i].N)
			}
			for _, r := range rows {
				dst = frame.AppendU32(dst, r[i].X)
			}
		case f.kind == expr.Bool || f.bits == 8:
			for _, r := range rows {
				dst = append(dst, byte(r[i].N))
			}
		case f.bits == 16:
			for _, r := range rows {
				dst = frame.AppendU16(dst, uint16(r[i].N))
			}
		case f.bits == 32 && f.kind == expr.Float:
			for _, r := range rows {
				dst = frame.AppendU32(dst, float32bits(r[i].float()))
			}
		case f.bits == 32:
			for _, r := range rows {
				dst = frame.AppendU32(dst, uint32(r[i].N))
			}
		default:
			for _, r := range rows {
				dst = frame.AppendU64(dst, r[i].N)
			}
		}
	}
	return dst
}

// fill makes the values of rows from columns, in one allocation.
func (s *schema) fill(c *frame.Cols, rows []Row) {
	n := len(s.fields)
	all := make([]Value, len(rows)*n)
	for k := range rows {
		rows[k] = Row(all[k*n : (k+1)*n : (k+1)*n])
	}
	for i := range s.fields {
		f := &s.fields[i]
		if f.Nullable {
			nulls := c.Fixed(1)
			for k := range nulls {
				rows[k][i].Null = nulls[k] != 0
			}
		}
		switch {
		case f.text:
			lens, text := c.Text()
			if c.Err() != nil {
				return
			}
			at := 0
			for k := range rows {
				l := frame.Len(lens, k)
				rows[k][i].S = text[at : at+l]
				at += l
			}
		case f.kind == expr.Time:
			sec, nsec := c.Fixed(8), c.Fixed(4)
			if c.Err() != nil {
				return
			}
			for k := range rows {
				rows[k][i].N, rows[k][i].X = frame.U64(sec, k), frame.U32(nsec, k)
			}
		default:
			if !s.fillFixed(c, rows, i) {
				return
			}
		}
	}
}

func (s *schema) fillFixed(c *frame.Cols, rows []Row, i int) bool {
	f := &s.fields[i]
	width := f.bits / 8
	if f.kind == expr.Bool {
		width = 1
	}
	col := c.Fixed(width)
	if c.Err() != nil {
		return false
	}
	for k := range rows {
		v := &rows[k][i]
		switch width {
		case 8:
			v.N = frame.U64(col, k)
		case 4:
			u := frame.U32(col, k)
			switch {
			case f.kind == expr.Float:
				v.setFloat(float64(float32from(u)))
			case f.unsigned:
				v.N = uint64(u)
			default:
				v.N = uint64(int64(int32(u)))
			}
		case 2:
			v.N = uint64(frame.U16(col, k))
			if !f.unsigned {
				v.N = uint64(int64(int16(v.N)))
			}
		default:
			v.N = uint64(col[k])
			if !f.unsigned && f.kind == expr.Int {
				v.N = uint64(int64(int8(v.N)))
			}
			if f.kind == expr.Bool && v.N != 0 {
				v.N = 1
			}
		}
	}
	return true
}
