package stepplan

import (
	"fmt"
	"math/big"
	"strconv"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
)

// functions holds the names in package registry of the operations that an estimate looks into.
var functions = map[expr.Op]string{
	expr.OpAnd: "$and", expr.OpOr: "$or", expr.OpNot: "$not", expr.OpIsNull: "$is_null", expr.OpIn: "$in",
	expr.OpEq: "=", expr.OpNe: "<>", expr.OpLt: "<", expr.OpLe: "<=", expr.OpGt: ">", expr.OpGe: ">=",
}

var operations = map[expr.Op]logical.Op{
	expr.OpAnd: logical.OpAnd, expr.OpOr: logical.OpOr, expr.OpNot: logical.OpNot, expr.OpIsNull: logical.OpIsNull, expr.OpEq: logical.OpEqual,
}

func (p *Binder) conditions(text string, in Stream) []*logical.Expr {
	n, err := expr.Parse(text, in.Fields, p.Params)
	if err != nil { // It reads the fields of a port, or is the word "otherwise".
		return []*logical.Expr{unknown()}
	}
	return logical.Operands(logical.OpAnd, expression(n, in))
}

func expression(n *expr.Node, in Stream) *logical.Expr {
	switch {
	case n.Op == expr.OpField:
		return logical.ColumnRef(in.column(n.Name), 0)
	case n.Op == expr.OpConst:
		return constant(n)
	case n.Op == expr.OpFloat || n.Op == expr.OpScale: // A comparison converts its operands itself.
		return expression(n.Args[0], in)
	case functions[n.Op] == "":
		return unknown()
	}
	var args []*logical.Expr
	for _, arg := range n.Args {
		args = append(args, expression(arg, in))
	}
	return call(functions[n.Op], types.Boolean, args).With(operations[n.Op])
}

// call is like logical.NewCall, for arguments that package expr has checked.
func call(name string, result types.Type, args []*logical.Expr) *logical.Expr {
	var argTypes []types.Type
	for _, arg := range args {
		argTypes = append(argTypes, arg.Type)
	}
	c, ok := registry.Resolve(name, argTypes, result)
	if !ok {
		return unknown()
	}
	s := &logical.Expr{Call: c, Type: result}
	s.SetArgs(args)
	return s
}

// unknown stands for a value that no sample gives, as a parameter does.
func unknown() *logical.Expr {
	return logical.Constant("${unknown}", types.Boolean, 0).With(logical.OpParam)
}

func constant(n *expr.Node) *logical.Expr {
	switch n.Kind {
	case expr.Bool:
		return logical.Constant(strconv.FormatBool(n.Bool), types.Boolean, 0)
	case expr.Int:
		return logical.IntLiteral(n.Int, 0)
	case expr.Float:
		return logical.Constant("("+strconv.FormatFloat(n.Float, 'e', -1, 64)+")", types.Float64, 0)
	case expr.Decimal:
		t := types.Decimal(types.MaxDigits, n.Scale)
		return logical.Constant(fmt.Sprintf("decimal(%q, %d)", t.Format(big.NewInt(n.Int)), n.Scale), t, 0)
	case expr.String:
		return logical.Constant(logical.Quoted(n.Text), types.Text, 0)
	case expr.Time:
		return logical.Constant(fmt.Sprintf("time(%q)", n.Time.Format(time.RFC3339Nano)), types.TimestampTZ, 0)
	default:
		return unknown()
	}
}
