package parquet

import (
	"errors"

	"github.com/parquet-go/parquet-go"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format/columns"
)

// shape is the schema of a column of structs, maps or nested lists. The file has a column of its own for each leaf.
type shape struct {
	root   *branch
	leaves []shapeLeaf
}

type shapeLeaf struct {
	*parquet.Column
	kind kind
}

// branchKind is what a part of a nested value is.
type branchKind uint8

const (
	isValue branchKind = iota
	isStruct
	isList
	isMap
)

// branch is a part of a nested value.
type branch struct {
	is   branchKind
	name string
	// of has the fields of a struct, the element of a list, or the key and the value of a map.
	of       []*branch
	from, to int // its leaves

	there  byte // the level of definition from which it is not null
	filled byte // of a list or a map: the level of definition from which it is not empty
	goesOn byte // of a list or a map: the level of repetition of each entry but the first
}

// nestedKind returns the kind of a column that a pipeline has as JSON.
func nestedKind(c *parquet.Column, hex bool) (kind, error) {
	b := &shaper{hex: hex}
	root := b.field(c)
	if b.err != nil {
		return kind{}, b.err
	}
	k := columns.NestedKind()
	k.Stored = b.stored(root).StoredAs(k.Type)
	return kind{Kind: k, shape: &shape{root: root, leaves: b.leaves}}, nil
}

// stored returns a branch as a plan has it.
func (s *shaper) stored(b *branch) plan.Shape {
	if b.is == isValue {
		return s.leaves[b.from].kind.Shape(b.name)
	}
	out := plan.Shape{Field: plan.Field{Name: b.name, Type: [...]string{isStruct: plan.Struct, isList: plan.List, isMap: plan.Map}[b.is]}}
	for _, p := range b.of {
		out.Of = append(out.Of, s.stored(p))
	}
	return out
}

// shaper makes a shape. It keeps the first error.
type shaper struct {
	hex    bool
	leaves []shapeLeaf
	err    error
}

func (s *shaper) fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

// field makes the branch of a column or a struct's field. One that is repeated is a list of what it is.
func (s *shaper) field(c *parquet.Column) *branch {
	if !c.Repeated() {
		return s.one(c)
	}
	b := &branch{is: isList, name: c.Name(), from: len(s.leaves), there: byte(c.MaxDefinitionLevel() - 1)}
	b.repeat(c, s.one(c))
	b.to = len(s.leaves)
	return b
}

func (b *branch) repeat(entry *parquet.Column, of ...*branch) {
	b.of, b.filled, b.goesOn = of, byte(entry.MaxDefinitionLevel()), byte(entry.MaxRepetitionLevel())
}

// one makes the branch of one value of a column, whether that is repeated or not.
// https://github.com/apache/parquet-format/blob/master/LogicalTypes.md#nested-types
func (s *shaper) one(c *parquet.Column) *branch {
	b := &branch{name: c.Name(), from: len(s.leaves), there: byte(c.MaxDefinitionLevel())}
	defer func() { b.to = len(s.leaves) }()
	if c.Leaf() {
		k, err := leafKind(c, s.hex)
		s.fail(err)
		s.leaves = append(s.leaves, shapeLeaf{c, k})
		return b
	}
	parts := c.Columns()
	switch logical := logicalOf(c); {
	case len(parts) == 0:
		s.fail(errors.New("holds a struct without fields"))
	case is[*pqformat.VariantType](logical):
		s.fail(errors.New("has the type variant"))
	case logical == nil || len(parts) != 1 || !parts[0].Repeated():
		b.is = isStruct
		for _, p := range parts {
			b.of = append(b.of, s.field(p))
		}
	case is[*pqformat.MapType](logical) && hasPairs(parts[0]):
		b.is = isMap
		b.repeat(parts[0], s.field(parts[0].Columns()[0]), s.field(parts[0].Columns()[1]))
	case isElement(c, parts[0]):
		b.is = isList
		b.repeat(parts[0], s.one(parts[0]))
	default:
		b.is = isList
		b.repeat(parts[0], s.field(parts[0].Columns()[0]))
	}
	return b
}

func is[T any](v any) bool {
	_, ok := v.(T)
	return ok
}

// hasPairs reports whether the entries of a map have a value, and a key that can be a name in JSON. Other maps are lists
// of their entries.
func hasPairs(entry *parquet.Column) bool {
	parts := entry.Columns()
	return len(parts) == 2 && parts[0].Leaf() && !parts[0].Repeated()
}

// isElement reports whether the repeated part of a list is its element, as old writers have it, and not a group around that.
func isElement(list, entry *parquet.Column) bool {
	parts := entry.Columns()
	return len(parts) != 1 || parts[0].Repeated() || entry.Name() == "array" || entry.Name() == list.Name()+"_tuple"
}
