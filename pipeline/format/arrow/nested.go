package arrow

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// appendTo appends the value at index i to v.
func (c *arrayReader) appendTo(v *columns.Values, i int) {
	if c.nested == nil {
		c.value(i, v)
		return
	}
	var status byte
	v.Data, status = c.nested(i, v.Data)
	v.AppendText()
	v.Status = append(v.Status, status)
}

// appendJSON appends the value at index i to dst as JSON. It also returns the value's status, such as
// columns.NestedHasNull.
func (c *arrayReader) appendJSON(i int, dst []byte) ([]byte, byte) {
	switch {
	case c.isNull(i):
		return append(dst, "null"...), columns.NestedHasNull
	case c.nested != nil:
		return c.nested(i, dst)
	}
	var scalar columns.Values
	scalar.Reset(&c.Kind)
	c.value(i, &scalar)
	return c.AppendJSON(dst, &scalar, 0)
}

func nestedReader(a arrow.Array, k columns.Kind, json func(i int, dst []byte) ([]byte, byte)) *arrayReader {
	return &arrayReader{Kind: k, isNull: a.IsNull, nested: json}
}

// addElement appends the value at index i to a nested value. It panics if the nested value becomes too large.
func addElement(parent *columns.Nested, elements *arrayReader, i int) {
	if parent.Add(elements.appendJSON(i, parent.JSON)); parent.TooLarge() {
		panic("value exceeds 128 MiB")
	}
}

func listReader(a array.ListLike) (*arrayReader, error) {
	elements, err := newFieldReader(a.DataType().(arrow.ListLikeType).ElemField(), a.ListValues())
	if err != nil {
		return nil, err
	}
	return nestedReader(a, columns.ListOf(&elements.Kind), func(i int, dst []byte) ([]byte, byte) {
		l := columns.Begin(dst, '[')
		from, to := a.ValueOffsets(i)
		for k := from; k < to; k++ {
			l.Next()
			addElement(l, elements, int(k))
		}
		return l.End(']')
	}), nil
}

func structReader(a *array.Struct) (*arrayReader, error) {
	fields := a.DataType().(*arrow.StructType).Fields()
	fieldReaders, members := make([]*arrayReader, len(fields)), make([]plan.Shape, len(fields))
	for i := range fieldReaders {
		var err error
		if fieldReaders[i], err = newFieldReader(fields[i], a.Field(i)); err != nil {
			return nil, err
		}
		members[i] = fieldReaders[i].Shape(fields[i].Name)
	}
	return nestedReader(a, columns.ShapedKind(plan.Struct, members...), func(i int, dst []byte) ([]byte, byte) {
		o := columns.Begin(dst, '{')
		for k, c := range fieldReaders {
			o.Name(fields[k].Name)
			o.Add(c.appendJSON(i, o.JSON))
		}
		return o.End('}')
	}), nil
}

// mapReader reads maps as JSON objects. JSON keys are strings, so keys of other types are formatted as in CSV.
func mapReader(a *array.Map) (*arrayReader, error) {
	t := a.DataType().(*arrow.MapType)
	keys, err := newFieldReader(t.KeyField(), a.Keys())
	if err != nil {
		return nil, err
	}
	if keys.Nested || keys.Type == "" {
		return nil, fmt.Errorf("has type %s", a.DataType())
	}
	items, err := newFieldReader(t.ItemField(), a.Items())
	if err != nil {
		return nil, err
	}
	return nestedReader(a, columns.ShapedKind(plan.Map, keys.Shape(""), items.Shape("")), func(i int, dst []byte) ([]byte, byte) {
		o := columns.Begin(dst, '{')
		from, to := a.ValueOffsets(i)
		for k := from; k < to; k++ {
			var key columns.Values
			key.Reset(&keys.Kind)
			keys.value(int(k), &key)
			name, err := keys.AppendText(nil, &key, 0)
			if err != nil { // a non-finite float
				o.Status = columns.NestedInvalid
			}
			o.Name(string(name))
			addElement(o, items, int(k))
		}
		return o.End('}')
	}), nil
}

func unionReader(a array.Union) (*arrayReader, error) {
	children := make([]*arrayReader, a.NumFields())
	for i := range children {
		var err error
		if children[i], err = newArrayReader(a.Field(i)); err != nil {
			return nil, err
		}
	}
	resolve := func(i int) (*arrayReader, int) {
		child := children[a.ChildID(i)]
		if dense, ok := a.(*array.DenseUnion); ok {
			i = int(dense.ValueOffset(i))
		}
		return child, i
	}
	c := nestedReader(a, columns.NestedKind(), func(i int, dst []byte) ([]byte, byte) {
		child, i := resolve(i)
		return child.appendJSON(i, dst)
	})
	c.isNull = func(i int) bool {
		child, i := resolve(i)
		return child.isNull(i)
	}
	return c, nil
}
