package parquet

import (
	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/pipeline/format/columns"
	"github.com/runink/runink/pipeline/vector"
)

// listSchema describes a column of scalar lists: the leaf column that holds the elements, and which levels can be
// null.
type listSchema struct {
	leaf        *parquet.Column
	nullable    bool // the list itself can be null
	maxDefLevel int  // definition level of a non-null element
}

// listSchemaOf returns the schema of a column of scalar lists. It returns nil for any other column, including lists
// of lists and lists of objects.
// https://github.com/apache/parquet-format/blob/master/LogicalTypes.md#lists
func listSchemaOf(c *parquet.Column) *listSchema {
	l := &listSchema{nullable: c.Optional(), maxDefLevel: 1}
	if l.nullable {
		l.maxDefLevel++
	}
	if !c.Repeated() { // the usual form: a group with one repeated child
		if c.Leaf() || c.Type().LogicalType() == nil || len(c.Columns()) != 1 || !c.Columns()[0].Repeated() {
			return nil
		}
		c = c.Columns()[0]
	}
	if !c.Leaf() {
		if len(c.Columns()) != 1 {
			return nil
		}
		if c = c.Columns()[0]; c.Repeated() {
			return nil
		}
		if c.Optional() {
			l.maxDefLevel++
		}
	}
	if !c.Leaf() {
		return nil
	}
	l.leaf = c
	return l
}

// listKind returns the kind of a list column. Its list type can represent all values of the element type.
func listKind(c *parquet.Column, hex bool) (kind, error) {
	l := listSchemaOf(c)
	element, err := leafKind(l.leaf, hex)
	if err != nil {
		return kind{}, err
	}
	level := byte(vector.Bit(l.nullable))
	root := &readNode{kind: listNode, presentLevel: level, nonEmptyLevel: level + 1, repLevel: 1, children: []*readNode{{presentLevel: byte(l.maxDefLevel)}}}
	return kind{Kind: columns.ListOf(&element.Kind), shape: &shape{root: root, leaves: []shapeLeaf{{l.leaf, element}}}}, nil
}
