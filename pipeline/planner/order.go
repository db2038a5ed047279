package planner

import (
	"slices"

	"github.com/runink/runink/pipeline/operator"
)

// findUnseenOrders marks the steps whose rows may come in any order, because no result depends on it. In
//
//	SELECT * FROM orders JOIN (SELECT id, sum(quantity) FROM items GROUP BY id) USING (id)
//
// the groups need not be sorted by their first rows, because each order matches at most one.
func findUnseenOrders(s *Slice) {
	search := orderSearch{}
	for _, b := range s.Blocks {
		if op, ok := b.Op.(operator.Unorderer); ok && op.CanIgnoreOrder() && search.isUnseen(b, nil) {
			b.OrderUnseen = true
			b.Notes = append(b.Notes, "emits its groups in any order")
		}
	}
}

// uniqueKey says which columns of a stream make its rows unique: those that map to the given columns of an earlier stream.
type uniqueKey struct {
	from    ColumnMap
	columns []int
}

func (k *uniqueKey) isIn(columns []int) bool {
	return k != nil && !slices.ContainsFunc(k.columns, func(key int) bool {
		return !slices.ContainsFunc(columns, func(column int) bool { return column < len(k.from) && k.from[column] == key })
	})
}

// orderSearch remembers the results that needed no key from upstream, because many paths may lead to a block.
type orderSearch map[*Block]bool

// isUnseen reports whether the order of b's output is unseen. key is that of its input, and may be nil.
func (s orderSearch) isUnseen(b *Block, key *uniqueKey) bool {
	// Dead letters and rules name rows by their place.
	if isObserved(b) || rejectsRows(b) || b.Limited {
		return false
	}
	if key = keyAfter(b, key); key != nil {
		return s.noReaderSees(b, key)
	}
	if _, known := s[b]; !known {
		s[b] = s.noReaderSees(b, nil)
	}
	return s[b]
}

func (s orderSearch) noReaderSees(b *Block, key *uniqueKey) bool {
	return len(b.Outputs) > 0 && !slices.ContainsFunc(b.Outputs, func(e *Edge) bool { return s.sees(e, key) })
}

func (s orderSearch) sees(e *Edge, key *uniqueKey) bool {
	b := e.Dst
	if b != nil && b.IgnoresOrder() {
		return isObserved(b)
	}
	if b == nil || b.Op == nil || e.Read == nil || e.Routing != nil || e.AddsRowNumbers || isObserved(b) || rejectsRows(b) {
		return true
	}
	if slices.ContainsFunc(b.Inputs, func(other *Edge) bool { return other != e && other.Input == e.Input }) {
		key = nil
	}
	if key != nil {
		key = &uniqueKey{key.from.along(e), key.columns}
	}
	use := operator.OrderChangesValues
	if op, ok := b.Op.(operator.OrderUser); ok {
		use = op.UsesOrder(e.Input, key.isIn)
	} else if e.Input == 0 && isRowWise(b) {
		use = operator.OrderChangesOrder
	}
	return use == operator.OrderChangesValues || use == operator.OrderChangesOrder && !s.isUnseen(b, key)
}

// keyAfter returns the key of b's output, or nil. in is that of its input, and may be nil.
func keyAfter(b *Block, in *uniqueKey) *uniqueKey {
	if op, ok := b.Op.(operator.Unorderer); ok && op.UniqueKey() != nil {
		return &uniqueKey{identityMap(b.Use), op.UniqueKey()}
	}
	if in == nil {
		return nil
	}
	var from []int
	switch op := b.Op.(type) {
	case *operator.Projection:
		from = op.From
	case *operator.Compute:
		from = op.Copied()
	case operator.Filter:
		return in
	default:
		return nil
	}
	out := &uniqueKey{slices.Repeat(ColumnMap{-1}, len(from)), in.columns}
	for i, column := range from {
		if column >= 0 && b.Use[i] {
			out.from[i] = in.from[column]
		}
	}
	return out
}
