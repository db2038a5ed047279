package sql

import (
	"errors"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// PivotCatalog is a Catalog that can run a query while another is being translated. A PIVOT then need not list its values.
type PivotCatalog interface {
	// PivotValues returns the values for the column of a PIVOT at an offset. To find them, it translates the same text with
	// a catalog that returns ErrListValues, and runs those steps.
	//
	// Errors: errors.ErrUnsupported if it cannot run a query.
	PivotValues(at int) ([]string, error)
}

// ErrListValues makes Translate return steps that list the values of a PIVOT's column, instead of those of the query.
var ErrListValues = errors.New("list the values of a pivot")

// MaxPivotColumns limits the columns that a PIVOT adds.
const MaxPivotColumns = 1_000

// replacement is the error that ends the binding of a statement with another query in its place.
type replacement struct{ query }

func (replacement) Error() string { return "the statement has been replaced" }

// foundValues returns the key of a PIVOT without a list, and the values that it has in rel.
func (e *exprBinder) foundValues(rel logical.Relation, on syntax.Expr) pivotKey {
	at := on.Pos()
	key := cast(at, e.bind(on), types.Text)
	var texts []string
	err := errors.ErrUnsupported
	if c, ok := e.catalog.(PivotCatalog); ok && !logical.IsUnbounded(rel) && len(logical.FreeColumns(rel)) == 0 {
		texts, err = c.PivotValues(at)
	}
	switch {
	case errors.Is(err, errors.ErrUnsupported):
		refuse(at, "list them, as in year IN (2023, 2024); only runink sql finds them itself, and only in a table that it can read twice", "PIVOT without its values")
	case errors.Is(err, ErrListValues):
		panic(bailout{replacement{distinctValues(at, rel, key)}})
	case err != nil:
		panic(bailout{err})
	case len(texts) == 0:
		fail(at, "list the values, as in year IN (2023, 2024)", "the column of the PIVOT has no values")
	}
	values := slicesx.Map(texts, func(text string) target { return target{text, textLiteral(text, at)} })
	return pivotKey{key, values, []*logical.Expr{callAs(at, "$check_pivot_value", types.Boolean, in(at, key, valuesOfTargets(values)))}}
}

func distinctValues(at offset, rel logical.Relation, value *logical.Expr) query {
	rel, columns := logical.Extend(logical.Where(rel, not(isNull(value))), value)
	return query{rel: &logical.Aggregate{In: rel, Keys: columns, At: at}, outputs: []output{{name: "value", column: columns[0]}}}
}
