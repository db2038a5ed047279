package arrow

import (
	"github.com/apache/arrow-go/v18/arrow"
	"github.com/apache/arrow-go/v18/arrow/array"
	"github.com/apache/arrow-go/v18/arrow/memory"

	"github.com/runink/runink/pipeline/format/columns"
)

// releasedKind returns the kind that release 0.4 gave to a field, which its stored plans ask for. That release read
// the JSON elements of lists and maps as strings, and their UUIDs as bytes.
func releasedKind(f arrow.Field, current columns.Kind) (_ columns.Kind, differs bool) {
	empty := array.MakeArrayOfNull(memory.DefaultAllocator, f.Type, 0)
	c, err := newFieldReader(f, array.MakeFromData(withPlainElements(empty.Data())))
	if err != nil {
		return current, false
	}
	return c.Kind, c.Kind != current
}

// withPlainElements removes the extension types from the elements of lists and maps. It copies no values.
func withPlainElements(d arrow.ArrayData) arrow.ArrayData {
	typ := d.DataType()
	switch t := typ.(type) {
	case *arrow.ListType:
		typ = arrow.ListOf(t.Elem())
	case *arrow.LargeListType:
		typ = arrow.LargeListOf(t.Elem())
	case *arrow.ListViewType:
		typ = arrow.ListViewOf(t.Elem())
	case *arrow.LargeListViewType:
		typ = arrow.LargeListViewOf(t.Elem())
	case *arrow.FixedSizeListType:
		typ = arrow.FixedSizeListOf(t.Len(), t.Elem())
	case *arrow.MapType:
		typ = arrow.MapOf(t.KeyType(), t.ItemType())
	case *arrow.StructType:
	default:
		return d
	}
	var children []arrow.ArrayData
	for _, child := range d.Children() {
		children = append(children, withPlainElements(child))
	}
	return array.NewData(typ, d.Len(), d.Buffers(), children, d.NullN(), d.Offset())
}
