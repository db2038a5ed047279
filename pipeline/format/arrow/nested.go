package arrow

import (
	"fmt"

	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// appendTo appends a value to those of a column.
func (c *cells) appendTo(v *columns.Values, i int) {
	if c.nested == nil {
		c.value(i, v)
		return
	}
	var has byte
	v.Data, has = c.nested(i, v.Data)
	v.AppendText()
	v.Has = append(v.Has, has)
}

// json appends a value to a nested one, and returns what that then holds.
func (c *cells) json(i int, dst []byte) ([]byte, byte) {
	switch {
	case c.null(i):
		return append(dst, "null"...), columns.HoldsGap
	case c.nested != nil:
		return c.nested(i, dst)
	}
	var one columns.Values
	one.Reset(&c.Kind)
	c.value(i, &one)
	return c.AppendJSON(dst, &one, 0)
}

func nested(a arrow.Array, k columns.Kind, json func(i int, dst []byte) ([]byte, byte)) *cells {
	return &cells{Kind: k, null: a.IsNull, nested: json}
}

// add appends a part of a nested value.
func add(to *columns.Nested, of *cells, i int) {
	if to.Add(of.json(i, to.JSON)); to.Large() {
		panic("a value has more than 128 MiB")
	}
}

func list(a array.ListLike) (*cells, error) {
	of, err := read(a.ListValues())
	if err != nil {
		return nil, err
	}
	return nested(a, columns.ListOf(&of.Kind), func(i int, dst []byte) ([]byte, byte) {
		l := columns.Begin(dst, '[')
		from, to := a.ValueOffsets(i)
		for k := from; k < to; k++ {
			l.Next()
			add(l, of, int(k))
		}
		return l.End(']')
	}), nil
}

func object(a *array.Struct) (*cells, error) {
	fields := a.DataType().(*arrow.StructType).Fields()
	of, members := make([]*cells, len(fields)), make([]plan.Shape, len(fields))
	for i := range of {
		var err error
		if of[i], err = cellsOf(fields[i], a.Field(i)); err != nil {
			return nil, err
		}
		members[i] = of[i].Shape(fields[i].Name)
	}
	return nested(a, columns.ShapedKind(plan.Struct, members...), func(i int, dst []byte) ([]byte, byte) {
		o := columns.Begin(dst, '{')
		for k, c := range of {
			o.Name(fields[k].Name)
			o.Add(c.json(i, o.JSON))
		}
		return o.End('}')
	}), nil
}

// mapping makes objects of maps. JSON has texts as names, so keys of other types are written as CSV has them.
func mapping(a *array.Map) (*cells, error) {
	keys, err := read(a.Keys())
	if err != nil {
		return nil, err
	}
	if keys.Nested || keys.Type == "" {
		return nil, fmt.Errorf("has the type %s", a.DataType())
	}
	items, err := read(a.Items())
	if err != nil {
		return nil, err
	}
	return nested(a, columns.ShapedKind(plan.Map, keys.Shape(""), items.Shape("")), func(i int, dst []byte) ([]byte, byte) {
		o := columns.Begin(dst, '{')
		from, to := a.ValueOffsets(i)
		for k := from; k < to; k++ {
			var key columns.Values
			key.Reset(&keys.Kind)
			keys.value(int(k), &key)
			name, err := keys.AppendText(nil, &key, 0)
			if err != nil { // a float that is no number
				o.Has = columns.HoldsBad
			}
			o.Name(string(name))
			add(o, items, int(k))
		}
		return o.End('}')
	}), nil
}

func union(a array.Union) (*cells, error) {
	of := make([]*cells, a.NumFields())
	for i := range of {
		var err error
		if of[i], err = read(a.Field(i)); err != nil {
			return nil, err
		}
	}
	at := func(i int) (*cells, int) {
		child := of[a.ChildID(i)]
		if dense, ok := a.(*array.DenseUnion); ok {
			i = int(dense.ValueOffset(i))
		}
		return child, i
	}
	c := nested(a, columns.NestedKind(), func(i int, dst []byte) ([]byte, byte) {
		child, i := at(i)
		return child.json(i, dst)
	})
	c.null = func(i int) bool {
		child, i := at(i)
		return child.null(i)
	}
	return c, nil
}
