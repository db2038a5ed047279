package sql

import (
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// Difference is a construct that has another result in some databases.
type Difference struct {
	Schemes       []string // of those databases
	Message, Hint string
}

// DialectObserver is a Catalog that is told where a query has a Difference. One place may be reported repeatedly.
type DialectObserver interface {
	Differs(d *Difference, at, width int)
}

var (
	inPostgres, inMySQL = []string{"postgres"}, []string{"mysql"}

	integerDivision = &Difference{inPostgres, "/ returns a float here, but the source database drops the remainder of integers", "write div(a, b) for the database's result, or cast an operand to double precision"}
	descendingNulls = &Difference{inPostgres, "nulls sort last here, but the source database puts them first in descending order", "add NULLS FIRST or NULLS LAST"}
	ascendingNulls  = &Difference{inMySQL, "nulls sort last here, but the source database puts them first in ascending order", "add NULLS FIRST or NULLS LAST"}
	likeEscape      = &Difference{slices.Concat(inPostgres, inMySQL), "a backslash is an ordinary character here, but an escape character in the source database", `add ESCAPE '\' or ESCAPE ''`}
	similarTo       = &Difference{inPostgres, "this pattern is a regular expression here, but in the source database _ is a wildcard and . is not", "use ~ or LIKE"}
	nullArguments   = &Difference{inMySQL, "this function skips nulls here, but returns null for them in the source database", "wrap the arguments in coalesce"}
	lengthInBytes   = &Difference{inMySQL, "length counts characters here, but bytes in the source database", "write char_length or octet_length"}
	negativeStart   = &Difference{inMySQL, "a negative start lies before the text here, but counts from its end in the source database", "use right(text, n)"}
)

func (b *binder) differsIf(applies bool, d *Difference, at offset) {
	if o, ok := b.catalog.(DialectObserver); ok && applies {
		o.Differs(d, at, tokenWidth(b.text, at))
	}
}

func areIntegers(l, r *logical.Expr) bool {
	return logical.OrInt(l.Type).Kind == types.IntegerKind && logical.OrInt(r.Type).Kind == types.IntegerKind
}

func (b *binder) compareOrdering(by syntax.Ordering, value *logical.Expr) {
	d := ascendingNulls
	if by.Descending {
		d = descendingNulls
	}
	b.differsIf(!by.NullsFirst && !by.NullsLast && value.Nullable(), d, by.Value.Pos())
}

func (b *binder) compareCall(at offset, name string, args []*logical.Expr) {
	switch name {
	case "concat", "greatest", "least":
		b.differsIf(slices.ContainsFunc(args, (*logical.Expr).Nullable), nullArguments, at)
	case "length":
		b.differsIf(len(args) == 1 && args[0].Type == types.Text, lengthInBytes, at)
	case "substring", "substr":
		b.differsIf(len(args) > 1 && strings.HasPrefix(args[1].Literal, "-"), negativeStart, at)
	}
}
