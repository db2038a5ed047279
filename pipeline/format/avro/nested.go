package avro

import (
	"math"

	"github.com/hamba/avro/v2"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// maxDepth is the maximum nesting depth of a value.
const maxDepth = 100

// resolveUnion returns the node for the next value, reading the branch index if n is a union. It returns nil for a
// null.
func (n *node) resolveUnion(in *input) *node {
	for n != nil && n.branches != nil {
		i := in.long()
		if i < 0 || i >= int64(len(n.branches)) {
			in.fail(errInvalidValue)
			return nil
		}
		n = n.branches[i]
	}
	if n == nil || n.Type == "" {
		return nil
	}
	return n
}

// appendValue decodes a value and appends it to v. It returns false for a null.
func (n *node) appendValue(in *input, v *columns.Values) bool {
	x := n.resolveUnion(in)
	switch {
	case x == nil:
		return false
	case !n.Nested:
		x.value(in, v)
		return true
	}
	var status byte
	v.Data, status = x.appendJSON(in, v.Data)
	v.AppendText()
	v.Status = append(v.Status, status)
	return true
}

// appendJSON decodes a value and appends it to dst as JSON. It also returns the value's status, such as
// columns.NestedHasNull.
func (n *node) appendJSON(in *input, dst []byte) ([]byte, byte) {
	x := n.resolveUnion(in)
	switch {
	case x == nil:
		return append(dst, "null"...), columns.NestedHasNull
	case x.value != nil:
		in.scalar.Reset(&x.Kind)
		if x.value(in, &in.scalar); in.err != nil {
			return dst, columns.NestedValid
		}
		return x.AppendJSON(dst, &in.scalar, 0)
	}
	if in.depth++; in.depth > maxDepth {
		in.fail(errTooDeep)
	}
	status := byte(columns.NestedValid)
	if in.err == nil {
		dst, status = x.nested(in, dst)
	}
	in.depth--
	return dst, status
}

// addElement decodes a value and appends it to a nested value.
func (n *node) addElement(in *input, parent *columns.Nested) {
	if parent.Add(n.appendJSON(in, parent.JSON)); parent.TooLarge() {
		in.fail(errTooLarge)
	}
}

func arrayNode(element *node) *node {
	n := &node{Kind: columns.ListOf(&element.Kind), parts: []*node{element}}
	n.nested = func(in *input, dst []byte) ([]byte, byte) {
		l := columns.Begin(dst, '[')
		in.items(func() {
			l.Next()
			element.addElement(in, l)
		})
		return l.End(']')
	}
	return n
}

func mapNode(element *node) *node {
	return &node{Kind: columns.ShapedKind(plan.Map, columns.KindOf("string").Shape(""), element.Shape("")), parts: []*node{{}, element}, nested: func(in *input, dst []byte) ([]byte, byte) {
		o := columns.Begin(dst, '{')
		in.items(func() {
			o.Name(string(in.bytes()))
			element.addElement(in, o)
		})
		return o.End('}')
	}}
}

// fillRecord completes the node of a record. If the record refers to itself, its shape is not yet known when that
// reference is resolved, so the recursive field is stored as JSON.
func (s namedNodes) fillRecord(n *node, t *avro.RecordSchema) {
	var fields []field
	var members []plan.Shape
	for _, f := range t.Fields() {
		x := s.node(f.Type())
		n.parts = append(n.parts, x)
		fields, members = append(fields, field{f.Name(), x}), append(members, x.Shape(f.Name()))
	}
	n.Kind = columns.ShapedKind(plan.Struct, members...)
	n.nested = func(in *input, dst []byte) ([]byte, byte) {
		o := columns.Begin(dst, '{')
		for _, f := range fields {
			o.Name(f.name)
			f.addElement(in, o)
		}
		return o.End('}')
	}
}

func floatBits(f float64) uint64 { return math.Float64bits(f) }
