package engine

import (
	"errors"
	"fmt"
	"slices"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/sdk"
)

// misfit describes a row that a block cannot process only because the compiler guessed wrongly. Such a row always fails
// the run. The texts quote no value.
type misfit struct{ cause, remedy string }

// misfitOf returns nil if a row is malformed, or breaks a rule that the user wrote.
func misfitOf(b *plan.Block, r *sdk.Reject) *misfit {
	guessed := b.Assumptions()
	isMalformed := func() bool { return errors.As(r.Err, new(format.Malformed)) }
	switch {
	case errors.Is(r.Err, ops.ErrGuess):
		return &misfit{
			"a nested value does not fit the type that was inferred for its column",
			`read the member with ->> and CAST, or declare the column as JSON with types=["COLUMN=json"] on the source`,
		}
	case errors.Is(r.Err, format.ErrNewColumn):
		return &misfit{
			fmt.Sprintf("the row has a value in column %q, which the inferred schema lacks", r.Field),
			fmt.Sprintf("add the column on the source, as in types=[%q], or select only the columns that you need", r.Field+"=string"),
		}
	case r.Kind == sdk.KindContract && r.Rule == "missing" && slices.Contains(guessed.NotNull, r.Field):
		return &misfit{
			fmt.Sprintf("column %q is missing a value, but had one in all sampled rows", r.Field),
			"give the source a contract, which `runink contract infer` generates; mark the column as optional there, or as required to reject such rows",
		}
	case r.Kind != sdk.KindDecode && r.Kind != sdk.KindEncode || !slices.Contains(guessed.Types, r.Field) || isMalformed():
		return nil
	case errors.Is(r.Err, format.ErrDuplicateKey):
		return &misfit{
			fmt.Sprintf("column %q can hold only one of the row's values", r.Field),
			"remove one of the keys; if they are spelt differently, declare both in a contract",
		}
	case r.Kind == sdk.KindEncode:
		return &misfit{
			fmt.Sprintf("a value in column %q does not fit the type that its source inferred", r.Field),
			`declare the column on the source, with types=["COLUMN=json"] for nested values or types=["COLUMN=string"] for others`,
		}
	}
	return &misfit{
		fmt.Sprintf("a value in column %q does not fit the type that was inferred when the pipeline was compiled", r.Field),
		fmt.Sprintf("declare a type on the source, as in types=[%q] or types=[%q]; rows that do not fit a declared type are rejected", r.Field+"=float64", r.Field+"=string"),
	}
}
