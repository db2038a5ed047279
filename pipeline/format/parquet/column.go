package parquet

import (
	"slices"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// column is a source column and its location in the file.
type column struct {
	*columns.Column
	leaf      int // index of the leaf column in the file, or -1 if the file does not have it
	typ       parquet.Type
	nullable  bool // the file's column is nullable
	hex       bool // read byte arrays without a logical type as binary instead of text
	kind      kind
	idleTrees chan *columns.Tree // for reuse by the parts of a nested column
}

const maxIdleTrees = 16

func newColumn(src *format.Source, i int) (*column, error) {
	c, err := columns.New(src, i)
	return &column{Column: c, leaf: -1, hex: slices.Contains(src.ReadOptions.Bytes, c.Name) || c.Field.HasBytes()}, err
}

// bind makes c read its values from a column of the file.
func (c *column) bind(f *metadata, leaf *parquet.Column) error {
	k, err := columnKind(leaf, c.hex)
	if err != nil {
		return errs.E(errs.Invalid, op, "column %q %w, which this version cannot read", leaf.Name(), err).
			WithHint("remove the column from the contract")
	}
	if c.Field.Type == "duration" && k.Type == "int64" { // the file stores a duration as a plain integer, and only the embedded Arrow schema has its unit
		arrowTypes, err := arrowKindsOf(f)
		if err != nil {
			return corruptError("embedded Arrow schema", err)
		}
		k = arrowTypes.refine(leaf.Name(), k)
	}
	return c.bindKind(leaf.Name(), leaf, k)
}

func (c *column) bindKind(name string, leaf *parquet.Column, k kind) error {
	stored := leaf
	if k.shape != nil {
		stored = k.shape.leaves[0].Column
		k.shape, c.idleTrees = k.shape.pruned(c.Members), make(chan *columns.Tree, maxIdleTrees)
	}
	c.kind, c.leaf, c.typ, c.nullable = k, stored.Index(), stored.Type(), leaf.Optional()
	return c.Bind(op, name, k.Kind)
}

// usedLeaves returns the indexes of the leaf columns that are read for c.
func (c *column) usedLeaves() (leaves []int) {
	switch {
	case c.Unused:
	case c.kind.shape != nil:
		for i := range c.kind.shape.leaves {
			leaves = append(leaves, c.kind.shape.leaves[i].Index())
		}
	case c.leaf >= 0:
		leaves = append(leaves, c.leaf)
	}
	return leaves
}
