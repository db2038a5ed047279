package sql_test

import (
	"slices"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql"
)

// starCatalog has the numbers of rows of a table of sales, and of the products and stores that it refers to.
type starCatalog struct {
	catalog
	sales, products, stores float64
}

// columnStatistics has the number of values of each column.
type columnStatistics struct {
	logical.RowCount
	values []float64
}

func (s columnStatistics) Distinct(field int) (float64, bool) { return s.values[field], true }

func (c starCatalog) Table(name string, _ int) (*logical.Table, error) {
	if name == "sales" {
		fields := []plan.Field{{Name: "product", Type: "int64"}, {Name: "store", Type: "int64"}, {Name: "pieces", Type: "int32"}}
		return &logical.Table{Stream: name, Fields: fields, Statistics: columnStatistics{logical.RowCount(c.sales), []float64{c.products, c.stores, 50}}}, nil
	}
	rows := map[string]float64{"products": c.products, "stores": c.stores}[name]
	fields := []plan.Field{{Name: "id", Type: "int64"}, {Name: "kind", Type: "string"}}
	return &logical.Table{Stream: name, Fields: fields, Statistics: columnStatistics{logical.RowCount(rows), []float64{rows, 20}}}, nil
}

// firstGroupKeys returns the keys of a query's first aggregate.
func firstGroupKeys(t *testing.T, query string, c starCatalog) []string {
	t.Helper()
	steps, err := sql.Translate(query, "q", c)
	if err != nil {
		t.Fatal(err)
	}
	for _, step := range steps {
		for _, arg := range step.Args {
			if step.Kind == "aggregate" && arg.Key == "key" {
				return append(arg.List, arg.Value)
			}
		}
	}
	t.Fatal("the plan has no aggregate")
	return nil
}

func TestMoreFactsDoNotCauseHugeEarlyGroups(t *testing.T) {
	const (
		single = "SELECT kind, sum(pieces) FROM sales JOIN products ON id = product GROUP BY ALL"
		star   = "SELECT p.kind, s.kind, sum(pieces) FROM sales JOIN products p ON p.id = product JOIN stores s ON s.id = store GROUP BY ALL"
	)
	for sales := 1e9; sales <= 1e13; sales *= 10 {
		for _, c := range []struct {
			query            string
			products, stores float64
			want             bool
		}{
			{star, 500, 100, true},
			{star, 2e5, 1000, false},
			{star, 1e7, 50, false},
			{single, 500, 1, true},
			{single, 1e8, 1, true},
		} {
			keys := firstGroupKeys(t, c.query, starCatalog{sales: sales, products: c.products, stores: c.stores})
			if got := slices.Contains(keys, "product"); got != c.want {
				t.Errorf("with %g sales, %g products and %g stores, %s first groups by %v", sales, c.products, c.stores, c.query, keys)
			}
		}
	}
}
