package expr

import "slices"

// The arguments of aggregates, and all expressions without @nulls(reject), follow SQL's null semantics. An operator or
// function returns null for a null argument, `and` and `or` use three-valued logic, and a null condition selects the
// else branch. The engine itself always treats a null operand as an error, so this file rewrites such expressions to
// test for nulls first.

// PropagateNulls returns an expression that yields null wherever n would fail on a null operand.
func PropagateNulls(n *Node) *Node {
	if !n.HasNullOperand() {
		return n
	}
	return nullIf(splitNull(n))
}

// NullAsFalse returns a condition that is true when n is true, and false when n is false or null.
func NullAsFalse(n *Node) *Node {
	if !n.Nullable && !n.HasNullOperand() {
		return n
	}
	yes, _ := truthConditions(n)
	return yes
}

// nullTogether returns versions of a and b that are both null whenever either is null.
func nullTogether(a, b *Node) (x, y *Node) {
	firstNull, first := splitNull(a)
	secondNull, second := splitNull(b)
	null := either(firstNull, secondNull)
	return nullIf(null, first), nullIf(null, second)
}

func nullIf(null, value *Node) *Node {
	if null == nil {
		return value
	}
	out := choice(value, null, &Node{Op: OpNull, Kind: value.Kind, Type: value.Type, Scale: value.Scale, Nullable: true}, value)
	out.Nullable = true
	return out
}

// HasNullOperand reports whether any node in n requires a non-null argument but can receive a null.
func (n *Node) HasNullOperand() bool {
	if n.IsSQLCall() { // Its arguments have been rewritten already.
		return false
	}
	for i, a := range n.Args {
		if a.Nullable && !n.acceptsNull(i) || a.HasNullOperand() {
			return true
		}
	}
	return false
}

// splitNull splits n into the condition under which it is null and its value in all other cases. The condition is
// nil if n is never null.
func splitNull(n *Node) (null, value *Node) {
	if !n.Nullable && !n.HasNullOperand() {
		return nil, n
	}
	switch n.Op {
	case OpNull:
		return boolLiteral(true), n
	case OpCall:
		if !n.HasNullOperand() { // The call passes on the nulls of its arguments, so one test is enough.
			return &Node{Op: OpIsNull, Kind: Bool, Args: []*Node{n}}, n
		}
	case OpAnd, OpOr, OpIn:
		yes, no := truthConditions(n)
		return not(either(yes, no)), yes
	case OpIsNull:
		null, _ = splitNull(n.Args[0])
		return nil, orFalse(null)
	case OpIf:
		yes, _ := truthConditions(n.Args[0])
		firstNull, first := splitNull(n.Args[1])
		secondNull, second := splitNull(n.Args[2])
		if firstNull != nil || secondNull != nil {
			null = choice(yes, yes, orFalse(firstNull), orFalse(secondNull))
		}
		return null, choice(n, yes, first, second)
	case OpElse:
		firstNull, first := splitNull(n.Args[0])
		secondNull, second := splitNull(n.Args[1])
		if secondNull != nil {
			null = both(orFalse(firstNull), secondNull)
		}
		return null, choice(n, orFalse(firstNull), second, first)
	}
	value = new(*n)
	value.Args = make([]*Node, len(n.Args))
	for i, a := range n.Args {
		var argNull *Node
		argNull, value.Args[i] = splitNull(a)
		null = either(null, argNull)
	}
	if n.Nullable && (n.Op == OpField || n.Op == OpCall || n.Op == OpRef) {
		null = either(null, &Node{Op: OpIsNull, Kind: Bool, Args: []*Node{value}})
	}
	return null, value
}

// truthConditions returns the conditions under which n is true and under which it is false. Neither condition holds
// if n is null.
func truthConditions(n *Node) (yes, no *Node) {
	switch n.Op {
	case OpNot:
		no, yes = truthConditions(n.Args[0])
		return yes, no
	case OpAnd, OpOr:
		leftYes, leftNo := truthConditions(n.Args[0])
		rightYes, rightNo := truthConditions(n.Args[1])
		if n.Op == OpAnd {
			return both(leftYes, rightYes), either(leftNo, rightNo)
		}
		return either(leftYes, rightYes), both(leftNo, rightNo)
	case OpIn:
		if !slices.ContainsFunc(n.Args[1:], func(element *Node) bool { return element.Nullable || element.HasNullOperand() }) {
			null, value := splitNull(n.Args[0]) // One test for the whole list is much faster than one for each element.
			in := &Node{Op: OpIn, Kind: Bool, Args: append([]*Node{value}, n.Args[1:]...)}
			return truthUnless(null, in)
		}
		yes, no = boolLiteral(false), boolLiteral(true)
		for _, element := range n.Args[1:] {
			equal, notEqual := truthConditions(&Node{Op: OpEq, Kind: Bool, Args: []*Node{n.Args[0], element}})
			yes, no = either(yes, equal), both(no, notEqual)
		}
		return yes, no
	}
	return truthUnless(splitNull(n))
}

// truthUnless is like truthConditions, for the results of splitNull.
func truthUnless(null, value *Node) (yes, no *Node) {
	if null == nil {
		return value, not(value)
	}
	return both(not(null), value), both(not(null), not(value))
}

// choice builds `condition ? a : b`. The result has the same type as typeSource.
func choice(typeSource, condition, a, b *Node) *Node {
	return &Node{Op: OpIf, Kind: typeSource.Kind, Type: typeSource.Type, Scale: typeSource.Scale, Args: []*Node{condition, a, b}}
}

func boolLiteral(b bool) *Node { return &Node{Op: OpConst, Kind: Bool, Bool: b} }
func not(a *Node) *Node        { return &Node{Op: OpNot, Kind: Bool, Args: []*Node{a}} }
func both(a, b *Node) *Node    { return &Node{Op: OpAnd, Kind: Bool, Args: []*Node{a, b}} }

// either builds `a or b`, treating a nil operand as false.
func either(a, b *Node) *Node {
	switch {
	case a == nil:
		return b
	case b == nil:
		return a
	}
	return &Node{Op: OpOr, Kind: Bool, Args: []*Node{a, b}}
}

func orFalse(a *Node) *Node {
	if a == nil {
		return boolLiteral(false)
	}
	return a
}
