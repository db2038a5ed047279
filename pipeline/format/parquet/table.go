package parquet

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/parquet-go/parquet-go"
	pqformat "github.com/parquet-go/parquet-go/format"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/sdk/connector"
)

// tableMapper makes a file look as if it had its table's current schema. The file may be older than that schema, so
// columns and members can have other names, another order or narrower types, or be absent.
// https://iceberg.apache.org/spec/#column-projection
type tableMapper struct {
	src    *format.Source
	leaves []shapeLeaf // of the nested column that is being mapped
	spark  sparkMetadata
}

// bindField makes c read a field of the source's table.
func (c *column) bindField(src *format.Source, file *metadata, f *connector.Field) error {
	if src.Sampled != nil && !c.Null { // The table may have made the column optional, and a null is not an empty string.
		c.MissingRule = "missing"
	}
	m := &tableMapper{src: src, spark: file.spark}
	stored, k, err := m.column(file.root, f)
	switch {
	case err != nil:
		return errs.E(errs.Invalid, op, "column %q %w", f.Name, err).WithHint("to read the other columns, use a contract without this one")
	case stored != nil:
		return c.bindKind(f.Name, stored, k)
	case k.constant != nil:
		c.kind = k
		return c.Bind(op, f.Name, k.Kind)
	}
	return nil
}

// column returns the file's column for a top-level field, which is nil if the field is constant or null.
func (m *tableMapper) column(root *parquet.Column, f *connector.Field) (stored *parquet.Column, k kind, err error) {
	if k.Kind, err = columns.TableKind(f); err != nil {
		return nil, k, fmt.Errorf("%w, which this version cannot read", err)
	}
	at, err := m.find(root, m.src.Table.Fields, f)
	if err != nil {
		return nil, k, err
	}
	if at < 0 {
		k, err = m.absent(f)
		return nil, k, err
	}
	stored = root.Columns()[at]
	if m.src.Table.ByID && stored.ID() == 0 { // Iceberg takes the values and bounds of an imported file as they are.
		m.spark = sparkMetadata{}
	}
	node, err := m.node(new(shapeBuilder).field(stored), f)
	if err != nil {
		return nil, k, err
	}
	if node.kind == valueNode {
		return stored, m.leaves[0].kind, nil
	}
	k.shape = &shape{root: node, leaves: m.leaves}
	return stored, k, nil
}

// find returns the index of the child of group that holds the values of f, or -1. f is one of siblings.
func (m *tableMapper) find(group *parquet.Column, siblings []connector.Field, f *connector.Field) (int, error) {
	if _, constant := m.src.Constants[f.ID]; constant || f.Type == "unknown" {
		return -1, nil
	}
	var (
		children = group.Columns()
		byID     = m.src.Table.ByID
		at       int
	)
	switch {
	case byID && slices.ContainsFunc(children, func(c *parquet.Column) bool { return c.ID() != 0 }):
		at = slices.IndexFunc(children, func(c *parquet.Column) bool {
			return c.ID() == f.ID || c.ID() == 0 && slices.Contains(f.FileNames, c.Name())
		})
	case !slices.ContainsFunc(siblings, func(f connector.Field) bool { return len(f.FileNames) > 0 }):
		return -1, errors.New("cannot be found, because the file has no field IDs and the table has no name mapping")
	default:
		at = slices.IndexFunc(children, func(c *parquet.Column) bool { return slices.Contains(f.FileNames, c.Name()) })
	}
	if at < 0 && !byID { // as in Spark
		at = slices.IndexFunc(children, func(c *parquet.Column) bool {
			return slices.ContainsFunc(f.FileNames, func(name string) bool { return strings.EqualFold(name, c.Name()) })
		})
	}
	return at, nil
}

// absent returns the kind of a field whose values are not in the file.
func (m *tableMapper) absent(f *connector.Field) (k kind, err error) {
	if k.Kind, err = columns.TableKind(f); err != nil {
		return k, err
	}
	k.absent = true
	value, ok := m.src.Constants[f.ID]
	if !ok {
		value = f.Default
	}
	if value != nil {
		if k.constant, err = columns.NewConstant(&k.Kind, *value); err != nil {
			return k, fmt.Errorf("has the invalid partition value or default %.80q: %w", *value, err)
		}
	}
	if k.Nested { // A null needs no parts.
		k.Kind = columns.KindOf("string")
	}
	return k, nil
}

// node returns a copy of a node of the file that has the name, members and types of f.
func (m *tableMapper) node(stored *readNode, f *connector.Field) (*readNode, error) {
	out := m.copyOf(stored, f.Name)
	switch {
	case stored.kind == valueNode && stored.column.Leaf() && hasType[*pqformat.NullType](logicalOf(stored.column)):
		k, err := columns.TableKind(f)
		if k.Nested {
			k = columns.KindOf("string")
		}
		m.leaves = append(m.leaves, shapeLeaf{stored.column, kind{Kind: k, load: loadNothing}})
		return out, err
	case stored.kind == valueNode && stored.column.Leaf() && len(f.Fields) == 0:
		k, err := promotedKind(stored.column, f)
		if err == nil {
			err = m.spark.rebase(stored.column, &k)
		}
		m.leaves = append(m.leaves, shapeLeaf{stored.column, k})
		return out, err
	case stored.kind == structNode && f.Type == plan.Struct:
		return out, m.addMembers(out, stored, f)
	case stored.kind.planType() == f.Type:
		return out, m.addParts(out, stored, f)
	case stored.kind == listNode && f.Type == plan.Map && len(f.Fields[0].Fields) > 0 && len(stored.children[0].children) == 2: // see hasPairs
		entry := m.copyOf(stored.children[0], "")
		out.children = []*readNode{entry}
		if err := m.addParts(entry, stored.children[0], f); err != nil {
			return nil, err
		}
		entry.children[0].name, entry.children[1].name = "key", "value"
		return out, nil
	}
	return nil, fmt.Errorf("has type %s in the table, but %q in the file has another structure", f.Type, stored.name)
}

func (m *tableMapper) copyOf(stored *readNode, name string) *readNode {
	out := *stored
	out.name, out.from, out.children = name, len(m.leaves), nil
	return &out
}

// addParts adds the element of a list, or the key and value of a map.
func (m *tableMapper) addParts(out, stored *readNode, f *connector.Field) error {
	for i := range f.Fields {
		child, err := m.node(stored.children[i], &f.Fields[i])
		if err != nil {
			return err
		}
		out.children = append(out.children, child)
	}
	return nil
}

func (m *tableMapper) addMembers(out, stored *readNode, f *connector.Field) error {
	for i := range f.Fields {
		var child *readNode
		at, err := m.find(stored.column, f.Fields, &f.Fields[i])
		switch {
		case err != nil:
		case at >= 0:
			child, err = m.node(stored.children[at], &f.Fields[i])
		default:
			child, err = m.absentMember(stored, &f.Fields[i])
		}
		if err != nil {
			return err
		}
		out.children = append(out.children, child)
	}
	return nil
}

// absentMember returns the node for a member that a struct of the file lacks. The node reads only the levels of one of
// the struct's leaves, which show where the struct occurs.
func (m *tableMapper) absentMember(parent *readNode, f *connector.Field) (*readNode, error) {
	leaf := parent.column
	for len(leaf.Columns()) > 0 {
		leaf = leaf.Columns()[0]
	}
	if !leaf.Leaf() {
		return nil, errEmptyStruct
	}
	k, err := m.absent(f)
	m.leaves = append(m.leaves, shapeLeaf{leaf, k})
	return &readNode{name: f.Name, from: len(m.leaves) - 1, presentLevel: parent.presentLevel}, err
}
