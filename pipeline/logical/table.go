package logical

import "github.com/runink/runink/internal/plan"

// Table is a stream that a query can read.
type Table struct {
	Stream string // the value for from= and with=
	Fields []plan.Field
	// SampledShape returns the text of the plan.Shape that a field has in the first rows, or "". For text that
	// stands for another type of a database, it returns sql.NativePrefix and that type. It may be nil.
	SampledShape func(field string) string
	// Reopen returns another stream with the same rows, so that each use of the table can skip the rows and columns that
	// it does not need. If it is nil, all uses read Stream.
	Reopen     func() (string, error)
	Statistics Statistics
	Unbounded  bool
	// Changes is true if rows of an unbounded table can be updated or deleted.
	Changes bool
	// Operation is the field that tells the inserts, updates and deletes of a changing table apart, or "".
	Operation string
	// HidesOperation is true if a query gets Operation only by naming it, because the database's table has no such column.
	HidesOperation bool
	// Guesses returns what may have been guessed about a field. It may be nil.
	Guesses func(field string) Guess

	ReadAsEvents bool // the query names the hidden Operation, so each change is a row
}

// Guess is a set of facts about a nested column that come from a sample of its values, and that no schema guarantees.
type Guess uint8

// The members of a Guess.
const (
	GuessedJSON  Guess = 1 << iota // the column, or a part of it, is JSON because its sampled values had no common type
	GuessedParts                   // the names and types of its members and elements
)

// GuessesAbout returns what may have been guessed about a field.
func (t *Table) GuessesAbout(field int) Guess {
	if t.Guesses == nil {
		return 0
	}
	return t.Guesses(t.Fields[field].Name)
}

// Statistics provides estimates about a table. They affect the speed of a query and the order of its rows.
type Statistics interface {
	Rows() (_ float64, known bool)
	// Distinct returns the number of distinct values of a field.
	Distinct(field int) (_ float64, known bool)
	// Selectivity returns the share of the rows that satisfy conditions on the columns of a Scan. They are tested together,
	// because they are often correlated.
	Selectivity(conditions []*Expr) (_ float64, known bool)
}

// RowCount is the Statistics of a table of which only the size is known. 0 means that nothing is known.
type RowCount float64

// Rows implements Statistics.
func (n RowCount) Rows() (float64, bool) { return float64(n), n > 0 }

// Distinct implements Statistics.
func (RowCount) Distinct(int) (float64, bool) { return 0, false }

// Selectivity implements Statistics.
func (RowCount) Selectivity([]*Expr) (float64, bool) { return 0, false }

// Origin is the field of a table that a column's values come from.
type Origin struct {
	Table *Table
	Field int
}

// unknownRows is the assumed size of a table without statistics.
const unknownRows = 1e6

// Rows returns the estimated size of the table, which is at least 1.
func (t *Table) Rows() float64 {
	if rows, known := t.Statistics.Rows(); known {
		return max(rows, 1)
	}
	return unknownRows
}
