// Package registry defines SQL's functions and operators over logical types, and chooses among their overloads.
//
// The compiler and the engine both call Resolve, and plans hold its arguments. A new overload must therefore not change
// the choice for arguments that already have one.
package registry

import (
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/types"
)

// Kernel computes a function for one row.
type Kernel func(a *Args) (types.Value, error)

// Overload is one form of a function. It has either a kernel or a body.
type Overload struct {
	Params []types.Type
	Result types.Type
	Apply  Kernel
	Body   Body

	// TakesNulls is false if a null argument makes the result null, without a call of Apply.
	TakesNulls bool
	// Strict is true if the result is null exactly where an argument is, and only an overflow can make the call fail.
	Strict bool
	// Infallible is true if the call cannot fail, although it has a kernel or the operations of its body could.
	Infallible bool
	// Volatile is true if each call has another result.
	Volatile bool

	acceptsInfinity bool // the kernel gets infinite times; see guardInfinity

	bodyFor    func(args []types.Type) Body // replaces Body where that depends on the arguments
	isVariadic bool                         // the last parameter stands for any number of arguments
	compares   bool                         // it compares values, which JSON does not allow
}

// Call is an overload that has been chosen for some arguments.
type Call struct {
	Name string
	Args []types.Type // before they are cast to Params
	Overload
}

func (o Overload) strict() Overload {
	o.Strict = true
	return o
}

func (o Overload) infallible() Overload {
	o.Infallible = true
	return o
}

func (o Overload) inlines(result types.Type, body Body) Overload {
	o.Result = result
	o.Body = body
	return o
}

func takes(params ...types.Type) Overload { return Overload{Params: params} }

func (o Overload) orMore() Overload {
	o.isVariadic = true
	return o
}

func (o Overload) orNull() Overload {
	o.TakesNulls = true
	return o
}

func (o Overload) comparing() Overload {
	o.compares = true
	return o
}

func (o Overload) returns(result types.Type, apply Kernel) Overload {
	o.Result = result
	o.Apply = apply
	return o
}

// table holds the overloads of each name.
type table map[string][]Overload

// add adds overloads under each of some names, which spaces separate.
func (t table) add(names string, overloads ...Overload) {
	for name := range strings.FieldsSeq(names) {
		for _, o := range overloads {
			t[name] = append(t[name], o.guardInfinity())
		}
	}
}

var functions = sync.OnceValue(func() table {
	t := table{}
	for _, add := range []func(table){
		addComparisons, addArithmetic, addNumberBodies, addTextBodies, addTimeBodies, addNestedBodies, addSyntax,
		addGeneric, addRandom, addExact, addNumbers, addTexts, addSimilarities, addFormatting, addEncodings, addTimeOperators, addTimes, addTimeParts,
		addLists, addListStatistics, addSpanStatistics, addMaps, addJSON,
		addLambdas, addStrides, addPaths, addUUIDs, addInfinityTests, addJSONOperators, addPostgres, addBar, addTimePercentiles,
	} {
		add(t)
	}
	return t
})

// Names returns the sorted names of the functions that a query can call.
func Names() []string { return slices.DeleteFunc(slices.Sorted(maps.Keys(functions())), isHidden) }

func isHidden(name string) bool { return types.QuoteName(name) != name }

// Has reports whether Names has a name.
func Has(name string) bool { return !isHidden(name) && functions()[name] != nil }

// Signatures describes the overloads of a function, for an error message.
func Signatures(name string) (all []string) {
	someDecimal := types.Decimal(types.MaxDigits, 2)
	for _, o := range functions()[name] {
		var params []string
		for _, p := range o.Params {
			params = append(params, bindings{anyTime: types.Timestamp, anyInteger: types.Int64, anyNumber: types.Float64, anyExact: someDecimal, anyDecimal: someDecimal}.replace(p).String())
		}
		if o.isVariadic {
			params = append(params, "…")
		}
		all = append(all, name+"("+strings.Join(params, ", ")+")")
	}
	return all
}

// Args holds the arguments of a call, which have been cast to the parameters of its overload.
type Args struct {
	*Overload
	Values []types.Value
}

func (a *Args) int(i int) int64           { return a.Values[i].(int64) }
func (a *Args) text(i int) string         { return a.Values[i].(string) }
func (a *Args) time(i int) time.Time      { return a.Values[i].(time.Time) }
func (a *Args) span(i int) types.Span     { return a.Values[i].(types.Span) }
func (a *Args) clock(i int) time.Duration { return a.Values[i].(time.Duration) }

// list returns the parts of a nested value. Null has none.
func (a *Args) list(i int) []types.Value {
	parts, _ := a.Values[i].([]types.Value)
	return parts
}

// exact returns a number in units of the result's last digit.
func (a *Args) exact(n *big.Int) (types.Value, error) {
	v, ok := a.Result.FromBig(n)
	if !ok {
		return nil, fmt.Errorf("the result is %w for %s", types.ErrRange, a.Result)
	}
	return v, nil
}

// elementSize is what an element of a list counts towards ops.MaxGenerated. It is a Go value, and is then converted to text.
const elementSize = 128

// typeOf returns the type that a Go type stands for in the functions below.
func typeOf[T any]() types.Type {
	switch any(*new(T)).(type) {
	case bool:
		return types.Boolean
	case int64:
		return types.Int64
	case float64:
		return types.Float64
	case string:
		return types.Text
	case []byte:
		return types.Binary
	case time.Time:
		return anyTime
	case time.Duration:
		return types.Time
	case types.Span:
		return types.Interval
	}
	panic(fmt.Sprintf("no type for %T", *new(T)))
}

func unary[A, R any](f func(A) R) Overload {
	return checkedUnary(func(x A) (R, error) { return f(x), nil })
}

func binary[A, B, R any](f func(A, B) R) Overload {
	return checkedBinary(func(x A, y B) (R, error) { return f(x, y), nil })
}

func checkedUnary[A, R any](f func(A) (R, error)) Overload {
	return takes(typeOf[A]()).returns(typeOf[R](), func(a *Args) (types.Value, error) { return f(a.Values[0].(A)) })
}

func checkedBinary[A, B, R any](f func(A, B) (R, error)) Overload {
	return takes(typeOf[A](), typeOf[B]()).returns(typeOf[R](), func(a *Args) (types.Value, error) {
		return f(a.Values[0].(A), a.Values[1].(B))
	})
}

// swapped returns an overload with its two parameters exchanged.
func swapped(o Overload) Overload {
	s := o
	s.Params = []types.Type{o.Params[1], o.Params[0]}
	s.Apply = func(a *Args) (types.Value, error) {
		original := Overload{Params: []types.Type{a.Params[1], a.Params[0]}, Result: a.Result}
		return o.Apply(&Args{&original, []types.Value{a.Values[1], a.Values[0]}})
	}
	return s
}

func firstArgument(a *Args) (types.Value, error) { return a.Values[0], nil }
