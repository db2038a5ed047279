package vector

// Bounds are what a file says of the values in a group of its rows.
type Bounds struct {
	Rows int64
	// Cols have two rows: no value is less than the first or greater than the second, except NaN. One is nil where the
	// file does not say.
	Cols []*Vector
	// Nulls says of each column whether it may have a null.
	Nulls []bool
}
