package matrix

import (
	"strings"

	"github.com/runink/runink/pipeline/sql/syntax"
)

// lambdaOperations returns the forms with lambdas, rows and named members, which the catalogs cannot describe.
func lambdaOperations() []*operation {
	all := []*operation{
		untyped("op_lambda", scalar,
			"list_transform({0}, lambda x: x)",
			"list_transform([{0}, NULL], lambda x, i: {'a': x, 'b': {1}, 'i': i})",
			"list_transform([1, 2], lambda x: [{0} FOR y IN [1, 2] IF y <= x])",
			"list_filter({0}, lambda x, i: x IS NOT NULL AND i > 1)",
			"list_reduce([NULL, {0}, NULL], lambda a, x: coalesce(a, x))",
		),
		untyped("op_members", scalar, "struct_insert({0}, z := {1})", "(ROW({0}, {1}))[2]"),
		untyped("struct_update", scalar, "struct_update({'a': 1, 'b': {0}}, a := {1})"),
		untyped("struct_concat", scalar, "struct_concat({'y': {0}}, {'z': {1}})"),
		untyped("struct_contains", scalar, "struct_contains(ROW({0}, {0}), {1})"),
		untyped("struct_has", scalar, "struct_has(ROW({0}, {0}), {1})"),
	}
	for _, name := range syntax.LambdaFunctions {
		lambda := "x: x IS NOT NULL"
		if strings.HasSuffix(name, "reduce") {
			lambda = "a, x: coalesce(x, a)"
		}
		all = append(all, untyped(name, scalar, name+"([{0}, NULL], lambda "+lambda+")"))
	}
	for name := range strings.FieldsSeq("list_aggregate list_aggr array_aggregate array_aggr aggregate") {
		all = append(all, untyped(name, scalar, name+"({0}, 'min')", name+"({0}, 'count')", name+"({0}, 'last')"))
	}
	return all
}
