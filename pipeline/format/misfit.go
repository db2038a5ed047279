package format

import (
	"errors"
	"slices"

	"github.com/runink/runink/internal/plan"
)

// Readers reject every row that they cannot read. The engine then decides whether the row contradicts the
// plan.Guesses of its source, and needs these errors to tell the causes apart.
var (
	// ErrNewColumn is the error for a value in a column that the source does not have. See Source.Guesses.
	ErrNewColumn = errors.New("the column was not found when the pipeline was compiled")
	// ErrDuplicateKey is the error for a second value of one column in a JSON object.
	ErrDuplicateKey = errors.New("the record has two keys for this column")
)

// Malformed is the error for a value that no type can hold, so that the type of its column is not to blame.
type Malformed string

// Error implements error.
func (m Malformed) Error() string { return string(m) }

// IsNewColumn reports whether it is an error for a file to have values under a name that matches no column.
func (s *Source) IsNewColumn(name string) bool {
	return s.Guesses.NoOtherColumns && !slices.ContainsFunc(s.Columns, func(c Column) bool {
		return c.PartitionValue != nil && plan.NormalizeName(c.Name) == plan.NormalizeName(name)
	})
}
