package expr

// The argument of an aggregate, and every expression under @nulls(sql), follows SQL's rules for nulls: an operator or function
// of a null gives null, `and` and `or` give what the other side decides, and a null condition chooses the second result.
// The engine knows only the rule that such a null is an error, so the expression is rewritten to test for nulls first.

// PassNulls returns an expression that is null where n would meet a null and fail.
func PassNulls(n *Node) *Node {
	if !n.MeetsNull() {
		return n
	}
	return nullIf(splitNull(n))
}

// Holds returns a condition that is false where n is null.
func Holds(n *Node) *Node {
	if !n.Nullable && !n.MeetsNull() {
		return n
	}
	yes, _ := truth(n)
	return yes
}

// together returns two values that are null where one of them is.
func together(a, b *Node) (x, y *Node) {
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

// MeetsNull reports whether a part of n can get a null that it does not take.
func (n *Node) MeetsNull() (meets bool) {
	n.walk(func(m *Node) {
		for i, a := range m.Args {
			meets = meets || a.Nullable && !m.takesNull(i)
		}
	})
	return meets
}

// splitNull returns the condition under which n is null, and n's value otherwise. The condition is nil if n is never null.
func splitNull(n *Node) (null, value *Node) {
	if !n.Nullable && !n.MeetsNull() {
		return nil, n
	}
	switch n.Op {
	case OpNull:
		return truthValue(true), n
	case OpAnd, OpOr, OpIn:
		yes, no := truth(n)
		return not(either(yes, no)), yes
	case OpIsNull:
		null, _ = splitNull(n.Args[0])
		return nil, orFalse(null)
	case OpIf:
		yes, _ := truth(n.Args[0])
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
	if n.Nullable && (n.Op == OpField || n.Op == OpCall) {
		null = either(null, &Node{Op: OpIsNull, Kind: Bool, Args: []*Node{value}})
	}
	return null, value
}

// truth returns the conditions under which n is true and false. Neither holds if n is null.
func truth(n *Node) (yes, no *Node) {
	switch n.Op {
	case OpNot:
		no, yes = truth(n.Args[0])
		return yes, no
	case OpAnd, OpOr:
		leftYes, leftNo := truth(n.Args[0])
		rightYes, rightNo := truth(n.Args[1])
		if n.Op == OpAnd {
			return both(leftYes, rightYes), either(leftNo, rightNo)
		}
		return either(leftYes, rightYes), both(leftNo, rightNo)
	case OpIn:
		yes, no = truthValue(false), truthValue(true)
		for _, element := range n.Args[1:] {
			is, isNot := truth(&Node{Op: OpEq, Kind: Bool, Args: []*Node{n.Args[0], element}})
			yes, no = either(yes, is), both(no, isNot)
		}
		return yes, no
	}
	null, value := splitNull(n)
	if null == nil {
		return value, not(value)
	}
	return both(not(null), value), both(not(null), not(value))
}

// choice makes `condition ? a : b` with the type of like.
func choice(like, condition, a, b *Node) *Node {
	return &Node{Op: OpIf, Kind: like.Kind, Type: like.Type, Scale: like.Scale, Args: []*Node{condition, a, b}}
}

func truthValue(b bool) *Node { return &Node{Op: OpConst, Kind: Bool, Bool: b} }
func not(a *Node) *Node       { return &Node{Op: OpNot, Kind: Bool, Args: []*Node{a}} }
func both(a, b *Node) *Node   { return &Node{Op: OpAnd, Kind: Bool, Args: []*Node{a, b}} }

// either makes `a or b`, where nil stands for false.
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
		return truthValue(false)
	}
	return a
}
