package expr

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/expr-lang/expr/ast"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/sqlfn"
)

// TypedTree names the form in which a plan stores an expression of SQL. abs(a + 1) is
//
//	sql_tree("BIGINT", ["+", "BIGINT", "INTEGER", a, "BIGINT", 1], ["abs", "BIGINT", "BIGINT", [0]], [1])
//
// The type of the result comes first, and the result last. Between them are calls of package registry: the name, the
// result, and each argument after its type. [0] is the value of the first call, so a call is stored only once, however
// often it is used.
const TypedTree = sqlfn.Prefix + "tree"

// maxCopied is the number of nodes above which a value is computed once instead of being copied to each use. The tests for
// nulls copy operands too, so this applies even to a value with a single use.
const maxCopied = 24

var errTree = errors.New("the stored expression is malformed")

// treeReader builds the nodes of a TypedTree.
type treeReader struct {
	*builder
	calls  []treeValue
	shared []*Node // the values of the OpRef nodes
}

type treeValue struct {
	node   *Node
	size   int
	isUsed bool
}

func (p *builder) typedTree(items []ast.Node) (*Node, error) {
	if len(items) < 2 {
		return nil, errTree
	}
	t, err := storedType(items[0])
	if err != nil {
		return nil, err
	}
	r := &treeReader{builder: p}
	for _, item := range items[1 : len(items)-1] {
		if err := r.addCall(item); err != nil {
			return nil, err
		}
	}
	n, err := r.operand(items[len(items)-1], true)
	if err != nil {
		return nil, err
	}
	if r.shared != nil {
		result := PropagateNulls(n)
		n = NodeFor(OpCall, n.PlanType())
		n.Name = SQLLet
		n.Args = append(r.shared, result)
		n.Nullable = result.Nullable
	}
	n.Field = new(FieldOf(t))
	return n, checkHolds(n, t)
}

func storedType(item ast.Node) (types.Type, error) {
	name, ok := item.(*ast.StringNode)
	if !ok {
		return types.Null, errTree
	}
	return types.ParseType(name.Value)
}

func storedCall(item ast.Node) (c *registry.Call, operands []ast.Node, _ error) {
	list, ok := item.(*ast.ArrayNode)
	if !ok || len(list.Nodes) == 0 || len(list.Nodes)%2 != 0 {
		return nil, nil, errTree
	}
	name, ok := list.Nodes[0].(*ast.StringNode)
	if !ok {
		return nil, nil, errTree
	}
	result, err := storedType(list.Nodes[1])
	if err != nil {
		return nil, nil, err
	}
	var argTypes []types.Type
	for pair := range slices.Chunk(list.Nodes[2:], 2) {
		t, err := storedType(pair[0])
		if err != nil {
			return nil, nil, err
		}
		argTypes = append(argTypes, t)
		operands = append(operands, pair[1])
	}
	c, ok = registry.Resolve(name.Value, argTypes, result)
	if !ok || c.Result != result && c.Result != registry.ExactOfBody {
		return nil, nil, FunctionError(fmt.Sprint(name.Value, argTypes))
	}
	return c, operands, nil
}

func (r *treeReader) addCall(item ast.Node) error {
	c, operands, err := storedCall(item)
	if err != nil {
		return err
	}
	// The planner looks for conditions that it can test against a file's statistics.
	isLogic := c.Name == "$and" || c.Name == "$or" || c.Name == "$not"
	args := make([]*Node, len(operands))
	for i, operand := range operands {
		args[i], err = r.operand(operand, isLogic)
		if err != nil {
			return err
		}
	}
	n, err := r.typedCall(c, args)
	if err != nil {
		return err
	}
	v := treeValue{node: n}
	n.walk(func(*Node) { v.size++ })
	if c.Volatile {
		v = r.share(n)
	}
	r.calls = append(r.calls, v)
	return nil
}

// operand returns a column, a constant or the value of an earlier call. With staysVisible, its first use is never shared.
func (r *treeReader) operand(item ast.Node, staysVisible bool) (*Node, error) {
	reference, ok := item.(*ast.ArrayNode)
	if !ok || len(reference.Nodes) != 1 {
		return r.node(item)
	}
	index, ok := reference.Nodes[0].(*ast.IntegerNode)
	if !ok || index.Value < 0 || index.Value >= len(r.calls) {
		return nil, errTree
	}
	v := &r.calls[index.Value]
	if v.size > maxCopied && (v.isUsed || !staysVisible) {
		*v = r.share(v.node)
	}
	v.isUsed = true
	return v.node, nil
}

func (r *treeReader) share(n *Node) treeValue {
	value := PropagateNulls(n)
	reference := NodeFor(OpRef, n.PlanType())
	reference.Int = int64(len(r.shared))
	reference.Nullable = value.Nullable
	r.shared = append(r.shared, value)
	return treeValue{node: reference, size: 1}
}

// IsVolatile reports whether a step calls a function such as random.
func IsVolatile(s *plan.Step) bool {
	calls := func(text string) bool { return strings.Contains(text, `["`+registry.VolatilePrefix) }
	return calls(s.Where) || slices.ContainsFunc(s.Exprs, func(e plan.Named) bool { return calls(e.Expr) })
}
