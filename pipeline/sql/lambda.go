package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// lambdaFunction binds a call of one of syntax.LambdaFunctions.
func (e *exprBinder) lambdaFunction(f *syntax.Call) *logical.Expr {
	isReduce := strings.HasSuffix(f.Name, "reduce")
	if len(f.Args) != 2 && (!isReduce || len(f.Args) != 3) {
		fail(f.Pos(), "pass a list and a lambda, such as x -> x + 1", "wrong number of arguments for %s", f.Name)
	}
	list := e.lambdaList(f.Args[0])
	l := f.Args[1].(*syntax.Lambda)
	switch {
	case isReduce:
		return e.reduce(list, l, e.bindAll(f.Args[2:]))
	case strings.HasSuffix(f.Name, "filter"):
		return call(f.Pos(), "list_where", list, e.matches(list, l))
	}
	inner, params := e.withParams(l, list, 1)
	return applyLambda(registry.Transform, list, params, inner.bind(l.Body))
}

func (e *exprBinder) comprehension(n *syntax.Comprehension) *logical.Expr {
	list := e.lambdaList(n.List)
	inner, params := e.withParams(&syntax.Lambda{At: n.At, Params: n.Params}, list, 1)
	value := inner.bind(n.Value)
	if n.Condition == nil {
		return applyLambda(registry.Transform, list, params, value)
	}
	// The list is filtered last, so that the indexes are those of the whole list.
	keep := isTrue(condition("IF", inner.bind(n.Condition)))
	if isVolatile(keep) {
		refuse(keep.At, "use list_filter", "a random condition in a comprehension")
	}
	values := applyLambda(registry.Transform, list, params, choose(keep, value, null(value.Type, n.Pos())))
	return call(n.Pos(), "list_where", values, applyLambda(registry.Transform, list, params, keep))
}

func (e *exprBinder) lambdaList(n syntax.Expr) *logical.Expr {
	list := withLogicalType(e.bind(n))
	if list.Type == types.Null {
		return null(logical.ListOf(types.Int64), list.At)
	}
	if list.Type.Kind != types.ListKind {
		fail(list.At, castToList, "a lambda needs a list, not %s", typeName(list.Type))
	}
	return list
}

// matches returns a list that says for each element whether it satisfies a condition.
func (e *exprBinder) matches(list *logical.Expr, l *syntax.Lambda) *logical.Expr {
	inner, params := e.withParams(l, list, 1)
	return applyLambda(registry.Transform, list, params, isTrue(condition("list_filter", inner.bind(l.Body))))
}

// reduce binds list_reduce. initial has at most one value, which becomes the first element.
func (e *exprBinder) reduce(list *logical.Expr, l *syntax.Lambda, initial []*logical.Expr) *logical.Expr {
	at := l.Pos()
	if len(initial) > 0 {
		if _, ok := types.Common(argumentType(initial[0]), list.Type.Element()); !ok {
			fail(initial[0].At, "convert the elements with list_transform", "the initial value is %s, but the elements are %s", typeName(initial[0].Type), typeName(list.Type.Element()))
		}
		list = choose(isNull(list), null(types.Null, at), call(at, "list_prepend", initial[0], list))
	}
	inner, params := e.withParams(l, list, 2)
	index := params[2]
	body := inner.bind(l.Body).Rewrite(func(part *logical.Expr) *logical.Expr {
		if part.Column != index || len(initial) == 0 {
			return nil
		}
		return call(at, "-", part, logical.IntLiteral(1, at))
	})
	return applyLambda(registry.Reduce, list, params, checkedCast(body, params[0].Type))
}

// withParams returns the binder for the body of a lambda, and the columns that stand for its parameters: some elements
// of a list, and an index.
func (e *exprBinder) withParams(l *syntax.Lambda, list *logical.Expr, elements int) (*exprBinder, []*logical.Column) {
	if len(l.Params) != elements && len(l.Params) != elements+1 {
		fail(l.Pos(), seeFunctions, "the lambda has %d parameters, but needs %d, or %d with the index", len(l.Params), elements, elements+1)
	}
	var params []*logical.Column
	for range elements {
		params = append(params, &logical.Column{Type: logical.VisibleType(list.Type).Element().Bare(), Nullable: true})
	}
	params = append(params, &logical.Column{Type: types.Int64})
	inner := *e
	inner.expansion = nil
	inner.scope = &scope{outer: e.scope, isLambda: true}
	for i, name := range l.Params {
		params[i].Hint = name
		inner.scope.columns = append(inner.scope.columns, namedColumn{name: name, column: params[i]})
	}
	return &inner, params
}

// applyLambda turns a body into a closed expression, so that no rule can move its parts, and calls a function with it.
func applyLambda(function string, list *logical.Expr, params []*logical.Column, body *logical.Expr) *logical.Expr {
	at := body.At
	const maxSize = 10_000 // A plan repeats a lambda within each lambda that uses it.
	if body.Size > maxSize {
		fail(at, "compute some parts in a subquery", "the lambda is too large")
	}
	variable := func(number int, t types.Type) *logical.Expr {
		return callAs(at, registry.Variable, logical.OrInt(t), logical.IntLiteral(int64(number), at))
	}
	own := logical.SetOf(params)
	var captures []*logical.Expr
	body = body.Rewrite(func(part *logical.Expr) *logical.Expr {
		switch {
		case part.Constant, part.Function() == registry.Lambda:
			return part
		case part.Op == logical.OpSubquery && own.Touches(part):
			refuse(part.At, "write ARRAY(SELECT … FROM unnest(list) AS x)", "a subquery that reads the parameter of a lambda")
		case part.CanFail || own.Touches(part): // It must run only for the elements that reach it.
			return nil
		}
		if !slices.ContainsFunc(captures, part.Equal) {
			captures = append(captures, part)
		}
		return variable(slices.IndexFunc(captures, part.Equal), part.Type)
	})
	body = body.Rewrite(func(part *logical.Expr) *logical.Expr {
		if i := slices.Index(params, part.Column); i >= 0 {
			return variable(len(captures)+i, part.Type)
		}
		return nil
	})
	lambda := callAs(at, registry.Lambda, logical.OrInt(body.Type), body)
	args := append([]*logical.Expr{lambda, list}, captures...)
	// Unlike call, this converts no argument, because the variables have their types already.
	c, ok := registry.Resolve(function, slicesx.Map(args, argumentType), types.Null)
	if !ok {
		mismatch(at, "this lambda", list)
	}
	return newCall(at, c, args)
}

func isVolatile(s *logical.Expr) bool {
	return s.Contains(func(part *logical.Expr) bool { return part.Call != nil && part.Call.Volatile })
}

// outsideLambdas returns a binder that does not see the parameters of lambdas.
func (e *exprBinder) outsideLambdas() *exprBinder {
	c := *e
	for c.scope != nil && c.scope.isLambda {
		c.scope = c.scope.outer
	}
	return &c
}
