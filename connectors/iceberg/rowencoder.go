package iceberg

import (
	"strconv"
	"strings"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/internal/types/text"
)

// rowEncoder writes rows as JSON objects, in the form that the engine reads into the columns of a table.
type rowEncoder struct {
	root   jsonNode
	leaves []parquet.Row // the unread values of the current row
}

// jsonNode is a field, with its Parquet levels.
type jsonNode struct {
	field
	key        []byte // the quoted name and a colon
	first, end int    // its leaves
	level      int    // the definition level from which it is not null
	depth      int    // the repetition level of its elements, if it is a list or map
	children   []jsonNode
}

func newRowEncoder(fields []field) *rowEncoder {
	root := newJSONNode(field{Required: true, Type: dataType{kind: "struct", fields: fields}}, 0, 0, 0)
	return &rowEncoder{root: root, leaves: make([]parquet.Row, root.end)}
}

func newJSONNode(f field, first, level, depth int) jsonNode {
	if !f.Required {
		level++
	}
	n := jsonNode{field: f, key: append(rawjson.AppendString(nil, f.Name), ':'), first: first, end: first, level: level}
	switch f.Type.kind {
	case "struct":
	case "list", "map":
		level, depth = level+1, depth+1
	default:
		n.end++
	}
	n.depth = depth
	for _, part := range f.Type.fields {
		child := newJSONNode(part, n.end, level, depth)
		n.children, n.end = append(n.children, child), child.end
	}
	return n
}

func (e *rowEncoder) append(b []byte, row parquet.Row) []byte {
	for i := range e.leaves {
		e.leaves[i] = cutLeaf(&row)
	}
	return e.appendMembers(b, &e.root)
}

func (e *rowEncoder) appendMembers(b []byte, n *jsonNode) []byte {
	b = append(b, '{')
	for i := range n.children {
		if i > 0 {
			b = append(b, ',')
		}
		b = e.appendValue(append(b, n.children[i].key...), &n.children[i])
	}
	return append(b, '}')
}

func (e *rowEncoder) appendValue(b []byte, n *jsonNode) []byte {
	if n.first == n.end { // a struct without members
		return append(b, "null"...)
	}
	v, isObject := e.leaves[n.first][0], n.Type.kind == "map" && !n.children[0].Type.nested()
	brackets := "[]" // A map whose keys are nested is a list of its entries.
	if isObject {
		brackets = "{}"
	}
	switch {
	case v.DefinitionLevel() < n.level:
		b = append(b, "null"...)
	case n.Type.kind == "struct":
		return e.appendMembers(b, n)
	case !n.Type.nested():
		b = n.Type.appendJSON(b, v)
	case v.DefinitionLevel() == n.level:
		b = append(b, brackets...)
	default:
		b = e.appendElement(append(b, brackets[0]), n, isObject)
		for len(e.leaves[n.first]) > 0 && e.leaves[n.first][0].RepetitionLevel() == n.depth {
			b = e.appendElement(append(b, ','), n, isObject)
		}
		return append(b, brackets[1])
	}
	for i := n.first; i < n.end; i++ {
		e.leaves[i] = e.leaves[i][1:]
	}
	return b
}

func (e *rowEncoder) appendElement(b []byte, n *jsonNode, isObject bool) []byte {
	switch {
	case n.Type.kind == "list":
		return e.appendValue(b, &n.children[0])
	case !isObject:
		return e.appendMembers(b, n)
	}
	key := e.appendValue(nil, &n.children[0])
	if key[0] != '"' {
		key = rawjson.AppendString(nil, string(key))
	}
	return e.appendValue(append(append(b, key...), ':'), &n.children[1])
}

func (t *dataType) appendJSON(b []byte, v parquet.Value) []byte {
	if t.kind == "string" {
		return rawjson.AppendString(b, string(v.ByteArray()))
	}
	switch value := *t.toText(v); {
	case t.isFloat() && text.NonFinite(floatOf(v)) != "":
		return rawjson.AppendString(b, text.NonFinite(floatOf(v)))
	case t.kind == "float":
		return strconv.AppendFloat(b, floatOf(v), 'g', -1, 32)
	case t.isNumber() || t.kind == "boolean":
		return append(b, value...)
	case t.kind == "binary" || t.kind == "fixed":
		return rawjson.AppendString(b, `\x`+value)
	case strings.HasPrefix(t.kind, "timestamptz"):
		return rawjson.AppendString(b, value+"Z")
	default:
		return rawjson.AppendString(b, value)
	}
}
