package expr

import (
	"math"

	"github.com/runink/runink/pipeline/expr/ops"
)

// Rounding specifies how OpFloat handles a number that a float cannot represent exactly.
type Rounding uint8

// Rounding modes.
const (
	Nearest   Rounding = iota
	Requested          // like Nearest, but requested by an explicit call to float
	ToSingle           // round to the nearest float32
	Exact              // do not round; the row fails
)

func toFloat(n *Node) *Node {
	switch {
	case n.Kind != Int && n.Kind != Decimal:
		return n
	case n.Op == OpConst && ops.IsExactFloat(n.Int):
		return &Node{Op: OpConst, Kind: Float, Float: ops.FloatFromDecimal(nil, n.Int, n.Scale)}
	}
	return &Node{Op: OpFloat, Kind: Float, Nullable: n.Nullable, Args: []*Node{n}}
}

// matchFloat32 rounds a constant or a decimal to float32 precision if it is compared with a float32 column, so that
// a stored 1.3 equals the literal 1.3.
func matchFloat32(n, operand *Node) *Node {
	switch single := float64(float32(n.Float)); {
	case operand.Op != OpField || operand.Type != "float32":
	case n.Op == OpConst && n.Kind == Float && !math.IsInf(single, 0):
		return &Node{Op: OpConst, Kind: Float, Float: single}
	case n.Op == OpFloat && n.Rounding == Nearest && n.Args[0].Kind == Decimal:
		n.Rounding = ToSingle
	}
	return n
}

// KeepExact modifies n so that a row fails if an integer or a decimal would lose precision when it is converted to a
// float result. For example, id ?? 0.5 converts id to a float, which could change a large ID. Operands of arithmetic
// are still rounded. KeepExact reports whether any row can fail for this reason.
func (n *Node) KeepExact() (canFail bool) {
	switch call := n.Op == OpCall; {
	case n.Op == OpFloat && n.Rounding == Nearest:
		n.Rounding, canFail = Exact, true
	case n.Op == OpElse, n.Op == OpIf, n.Op == OpNeg, call && (n.Name == "abs" || n.Name == "string"):
		for _, arg := range n.Args {
			canFail = arg.KeepExact() || canFail
		}
	case call && n.Kind == Float && (n.Name == "min" || n.Name == "max"):
		// Only the argument that min or max returns must be exact, so check each argument only in the rows where it
		// is the result.
		rounded := new(*n)
		for _, arg := range rounded.Args {
			if exact := arg.clone(); exact.KeepExact() {
				isChosen := &Node{Op: OpEq, Kind: Bool, Args: []*Node{rounded, arg}}
				*n, canFail = *choice(rounded, isChosen, exact, new(*n)), true
			}
		}
	}
	return canFail
}

func (n *Node) clone() *Node {
	c := new(*n)
	c.Args = make([]*Node, len(n.Args))
	for i, arg := range n.Args {
		c.Args[i] = arg.clone()
	}
	return c
}
