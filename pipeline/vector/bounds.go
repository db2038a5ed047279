package vector

// Bounds holds a file's statistics for a group of rows.
type Bounds struct {
	Rows int64
	// Each element of Cols has two rows: a lower and an upper bound for all values of the column except NaN. An
	// element is nil if the file has no bounds for the column.
	Cols []*Vector
	// Nulls indicates which columns may contain nulls.
	Nulls []bool
	// Sets is empty, or has an element for each column, which is nil if the file has no set of its values.
	Sets []ValueSet
}

// ValueSet summarizes the values of a column, such as a Bloom filter does.
type ValueSet interface {
	// MayContain reports whether the first value of v may be among them.
	MayContain(v *Vector) bool
}

// Lacks reports whether a column is known not to have the first value of v.
func (b *Bounds) Lacks(column int, v *Vector) bool {
	return len(b.Sets) > 0 && b.Sets[column] != nil && !b.Sets[column].MayContain(v)
}
