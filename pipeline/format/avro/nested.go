package avro

import (
	"math"

	"github.com/hamba/avro/v2"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// maxDepth is how deeply values can be nested.
const maxDepth = 100

// choose returns the schema that a value of a union has, nil for a null.
func (n *node) choose(in *input) *node {
	for n != nil && n.any != nil {
		i := in.long()
		if i < 0 || i >= int64(len(n.any)) {
			in.fail(errValue)
			return nil
		}
		n = n.any[i]
	}
	if n == nil || n.Type == "" {
		return nil
	}
	return n
}

// column appends a value to those of a column, and returns false for a null.
func (n *node) column(in *input, v *columns.Values) bool {
	x := n.choose(in)
	switch {
	case x == nil:
		return false
	case !n.Nested:
		x.value(in, v)
		return true
	}
	var has byte
	v.Data, has = x.json(in, v.Data)
	v.AppendText()
	v.Has = append(v.Has, has)
	return true
}

// json appends a value to a nested one, and returns what that then holds.
func (n *node) json(in *input, dst []byte) ([]byte, byte) {
	x := n.choose(in)
	switch {
	case x == nil:
		return append(dst, "null"...), columns.HoldsGap
	case x.value != nil:
		in.one.Reset(&x.Kind)
		if x.value(in, &in.one); in.err != nil {
			return dst, columns.Holds
		}
		return x.AppendJSON(dst, &in.one, 0)
	}
	if in.depth++; in.depth > maxDepth {
		in.fail(errDeep)
	}
	has := byte(columns.Holds)
	if in.err == nil {
		dst, has = x.nested(in, dst)
	}
	in.depth--
	return dst, has
}

// add appends a part of a nested value.
func (n *node) add(in *input, to *columns.Nested) {
	if to.Add(n.json(in, to.JSON)); to.Large() {
		in.fail(errLarge)
	}
}

func list(of *node) *node {
	n := &node{Kind: columns.ListOf(&of.Kind)}
	n.nested = func(in *input, dst []byte) ([]byte, byte) {
		l := columns.Begin(dst, '[')
		in.items(func() {
			l.Next()
			of.add(in, l)
		})
		return l.End(']')
	}
	return n
}

func object(of *node) *node {
	return &node{Kind: columns.ShapedKind(plan.Map, columns.KindOf("string").Shape(""), of.Shape("")), nested: func(in *input, dst []byte) ([]byte, byte) {
		o := columns.Begin(dst, '{')
		in.items(func() {
			o.Name(string(in.bytes()))
			of.add(in, o)
		})
		return o.End('}')
	}}
}

// record completes the node of a record. Where that stands within itself, it has no shape yet and is stored as JSON.
func (s schemas) record(n *node, t *avro.RecordSchema) {
	var of []field
	var members []plan.Shape
	for _, f := range t.Fields() {
		x := s.node(f.Type())
		of, members = append(of, field{f.Name(), x}), append(members, x.Shape(f.Name()))
	}
	n.Kind = columns.ShapedKind(plan.Struct, members...)
	n.nested = func(in *input, dst []byte) ([]byte, byte) {
		o := columns.Begin(dst, '{')
		for _, f := range of {
			o.Name(f.name)
			f.add(in, o)
		}
		return o.End('}')
	}
}

func floatBits(f float64) uint64 { return math.Float64bits(f) }
