package registry

import (
	"errors"
	"fmt"
	"math"
	"math/big"

	"github.com/runink/runink/internal/types"
)

func addListStatistics(t table) {
	list := types.List(anyT)
	t.add("list_min", takes(list).comparing().returns(anyT, func(a *Args) (types.Value, error) { return extreme(a.Result, a.list(0), -1), nil }))
	t.add("list_max", takes(list).comparing().returns(anyT, func(a *Args) (types.Value, error) { return extreme(a.Result, a.list(0), 1), nil }))
	t.add("list_sum", takes(types.List(anyNumber)).returns(wideNumber, sumElements))
	t.add("list_avg", takes(types.List(types.Float64)).returns(types.Float64, averageElements))
	t.add("list_count", takes(list).returns(types.Int64, func(a *Args) (types.Value, error) { return int64(len(withoutNulls(a.list(0)))), nil }))
	t.add("list_dot_product list_inner_product array_dot_product array_inner_product", ofVectors(dotProduct))
	t.add("list_negative_dot_product list_negative_inner_product array_negative_dot_product array_negative_inner_product", ofVectors(func(x, y []float64) float64 { return -dotProduct(x, y) }))
	t.add("list_cosine_similarity array_cosine_similarity", ofVectors(cosine))
	t.add("list_cosine_distance array_cosine_distance <=>", ofVectors(func(x, y []float64) float64 { return 1 - cosine(x, y) }))
	vector := types.List(types.Float64)
	t.add("array_cross_product", takes(vector, vector).returns(vector, crossProduct))
	t.add("list_distance array_distance <->", ofVectors(euclidean))
}

func ofVectors(f func(x, y []float64) float64) Overload {
	vector := types.List(types.Float64)
	return takes(vector, vector).returns(types.Float64, func(a *Args) (types.Value, error) {
		var vectors [2][]float64
		for i := range vectors {
			for _, v := range a.list(i) {
				if v == nil {
					return nil, errNullElement
				}
				vectors[i] = append(vectors[i], v.(float64))
			}
		}
		if len(vectors[0]) != len(vectors[1]) {
			return nil, fmt.Errorf("the lists have %d and %d elements", len(vectors[0]), len(vectors[1]))
		}
		result := f(vectors[0], vectors[1])
		if vectors[0] == nil && math.IsNaN(result) { // Empty vectors have no angle.
			return nil, nil
		}
		return result, nil
	})
}

func dotProduct(x, y []float64) (sum float64) {
	for i := range x {
		sum += x[i] * y[i]
	}
	return sum
}

func crossProduct(a *Args) (types.Value, error) {
	x, y := withoutNulls(a.list(0)), withoutNulls(a.list(1))
	if len(x) != 3 || len(y) != 3 || len(a.list(0))+len(a.list(1)) != 6 {
		return nil, errors.New("a cross product needs two lists of three numbers")
	}
	product := make([]types.Value, 3)
	for i := range product {
		j, k := (i+1)%3, (i+2)%3
		product[i] = x[j].(float64)*y[k].(float64) - x[k].(float64)*y[j].(float64)
	}
	return product, nil
}

func cosine(x, y []float64) float64 {
	return max(-1, min(1, dotProduct(x, y)/math.Sqrt(dotProduct(x, x)*dotProduct(y, y))))
}

func euclidean(x, y []float64) float64 {
	sum := 0.0
	for i := range x {
		sum += (x[i] - y[i]) * (x[i] - y[i])
	}
	return math.Sqrt(sum)
}

func sumElements(a *Args) (types.Value, error) {
	values := withoutNulls(a.list(0))
	if len(values) == 0 {
		return nil, nil
	}
	exact, float := new(big.Int), 0.0
	for _, v := range values {
		if f, ok := v.(float64); ok {
			float += f
		} else {
			exact.Add(exact, types.Big(v))
		}
	}
	if a.Result.IsExact() {
		return a.exact(exact)
	}
	return float, nil
}

func averageElements(a *Args) (types.Value, error) {
	sum, err := sumElements(a)
	if err != nil || sum == nil {
		return nil, err
	}
	return sum.(float64) / float64(len(withoutNulls(a.list(0)))), nil
}
