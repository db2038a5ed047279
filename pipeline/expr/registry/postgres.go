package registry

import (
	"crypto/sha256"
	"errors"
	"math"
	"math/big"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/ops"
)

// InPostgres is the prefix of the overloads that replace those of the same name in PostgreSQL's dialect.
const InPostgres = "$postgres_"

// Functions that the binder calls for the syntax of PostgreSQL's dialect.
const (
	PostgresText = "$postgres_output" // gives the text that a client would receive
	PostgresCast = "$postgres_cast"   // like Cast, from a text or a float
	Quotient     = "$quotient"        // divides exact numbers, and rounds to the given result
	Product      = "$product"         // the same for a multiplication
)

func addPostgres(t table) {
	add := func(names string, overloads ...Overload) {
		for name := range strings.FieldsSeq(names) {
			t.add(InPostgres+name, overloads...)
		}
	}
	list, text := types.List(anyT), types.Text
	add("round", unary(math.RoundToEven), takes(types.Float32).returns(types.Float64, func(a *Args) (types.Value, error) {
		return math.RoundToEven(a.Values[0].(float64)), nil
	}))
	add("to_hex", takes(anyInteger).returns(text, func(a *Args) (types.Value, error) {
		return twosComplement(a.Values[0], max(a.Params[0].Bits, 32)).Text(16), nil
	}))
	add("sha256", unary(func(data []byte) []byte { return new(sha256.Sum256(data))[:] }))
	add("split_part", takes(text, text, types.Int64).returns(text, splitPart))
	add("string_to_array", takes(text, text).orNull().returns(types.List(text), stringToArray))
	add("array_to_string", takes(list, text).returns(text, arrayToString), takes(list, text, text).orNull().returns(text, arrayToString))
	add("array_cat ||", takes(list, list).orNull().returns(list, func(a *Args) (types.Value, error) {
		if len(withoutNulls(a.Values)) == 0 {
			return nil, nil
		}
		return flatten(a.Values), nil
	}))
	hasAll := takes(list, list).comparing().returns(types.Boolean, func(a *Args) (types.Value, error) {
		return !slices.ContainsFunc(a.list(1), isNull) && !slices.Contains(areInFirst(a), false), nil
	})
	add("@>", hasAll)
	add("<@", swapped(hasAll))
	add("||", takes(types.JSON, types.JSON).returns(types.JSON, mergeJSON))
	toJSON := func(a *Args) (types.Value, error) {
		return string(a.Params[0].AppendJSON(nil, a.Values[0], types.Type.FormatPostgresJSON)), nil
	}
	add("to_json to_jsonb row_to_json array_to_json", takes(anyValue).returns(types.JSON, toJSON))
	add("row_to_json array_to_json", takes(anyValue, types.Boolean).returns(types.JSON, toJSON))

	t.add(PostgresText, takes(anyValue).infallible().returns(text, func(a *Args) (types.Value, error) {
		return a.Params[0].FormatPostgres(a.Values[0]), nil
	}))
	t.add(PostgresCast, takes(anyValue).returns(given, postgresCast))
	t.add(Quotient, takes(anyExact, anyExact).returns(given, func(a *Args) (types.Value, error) {
		divisor := a.Params[1].Rat(a.Values[1])
		if divisor.Sign() == 0 {
			return nil, errors.New("division by zero")
		}
		return a.rounded(divisor.Quo(a.Params[0].Rat(a.Values[0]), divisor))
	}))
	t.add(Product, takes(anyExact, anyExact).returns(given, func(a *Args) (types.Value, error) {
		x := a.Params[0].Rat(a.Values[0])
		return a.rounded(x.Mul(x, a.Params[1].Rat(a.Values[1])))
	}))
}

// rounded returns a number as the result's type. It rounds a half away from zero.
func (a *Args) rounded(x *big.Rat) (types.Value, error) {
	doubled := new(big.Int).Mul(x.Num(), types.Power(int(a.Result.Scale)))
	doubled.Lsh(doubled, 1).Quo(doubled, x.Denom())
	doubled.Add(doubled, big.NewInt(int64(x.Sign())))
	return a.exact(doubled.Quo(doubled, big.NewInt(2)))
}

func postgresCast(a *Args) (types.Value, error) {
	if f, ok := a.Values[0].(float64); ok {
		return a.Result.Parse(a.Params[0].RoundToExactDigits(f))
	}
	word := strings.ToLower(strings.TrimSpace(a.text(0)))
	if a.Result == types.Boolean && (word == "on" || word == "off") {
		return word == "on", nil
	}
	v, err := a.Result.Parse(a.text(0))
	switch v := v.(type) {
	case time.Duration:
		return v.Round(time.Microsecond), err
	case time.Time:
		return v.Round(a.Result.Unit()), err
	}
	return v, err
}

// fields splits a text. An empty separator does not occur in it.
func fields(text, separator string) []string {
	if separator == "" && text != "" {
		return []string{text}
	}
	return strings.Split(text, separator)
}

func splitPart(a *Args) (types.Value, error) {
	if a.int(2) == 0 {
		return nil, errors.New("the position of a field must not be zero")
	}
	return strings.Join(slice(fields(a.text(0), a.text(1)), a.int(2), a.int(2)), ""), nil
}

func stringToArray(a *Args) (types.Value, error) {
	var parts []string
	switch {
	case a.Values[0] == nil:
		return nil, nil
	case a.Values[1] == nil || a.text(0) == "":
		parts = strings.Split(a.text(0), "")
	default:
		parts = fields(a.text(0), a.text(1))
	}
	return types.MapValues(parts, func(part string) (types.Value, error) { return part, nil })
}

// arrayToString joins the elements of all dimensions. The third argument stands for a null.
func arrayToString(a *Args) (types.Value, error) {
	if a.Values[0] == nil || a.Values[1] == nil {
		return nil, nil
	}
	elements, t := a.list(0), a.Params[0].Element()
	for ; t.Kind == types.ListKind; t = t.Element() {
		elements = flatten(elements)
	}
	forNull, hasNulls := elementAt(a.Values, 3).(string)
	if err := ops.CheckSize(int64(len(elements)), len(a.text(1))+len(forNull)); err != nil {
		return nil, err
	}
	var texts []string
	for _, v := range elements {
		if v != nil {
			texts = append(texts, t.FormatPostgres(v))
		} else if hasNulls {
			texts = append(texts, forNull)
		}
	}
	return strings.Join(texts, a.text(1)), nil
}
