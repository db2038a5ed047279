package logical

import "slices"

// Recursive is a union of two inputs, whose second input is repeated until it adds no rows.
type Recursive struct {
	Union
	Of *Recursion
	// Keys lists the columns in which a row must differ from all earlier rows. It is empty for UNION ALL.
	Keys []*Column
	// Limit is the number of leading rows that are needed, or 0 for all.
	Limit int64
}

// Recursion links a Recursive to its working tables, even after the nodes have been copied.
type Recursion struct{ Name string }

// WorkingTable has the rows that the previous iteration of a Recursive added, and one column for each of its columns.
type WorkingTable struct {
	Of      *Recursion
	Columns []*Column
}

func (*WorkingTable) isRelation() {}

// OpenRecursions returns the enclosing recursions whose working tables a tree reads. If there are any, the tree has other
// rows in each iteration.
func OpenRecursions(r Relation) []*Recursion {
	var (
		read, closed []*Recursion
		visit        func(Relation)
	)
	seen := map[*SharedResult]bool{}
	visit = func(r Relation) {
		switch r := r.(type) {
		case *WorkingTable:
			read = append(read, r.Of)
		case *Recursive:
			closed = append(closed, r.Of)
		case *Reuse:
			if !seen[r.Of] {
				seen[r.Of] = true
				Walk(r.Of.Rel, visit)
			}
		}
	}
	Walk(r, visit)
	return slices.DeleteFunc(read, func(of *Recursion) bool { return slices.Contains(closed, of) })
}

// Iterates reports whether a tree has OpenRecursions.
func Iterates(r Relation) bool { return len(OpenRecursions(r)) > 0 }
