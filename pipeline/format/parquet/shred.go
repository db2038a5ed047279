package parquet

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/pipeline/format/text"
	"github.com/runink/runink/sdk/frame"
)

// shredder takes lists and JSON apart into the columns of their leaves. It does the reverse of nested, and keeps the first
// error.
type shredder struct {
	*field
	shreds  []shred  // by leaf
	members [][]byte // of the structs that are open
	err     error
}

// shred has the values of a leaf that are not null, and the levels of all.
type shred struct {
	columnBytes
	count            int
	defined, repeats []byte
}

// begin empties the shredder for the values of a field.
func (s *shredder) begin(f *field) {
	s.field, s.shreds, s.members, s.err = f, sized(s.shreds, len(f.leaves)), s.members[:0], nil
	for i, c := range s.shreds {
		s.shreds[i] = shred{columnBytes: columnBytes{fixed: c.fixed[:0], rest: c.rest[:0]}, defined: c.defined[:0], repeats: c.repeats[:0]}
	}
}

// rows takes the rows of a column that columnBytes.take has filled.
func (s *shredder) rows(col *columnBytes, rows int) error {
	texts := col.rest
	for k := 0; k < rows && s.err == nil; k++ {
		n := col.textLen(k)
		switch value := texts[:n]; {
		case len(col.nulls) > 0 && col.nulls[k] != 0:
			s.absent(s.root, 0, 0)
		case n == 0 && s.form.Family == "list": // of a Go step that set nothing
			s.absent(s.root, 0, s.root.there)
		default:
			s.put(s.root, bytes.TrimSpace(value), 0)
		}
		texts = texts[n:]
	}
	return s.err
}

func (s *shredder) fail(t *twig, err error) {
	if s.err == nil {
		s.err = fmt.Errorf("the value does not fit %s, which the file is written with: %w; cast the column to \"string\" to write it as text", t.Shape, err)
	}
}

// absent gives each leaf of a twig an entry without a value.
func (s *shredder) absent(t *twig, repeat, defined byte) {
	for i := t.from; i < t.to; i++ {
		c := &s.shreds[i]
		c.repeats, c.defined = append(c.repeats, repeat), append(c.defined, defined)
	}
}

var errOther = errors.New("it has another type")

// put takes a value, whose first entries have a level of repetition.
func (s *shredder) put(t *twig, value []byte, repeat byte) {
	switch null := len(value) == 0 || string(value) == "null"; {
	case null && t.nullable:
		s.absent(t, repeat, t.there-1)
	case null:
		s.fail(t, errors.New("it is null"))
	case t.Type == plan.Struct:
		s.putStruct(t, value, repeat)
	case len(t.of) > 0:
		s.putEntries(t, value, repeat)
	default:
		c := &s.shreds[t.from]
		if err := c.add(&s.leaves[t.from], value); err != nil {
			s.fail(t, err)
		}
		c.count++
		s.absent(t, repeat, t.there)
	}
}

// putEntries takes a list or a map.
func (s *shredder) putEntries(t *twig, value []byte, repeat byte) {
	empty := true
	entry := func(key, value []byte) bool {
		if key != nil {
			s.put(t.of[0], key, repeat)
		}
		s.put(t.of[len(t.of)-1], value, repeat)
		repeat, empty = t.goesOn, false
		return s.err == nil
	}
	if t.Type == plan.Map && !jsonl.Members(value, entry) || t.Type == plan.List && !jsonl.Elements(value, func(v []byte) bool { return entry(nil, v) }) {
		s.fail(t, errOther)
	}
	if empty {
		s.absent(t, repeat, t.there)
	}
}

// putStruct takes an object. A member that it lacks is null.
func (s *shredder) putStruct(t *twig, value []byte, repeat byte) {
	first, next := len(s.members), 0
	s.members = append(s.members, make([][]byte, len(t.of))...)
	if !jsonl.Members(value, func(quoted, member []byte) bool {
		name, err := unquoted(quoted)
		if next >= len(t.of) || t.of[next].Name != string(name) {
			next = slices.IndexFunc(t.of, func(m *twig) bool { return m.Name == string(name) })
		}
		if err != nil || next < 0 || s.members[first+next] != nil {
			s.fail(t, fmt.Errorf("it has a further member %s", quoted))
			return false
		}
		s.members[first+next] = member
		next++
		return true
	}) {
		s.fail(t, errOther)
	}
	for i, m := range t.of {
		s.put(m, s.members[first+i], repeat)
	}
	s.members = s.members[:first]
}

// unquoted returns the text of a string, and other values as they are written.
func unquoted(value []byte) ([]byte, error) {
	switch {
	case value[0] != '"' || len(value) < 2:
		return value, nil
	case bytes.IndexByte(value, '\\') < 0:
		return value[1 : len(value)-1], nil
	}
	s, err := columns.Unquoted(value)
	return []byte(s), err
}

// add appends a value of JSON in the form of package frame. Numbers can stand in quotes, as the keys of maps do.
func (c *columnBytes) add(l *leaf, value []byte) (err error) {
	if l.form.Family == "string" && value[0] != '"' {
		return errOther
	}
	if l.form.Family != "json" {
		if value, err = unquoted(value); err != nil {
			return err
		}
	}
	n := uint64(len(value))
	switch l.form.Family {
	case "string", "json":
		c.rest = append(c.rest, value...)
	case "time":
		t, err := text.Time(value, l.field.TextLayout())
		c.fixed, c.rest = frame.AppendU64(c.fixed, frame.SecOf(t)), frame.AppendU32(c.rest, frame.NsecOf(t))
		return err
	case "decimal":
		w, err := text.WideDecimal(value, l.form.Scale)
		if c.fixed = frame.AppendU64(c.fixed, uint64(w.Low)); l.form.Wide {
			c.rest = frame.AppendU64(c.rest, uint64(w.High))
		} else if !w.Fits(plan.MaxDigits) {
			return errors.New("it has too many digits")
		}
		return err
	default:
		n, err = word64(l.form, value)
	}
	c.fixed = frame.AppendU64(c.fixed, n)[:len(c.fixed)+l.fixed]
	return err
}

// word64 parses a value of one word, and returns the bits that a frame has of it.
func word64(form columns.Form, value []byte) (uint64, error) {
	switch form.Family {
	case "int":
		n, err := text.Int(value, form.Bits)
		return uint64(n), err
	case "uint":
		return text.Uint(value, form.Bits)
	case "duration":
		d, err := text.Duration(value)
		return uint64(d), err
	case "float":
		f, err := text.FloatOrNonFinite(value, form.Bits)
		if form.Bits == 32 {
			return uint64(math.Float32bits(float32(f))), err
		}
		return math.Float64bits(f), err
	}
	yes, err := text.Bool(value)
	if yes {
		return 1, err
	}
	return 0, err
}
