package expr

import "math"

// Rounding says what OpFloat does with a number that no float equals.
type Rounding uint8

// The ways of rounding.
const (
	Nearest   Rounding = iota
	Requested          // Nearest, by a call of float
	ToSingle           // to the nearest float32
	Exact              // none: the row fails
)

func toFloat(n *Node) *Node {
	switch {
	case n.Kind != Int && n.Kind != Decimal:
		return n
	case n.Op == OpConst:
		return &Node{Op: OpConst, Kind: Float, Float: float64(n.Int) / math.Pow10(n.Scale)}
	}
	return &Node{Op: OpFloat, Kind: Float, Nullable: n.Nullable, Args: []*Node{n}}
}

// asSingle rounds a constant or a decimal as the float32 column was that it is compared with, so that 1.3 equals 1.3.
func asSingle(n, other *Node) *Node {
	switch single := float64(float32(n.Float)); {
	case other.Op != OpField || other.Type != "float32":
	case n.Op == OpConst && n.Kind == Float && !math.IsInf(single, 0):
		return &Node{Op: OpConst, Kind: Float, Float: single}
	case n.Op == OpFloat && n.Rounding == Nearest && n.Args[0].Kind == Decimal:
		n.Rounding = ToSingle
	}
	return n
}

// KeepIntegers has a row fail if an integer would be the result itself, as one of id ?? 0.5, and a float cannot hold it.
// It reports whether that can happen.
func (n *Node) KeepIntegers() (canFail bool) {
	switch {
	case n.Op == OpFloat && n.Rounding == Nearest && n.Args[0].Kind == Int:
		n.Rounding, canFail = Exact, true
	case n.Op == OpElse, n.Op == OpIf, n.Op == OpCall && (n.Name == "min" || n.Name == "max"):
		for _, arg := range n.Args {
			canFail = arg.KeepIntegers() || canFail
		}
	}
	return canFail
}
