package parquet

import (
	"slices"

	"github.com/parquet-go/parquet-go"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/pipeline/format/columns"
)

// column is a field of the source, and where the file has it.
type column struct {
	*columns.Column
	leaf int // of the file, -1 for none
	typ  parquet.Type
	some bool // the file's column can have nulls
	hex  bool // as for kindOf
	kind kind
}

func newColumn(src *format.Source, i int) (*column, error) {
	c, err := columns.New(src, i)
	return &column{Column: c, leaf: -1, hex: slices.Contains(src.Reading.Bytes, c.Name) || c.Field.HasBytes()}, err
}

// from takes the column's values from one of the file.
func (c *column) from(f *parquet.File, leaf *parquet.Column) error {
	k, err := kindOf(leaf, c.hex)
	if err != nil {
		return errs.E(errs.Invalid, op, "column %q %w, which this version cannot read", leaf.Name(), err).
			WithHint("leave it out of the contract")
	}
	if c.Field.Type == "duration" && k.Type == "int64" { // a contract that asks for an integer gets the number of units
		beside, err := arrowKindsOf(f)
		if err != nil {
			return damaged("its schema of Arrow", err)
		}
		k = beside.refine(leaf.Name(), k)
	}
	stored := leaf
	if k.lists != nil {
		stored = k.lists.leaf
	} else if k.shape != nil {
		stored = k.shape.leaves[0].Column
	}
	c.kind, c.leaf, c.typ, c.some = k, stored.Index(), stored.Type(), stored.Optional()
	return c.From(op, leaf.Name(), k.Kind)
}
