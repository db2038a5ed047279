package codegen

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/csv"
	"github.com/runink/runink/pipeline/format/formats"
	"github.com/runink/runink/pipeline/format/jsonl"
)

// schemasFile writes, for each schema, its struct if it has none, its frame codec, its
// JSON and, where a block needs them, CSV and contract.
func (g *gen) schemasFile(w *writer) error {
	for _, s := range g.order {
		if !s.user {
			w.p("// row%s is a row of %s.", s.id, s.Name)
			w.p("type row%s struct {", s.id)
			for _, f := range s.fields {
				star := ""
				if f.Nullable {
					star = "*"
				}
				w.p("%s %s%s", f.goid, star, goType(f.Type))
			}
			w.p("}\n")
		}
		w.p("// type%s knows the rows of %s.", s.id, s.Name)
		w.p("func type%s() *engine.RowType[%s] {", s.id, s.typ)
		w.p("return &engine.RowType[%s]{", s.typ)
		w.p("Schema: %q, Digest: %#x,", s.Name, engine.SchemaHash(&s.Schema))
		w.p("Cols: cols%s, Rows: rows%s, ToJSON: json%s,", s.id, s.id, s.id)
		w.p("FromJSON: func() engine.Rows[%s] { return readJSON%s(nil) },", s.typ, s.id)
		w.p("}\n}\n")
		g.encodeColumns(w, s)
		g.decodeColumns(w, s)
		g.writeJSON(w, s)
		if err := g.readers(w, s); err != nil {
			return err
		}
		if g.uses(s, "sink", isCSV) {
			g.writeCSV(w, s)
		}
		for _, b := range g.p.Blocks {
			if b.Contract == s.Name || b.Asks() && b.Step.LLM.Answer == s.Name {
				if err := g.contract(w, s); err != nil {
					return err
				}
				break
			}
		}
	}
	return nil
}

func isCSV(f *format.Def) bool  { return f == &csv.Def }
func isJSON(f *format.Def) bool { return f != &csv.Def && f.Columns == nil }

// uses reports whether a source reads s, or a sink writes it, in such a format.
func (g *gen) uses(s *schema, kind string, such func(*format.Def) bool) bool {
	for i := range g.p.Blocks {
		b := &g.p.Blocks[i]
		if f := formats.Find(b.Format); string(b.Kind) != kind || f == nil || !such(f) {
			continue
		}
		if kind == "source" && b.Out == s.Name || kind == "sink" && engine.SinkSchema(g.p, b) == s.Name {
			return true
		}
	}
	return false
}

// stringList is a Go literal.
func stringList(list []string) string {
	if len(list) == 0 {
		return "nil"
	}
	q := make([]string, len(list))
	for i, s := range list {
		q[i] = strconv.Quote(s)
	}
	return "[]string{" + strings.Join(q, ", ") + "}"
}

func (g *gen) encodeColumns(w *writer, s *schema) {
	w.p("// cols%s appends the columns of rows.", s.id)
	w.p("func cols%s(dst []byte, rows []%s) []byte {", s.id, s.typ)
	for i := range s.fields {
		f := &s.fields[i]
		value := rvalue(s, "rows[i]", f)
		loop := func(stmt string) {
			w.p("for i := range rows {")
			if f.Nullable {
				w.p("var v %s", goType(f.Type))
				w.p("if p := rows[i].%s; p != nil { v = *p }", f.goid)
			}
			w.p("%s\n}", stmt)
		}
		if f.Nullable {
			value = "v"
			w.p("for i := range rows { dst = frame.AppendBool(dst, rows[i].%s == nil) }", f.goid)
		}
		switch {
		case f.text:
			loop("dst = frame.AppendU32(dst, uint32(len(" + value + ")))")
			loop("dst = append(dst, " + value + "...)")
		case f.kind == expr.Time:
			loop("dst = frame.AppendU64(dst, frame.SecOf(" + value + "))")
			loop("dst = frame.AppendU32(dst, frame.NsecOf(" + value + "))")
		case f.kind == expr.Bool:
			loop("dst = frame.AppendBool(dst, " + value + ")")
		case f.kind == expr.Float && f.bits == 64:
			loop("dst = frame.AppendU64(dst, math.Float64bits(" + value + "))")
		case f.kind == expr.Float:
			loop("dst = frame.AppendU32(dst, math.Float32bits(" + value + "))")
		case f.bits == 8:
			loop("dst = append(dst, byte(" + value + "))")
		default:
			loop(fmt.Sprintf("dst = frame.AppendU%d(dst, uint%d(%s))", f.bits, f.bits, value))
		}
	}
	w.p("return dst\n}\n")
}

func (g *gen) decodeColumns(w *writer, s *schema) {
	w.p("// rows%s fills rows from columns.", s.id)
	w.p("func rows%s(c *frame.Cols, rows []%s) {", s.id, s.typ)
	for i := range s.fields {
		f := &s.fields[i]
		w.p("{")
		if f.Nullable {
			w.p("nulls := c.Fixed(1)")
		}
		set := func(cols, value string) {
			w.p("if c.Err() != nil { return }")
			if f.text {
				w.p("at := 0")
			}
			w.p("for i := range rows {")
			if f.text {
				w.p("n := frame.Len(lens, i)")
			}
			if f.Nullable {
				w.p("if nulls[i] == 0 { v := %s; rows[i].%s = &v }", value, f.goid)
			} else {
				w.p("%s = %s", lvalue(s, "rows[i]", f), value)
			}
			if f.kind == expr.String {
				w.p("at += n")
			}
			w.p("}")
		}
		switch {
		case f.text:
			w.p("lens, text := c.Text()")
			set("", goType(f.Type)+"(text[at:at+n])")
		case f.kind == expr.Time:
			w.p("sec, nsec := c.Fixed(8), c.Fixed(4)")
			set("", "frame.Time(frame.U64(sec, i), frame.U32(nsec, i))")
		case f.kind == expr.Bool:
			w.p("col := c.Fixed(1)")
			set("", "col[i] != 0")
		case f.kind == expr.Float && f.bits == 64:
			w.p("col := c.Fixed(8)")
			set("", "math.Float64frombits(frame.U64(col, i))")
		case f.kind == expr.Float:
			w.p("col := c.Fixed(4)")
			set("", "math.Float32frombits(frame.U32(col, i))")
		case f.bits == 8:
			w.p("col := c.Fixed(1)")
			set("", goType(f.Type)+"(col[i])")
		default:
			w.p("col := c.Fixed(%d)", f.bits/8)
			set("", fmt.Sprintf("%s(frame.U%d(col, i))", goType(f.Type), f.bits))
		}
		w.p("}")
	}
	w.p("}\n")
}

// appendText returns the statements that append a value that is no string.
func appendText(f *field, v string) string {
	switch f.kind {
	case expr.Float:
		return fmt.Sprintf("if dst, err = text.AppendFloat(dst, float64(%s), %d); err != nil { return dst, &sdk.RowError{Field: %q, Err: err} }", v, f.bits, f.Name)
	case expr.Bool:
		return "dst = strconv.AppendBool(dst, " + v + ")"
	case expr.Decimal:
		return fmt.Sprintf("dst = text.AppendDecimal(dst, int64(%s), %d)", v, f.scale)
	case expr.JSON:
		return fmt.Sprintf("if dst, err = jsonl.AppendNested(dst, string(%s), %q); err != nil { return dst, &sdk.RowError{Field: %q, Err: err} }", v, f.elem, f.Name)
	case expr.Time:
		return fmt.Sprintf("dst = text.AppendTime(dst, %s, %q)", v, f.Layout)
	case expr.Duration:
		return "dst = append(dst, " + v + ".String()...)"
	}
	if unsigned(f.Type) {
		return "dst = strconv.AppendUint(dst, uint64(" + v + "), 10)"
	}
	return "dst = strconv.AppendInt(dst, int64(" + v + "), 10)"
}

func (g *gen) writeJSON(w *writer, s *schema) {
	w.p("// json%s appends a row as one object.", s.id)
	w.p("func json%s(dst []byte, row *%s) ([]byte, error) {", s.id, s.typ)
	g.declareErr(w, s)
	for i := range s.fields {
		f := &s.fields[i]
		sep := ","
		if i == 0 {
			sep = "{"
		}
		key := sep + jsonKey(f.Name) + ":"
		v := rvalue(s, "row", f)
		if f.Nullable {
			w.p("if p := row.%s; p == nil {", f.goid)
			w.p("dst = append(dst, %s...)", strconv.Quote(key+"null"))
			w.p("} else {")
			w.p("v := *p")
			v = "v"
		}
		switch f.kind {
		case expr.String:
			w.p("dst = append(dst, %s...)", strconv.Quote(key))
			w.p("dst = jsonl.AppendString(dst, %s)", v)
		case expr.Time, expr.Duration:
			w.p("dst = append(dst, %s...)", strconv.Quote(key+`"`))
			w.p("%s", appendText(f, v))
			w.p("dst = append(dst, '\"')")
		default:
			w.p("dst = append(dst, %s...)", strconv.Quote(key))
			w.p("%s", appendText(f, v))
		}
		if f.Nullable {
			w.p("}")
		}
	}
	if len(s.fields) == 0 {
		w.p("dst = append(dst, '{')")
	}
	w.p("return append(dst, '}'), nil\n}\n")
	if g.uses(s, "sink", isJSON) {
		w.p("// lineJSON%s appends a row as one line.", s.id)
		w.p("func lineJSON%s(dst []byte, row *%s) ([]byte, error) {", s.id, s.typ)
		w.p("dst, err := json%s(dst, row)", s.id)
		w.p("return append(dst, '\\n'), err\n}\n")
	}
}

func (g *gen) declareErr(w *writer, s *schema) {
	for _, f := range s.fields {
		if f.kind == expr.Float || f.kind == expr.JSON {
			w.p("var err error")
			return
		}
	}
}

func (g *gen) writeCSV(w *writer, s *schema) {
	var names []string
	for _, f := range s.fields {
		names = append(names, f.Name)
	}
	w.p("// headerCSV%s is the header line.", s.id)
	w.p("func headerCSV%s(sep byte) []byte { return csv.AppendHeader(nil, %s, sep) }\n", s.id, stringList(names))
	w.p("// lineCSV%s appends a row as one record.", s.id)
	w.p("func lineCSV%s(sep byte) func([]byte, *%s) ([]byte, error) { return func(dst []byte, row *%s) ([]byte, error) {", s.id, s.typ, s.typ)
	g.declareErr(w, s)
	for i := range s.fields {
		f := &s.fields[i]
		if i > 0 {
			w.p("dst = append(dst, sep)")
		}
		v := rvalue(s, "row", f)
		if f.Nullable {
			w.p("if p := row.%s; p != nil {", f.goid)
			w.p("v := *p")
			v = "v"
		}
		switch f.kind {
		case expr.String:
			w.p("dst = csv.AppendString(dst, %s, sep)", v)
		case expr.JSON:
			w.p("from := len(dst)\n%s", appendText(f, v))
			w.p("dst = csv.AppendString(dst[:from], string(dst[from:]), sep)")
		case expr.Time:
			w.p("dst = csv.AppendString(dst, string(text.AppendTime(nil, %s, %q)), sep)", v, f.Layout)
		default:
			w.p("%s", appendText(f, v))
		}
		if f.Nullable {
			w.p("}")
		}
	}
	w.p("return append(dst, '\\n'), nil\n}}\n")
}

// jsonKey is a field's name as a JSON string.
func jsonKey(name string) string { return string(jsonl.AppendString(nil, name)) }
