package matrix

// lambdaOperations returns the forms with lambdas, rows and named members, which the catalogs cannot describe.
func lambdaOperations() []*operation {
	return []*operation{
		untyped("op_lambda", scalar,
			"list_transform({0}, lambda x: x)",
			"list_transform([{0}, NULL], lambda x, i: {'a': x, 'b': {1}, 'i': i})",
			"list_transform([1, 2], lambda x: [{0} FOR y IN [1, 2] IF y <= x])",
			"list_filter({0}, lambda x, i: x IS NOT NULL AND i > 1)",
			"list_reduce([NULL, {0}, NULL], lambda a, x: coalesce(a, x))",
		),
		untyped("op_members", scalar, "struct_insert({0}, z := {1})", "struct_update({0}, a := {1})", "struct_concat({'y': {0}}, {'z': {1}})", "(ROW({0}, {1}))[2]"),
	}
}
