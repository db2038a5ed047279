package operator

// OrderUse says where the order of an input's rows can be seen.
type OrderUse int

// The uses of an order.
const (
	OrderChangesValues OrderUse = iota
	OrderChangesOrder           // The output has the same rows, in another order.
	OrderChangesNothing
)

// OrderUser is an Operator that knows how it uses the order of its inputs. The first input of a RowWise step only changes
// the order, and any other input may change values.
type OrderUser interface {
	// UsesOrder gets a function that reports whether no two rows of the input agree in the given columns.
	UsesOrder(input int, isUnique func(columns []int) bool) OrderUse
}

// Unorderer is an Operator that can save work if nothing sees the order of its output.
type Unorderer interface {
	// UniqueKey returns output columns in which no two rows agree, or nil.
	UniqueKey() []int
	CanIgnoreOrder() bool
	// IgnoreOrder may be called before the first row, if CanIgnoreOrder is true.
	IgnoreOrder()
}
