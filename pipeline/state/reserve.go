package state

import "sync/atomic"

// Reserve is memory that the stores of a slice share. A store that has used up its own memory borrows from the reserve
// before it spills, because the stores of a pipeline often differ in size by orders of magnitude.
//
// A Reserve is safe for concurrent use. A nil Reserve is empty.
type Reserve struct{ free atomic.Int64 }

// NewReserve returns a reserve of the given number of bytes.
func NewReserve(size int64) *Reserve {
	r := &Reserve{}
	r.free.Store(size)
	return r
}

const loanStep = 16 * pageSize

// loan is what one store has borrowed.
type loan struct {
	from *Reserve
	size int64
}

// extend borrows more memory, and reports whether there was any.
func (l *loan) extend() bool {
	if l.from == nil {
		return false
	}
	if l.from.free.Add(-loanStep) < 0 {
		l.from.free.Add(loanStep)
		return false
	}
	l.size += loanStep
	return true
}

func (l *loan) repay() {
	if l.size > 0 {
		l.from.free.Add(l.size)
		l.size = 0
	}
}

// Borrowing lets the table borrow from r until it is closed, and returns the table.
func (t *Table) Borrowing(r *Reserve) *Table {
	t.pool.loan.from = r
	return t
}

// Borrowing lets the tree borrow from r, and returns the tree. Clear and Close return the memory.
func (t *Tree) Borrowing(r *Reserve) *Tree {
	t.cache.loan.from = r
	return t
}
