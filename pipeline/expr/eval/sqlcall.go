package eval

import (
	"fmt"
	"slices"

	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/expr/sqlfn"
	"github.com/runink/runink/pipeline/vector"
)

// sqlCall compiles a call of a function of package sqlfn.
func (c *Compiler) sqlCall(n *expr.Node) Value {
	if n.Name == expr.SQLLet {
		return c.let(n)
	}
	if n.Kernel != nil {
		return c.typedCall(n)
	}
	args := make([]Value, len(n.Args))
	for i, a := range n.Args {
		if args[i] = c.Value(a, true); a.Kind == expr.Int && n.Name != expr.SQLTry { // The functions read only the low word.
			args[i] = checkBounds(args[i], integerBounds(vector.TypeOf("int64")), ops.ErrOverflow)
		}
	}
	if n.Name == expr.SQLTry {
		return nullOnFailure(args[0])
	}
	if n.Name == expr.SQLFinite {
		return nullInfinities(args[0])
	}
	f := sqlfn.Find(n.Name)
	if f.Prepare == nil || n.Args[0].Kind != expr.String || slices.ContainsFunc(n.Args[1:], func(a *expr.Node) bool { return a.Op != expr.OpConst }) {
		return guardInfinity(n, args, func(args []Value) Value { return applyFunc(f, n, args) })
	}
	r := &repeats{argument: args[0], known: map[string]int32{}}
	r.results.Kind, r.function = kindOf(n), applyFunc(f, n, append([]Value{Column(0)}, args[1:]...))
	return r.value
}

func applyFunc(f *sqlfn.Func, n *expr.Node, args []Value) Value {
	kind := kindOf(n)
	call := &sqlfn.Call{Args: make([]*vector.Vector, len(args))}
	buffers := make([][]int32, len(args))
	return func(s *Scope, rows []int32) *vector.Vector {
		call.Batch = s.batch
		call.Out.Reset(kind, s.batch.Len)
		clear(call.Out.N)
		for i, a := range args {
			if call.Args[i] = a(s, rows); f.Traits&sqlfn.TakesNulls == 0 {
				passNulls(&call.Out, call.Args[i])
				rows = nonNullRows(&buffers[i], call.Args[i], rows)
			}
		}
		if n.ReliesOnGuess {
			f.Apply(call, rows, func(row int32, err error) { s.Fail(row, fmt.Errorf("%w: %w", ops.ErrGuess, err)) })
		} else {
			f.Apply(call, rows, s.Fail)
		}
		return &call.Out
	}
}

func nullOnFailure(value Value) Value {
	var (
		inner Scope
		m     merger
	)
	return func(s *Scope, rows []int32) *vector.Vector {
		inner.Begin(s.batch)
		v := value(&inner, rows)
		if inner.failedRows == 0 {
			return v
		}
		out := m.merge(s, v.Kind, v, inner.ValidRows(rows), v)
		for row, err := range inner.Errors() {
			if err != nil {
				out.SetNull(row)
			}
		}
		return out
	}
}

// testedCall is the result of a call that has been tested for null. Under SQL's rules for nulls, the same node is used
// next for the rows in which it is not null, and need not be evaluated again.
type testedCall struct {
	node   *expr.Node
	rows   []int32
	result *vector.Vector
}

func rememberCall(n *expr.Node, value Value) Value {
	call := &testedCall{node: n}
	return func(s *Scope, rows []int32) *vector.Vector {
		result := value(s, rows)
		if call.result, call.rows = result, append(call.rows[:0], rows...); !slices.Contains(s.tested, call) {
			s.tested = append(s.tested, call)
		}
		return result
	}
}

func reuseCall(n *expr.Node, value Value) Value {
	return func(s *Scope, rows []int32) *vector.Vector {
		for _, call := range s.tested {
			if call.node == n && (len(call.rows) == s.batch.Len || includes(call.rows, rows)) {
				return call.result
			}
		}
		return value(s, rows)
	}
}

// includes reports whether one ascending list contains another.
func includes(all, some []int32) bool {
	found := 0
	for i := 0; i < len(all) && found < len(some); i++ {
		found += vector.Bit(all[i] == some[found])
	}
	return found == len(some)
}
