package job

import "github.com/runink/runink/internal/job/notation"

// Indexes is a set of an array's indexes.
type Indexes = notation.Indexes

// ParseIndexes reads the indexes of an array, such as 0-15,20-30:2.
func ParseIndexes(text string) (Indexes, error) { return notation.ParseIndexes(text) }
