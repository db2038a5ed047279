package parquet

import (
	"errors"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// shape is the schema of a column of structs, maps or nested lists. The file stores each leaf as a separate column.
type shape struct {
	root   *readNode
	leaves []shapeLeaf
}

type shapeLeaf struct {
	*parquet.Column
	kind kind
}

// nodeKind is the type of a readNode.
type nodeKind uint8

const (
	valueNode nodeKind = iota
	structNode
	listNode
	mapNode
)

func (k nodeKind) planType() string {
	return [...]string{structNode: plan.Struct, listNode: plan.List, mapNode: plan.Map}[k]
}

// readNode is a node in the type tree of a nested column that is being read.
type readNode struct {
	kind   nodeKind
	name   string
	column *parquet.Column // of a value or a struct
	// children holds the fields of a struct, the element of a list, or the key and value of a map.
	children []*readNode
	from     int // the first leaf under this node

	presentLevel  byte // lowest definition level at which the node is not null
	nonEmptyLevel byte // lists and maps: lowest definition level at which the node is not empty
	repLevel      byte // lists and maps: repetition level of every entry except the first
}

// nestedKind returns the kind of a nested column, which a pipeline represents as JSON.
func nestedKind(c *parquet.Column, hex bool) (kind, error) {
	b := &shapeBuilder{hex: hex}
	root := b.field(c)
	if b.err != nil {
		return kind{}, b.err
	}
	k := columns.NestedKind()
	k.Stored = b.planShape(root).StoredAs(k.Type)
	return kind{Kind: k, shape: &shape{root: root, leaves: b.leaves}}, nil
}

// planShape converts a node to a plan.Shape.
func (s *shapeBuilder) planShape(b *readNode) plan.Shape {
	if b.kind == valueNode {
		return s.leaves[b.from].kind.Shape(b.name)
	}
	out := plan.Shape{Name: b.name, Type: b.kind.planType()}
	for _, p := range b.children {
		out.Of = append(out.Of, s.planShape(p))
	}
	return out
}

var errEmptyStruct = errors.New("contains a struct without fields")

// shapeBuilder builds a shape. It keeps the first error.
type shapeBuilder struct {
	hex    bool
	leaves []shapeLeaf
	err    error
}

func (s *shapeBuilder) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

// field returns the node for a column or a struct field. A repeated field becomes a list of its type.
func (s *shapeBuilder) field(c *parquet.Column) *readNode {
	if !c.Repeated() {
		return s.value(c)
	}
	b := &readNode{kind: listNode, name: c.Name(), from: len(s.leaves), presentLevel: byte(c.MaxDefinitionLevel() - 1)}
	b.setRepeated(c, s.value(c))
	return b
}

func (b *readNode) setRepeated(entry *parquet.Column, children ...*readNode) {
	b.children, b.nonEmptyLevel, b.repLevel = children, byte(entry.MaxDefinitionLevel()), byte(entry.MaxRepetitionLevel())
}

// value returns the node for a single value of column c, ignoring whether c is repeated.
// https://github.com/apache/parquet-format/blob/master/LogicalTypes.md#nested-types
func (s *shapeBuilder) value(c *parquet.Column) *readNode {
	b := &readNode{name: c.Name(), column: c, from: len(s.leaves), presentLevel: byte(c.MaxDefinitionLevel())}
	if c.Leaf() {
		k, err := leafKind(c, s.hex)
		s.fail(err)
		s.leaves = append(s.leaves, shapeLeaf{c, k})
		return b
	}
	children := c.Columns()
	switch logical := logicalOf(c); {
	case len(children) == 0:
		s.fail(errEmptyStruct)
	case hasType[*pqformat.VariantType](logical):
		s.fail(errors.New("has type variant"))
		fallthrough // A table may describe the column as a struct.
	case logical == nil || len(children) != 1 || !children[0].Repeated():
		b.kind = structNode
		for _, p := range children {
			b.children = append(b.children, s.field(p))
		}
	case hasType[*pqformat.MapType](logical) && hasPairs(children[0]):
		b.kind = mapNode
		b.setRepeated(children[0], s.field(children[0].Columns()[0]), s.field(children[0].Columns()[1]))
	case isElement(c, children[0]):
		b.kind = listNode
		b.setRepeated(children[0], s.value(children[0]))
	default:
		b.kind = listNode
		b.setRepeated(children[0], s.field(children[0].Columns()[0]))
	}
	return b
}

func hasType[T any](v any) bool {
	_, ok := v.(T)
	return ok
}

// hasPairs reports whether a map's entries are key-value pairs whose keys can be used as JSON keys. If not, the map
// is read as a list of its entries.
func hasPairs(entry *parquet.Column) bool {
	parts := entry.Columns()
	return len(parts) == 2 && parts[0].Leaf() && !parts[0].Repeated()
}

// isElement reports whether the repeated child of a list is the element itself, as old writers store it, rather than
// a group that wraps the element.
func isElement(list, entry *parquet.Column) bool {
	parts := entry.Columns()
	return len(parts) != 1 || parts[0].Repeated() || entry.Name() == "array" || entry.Name() == list.Name()+"_tuple"
}

// pruned returns the shape without the struct members that no path needs; see format.Column.Members.
func (s *shape) pruned(paths [][]string) *shape {
	if paths == nil {
		return s
	}
	out := &shape{}
	out.root = out.addUsed(s, s.root, paths)
	return out
}

// addUsed adds the used leaves of a node of whole, and returns a copy of the node. It adds at least one leaf, whose
// levels show where the node is null.
func (s *shape) addUsed(whole *shape, n *readNode, paths [][]string) *readNode {
	out := *n
	out.from, out.children = len(s.leaves), nil
	if n.kind == valueNode {
		s.leaves = append(s.leaves, whole.leaves[n.from])
		return &out
	}
	below := make([][][]string, len(n.children))
	for _, path := range paths {
		if len(path) > 0 && path[0] == "" && n.kind != mapNode {
			continue
		}
		if at := n.childAt(path); at >= 0 {
			below[at] = append(below[at], path[1:])
			continue
		}
		for i := range below {
			below[i] = append(below[i], nil)
		}
	}
	for i, child := range n.children {
		if below[i] != nil {
			out.children = append(out.children, s.addUsed(whole, child, below[i]))
		}
	}
	if out.children == nil {
		out.children = []*readNode{s.addUsed(whole, n.children[0], [][]string{{""}})}
	}
	return &out
}

// childAt returns the only child that a path can lead to, or -1. Member access is lenient: a key may span several
// elements of the path, and an index may select the value itself.
func (b *readNode) childAt(path []string) int {
	if len(path) == 0 {
		return -1
	}
	switch _, isIndex := vector.ListIndex(path[0]); {
	case b.kind == listNode && isIndex:
		return 0
	case b.kind != structNode || isIndex || slices.ContainsFunc(b.children, func(c *readNode) bool { return strings.Contains(c.name, ".") }):
		return -1
	}
	return slices.IndexFunc(b.children, func(c *readNode) bool { return c.name == path[0] })
}
