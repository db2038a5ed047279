package matrix

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/tools/differential/values"
)

// shape says how many rows a case has, and how many results.
type shape int

const (
	scalar    shape = iota // one row and one result
	aggregate              // groupSize rows and one result
	window                 // groupSize rows, each with a result
)

// operation is a function, an operator or a cast.
type operation struct {
	name       string
	signatures []signature
	volatile   bool
	inPostgres bool // its catalog has the function, or its parser may
	// write draws an expression without arguments. An operation that has it has no signatures.
	write func(generator) string
}

// signature is one way to write an operation.
type signature struct {
	// template has the placeholders {0}, {1} and so on. It can use the columns id, which numbers the cases, and n,
	// which numbers the rows of a case.
	template   values.Value
	parameters []string // type names of either database
	shape      shape
}

// anyType is a parameter whose types are found by trial.
const anyType = "ANY"

// deepNesting is an operation that runs only alone and with few cases, because DuckDB's nullif doubles its argument.
const deepNesting = "deep_nesting"

// operators holds the forms of the grammar, which no registry lists.
var operators = map[string][]string{
	"op_add":      {"{0} + {1}"},
	"op_subtract": {"{0} - {1}"},
	"op_multiply": {"{0} * {1}"},
	"op_divide":   {"{0} / {1}", "{0} // {1}"},
	"op_modulo":   {"{0} % {1}"},
	"op_power":    {"{0} ^ {1}"},
	"op_sign":     {"- {0}", "+ {0}", "@ {0}"},
	"op_bits":     {"{0} & {1}", "{0} | {1}", "{0} # {1}", "~ {0}"},
	"op_shift":    {"{0} << {1}", "{0} >> {1}"},
	"op_concat":   {"{0} || {1}"},
	"op_equal":    {"{0} = {1}", "{0} <> {1}"},
	"op_less":     {"{0} < {1}", "{0} <= {1}", "{0} > {1}", "{0} >= {1}"},
	"op_distinct": {"{0} IS DISTINCT FROM {1}", "{0} IS NOT DISTINCT FROM {1}"},
	"op_between":  {"{0} BETWEEN {1} AND {2}", "{0} NOT BETWEEN {1} AND {2}"},
	"op_in":       {"{0} IN ({1}, {2})", "{0} NOT IN ({1}, {2})"},
	"op_any":      {"{1} = ANY ({0})", "{1} <> ALL ({0})", "{1} < ANY ({0})"},
	"op_null":     {"{0} IS NULL", "{0} IS NOT NULL"},
	"op_logic":    {"{0} AND {1}", "{0} OR {1}", "NOT {0}", "{0} IS TRUE", "{0} IS NOT FALSE"},
	"op_case":     {"CASE WHEN {0} IS NULL THEN {1} ELSE {0} END", "CASE {0} WHEN {1} THEN {2} END"},
	"op_list":     {"ARRAY[{0}, {1}]"},
	"op_contains": {"{0} @> {1}", "{0} <@ {1}", "{0} && {1}"},
	"op_key":      {"{0} ? {1}", "{0} ?| {1}", "{0} ?& {1}"},
	"op_struct":   {"struct_pack(a := {0}, b := {1})", "{'a': {0}}"},
	"op_identity": {"{0}"},

	// Values that differ only by rounding are seldom drawn together.
	"op_rounded": {
		"CAST({0} AS REAL) = {0}", "{0} < CAST({0} AS REAL)", "CAST({0} AS REAL) IS DISTINCT FROM {0}", "CAST({0} AS REAL) BETWEEN {0} AND {0}",
		"CAST({0} AS REAL) IN ({0}, {1})", "{0} IN (CAST({0} AS REAL), {1})", "{0} IN ({0} + 1, CAST({1} AS FLOAT8))", "CAST({0} AS REAL) IN (SELECT {0})",
		"nullif(CAST({0} AS REAL), {0}) IS NULL", "CASE {0} WHEN CAST({0} AS REAL) THEN 1 END",
	},

	"cast_length":  {"CAST({0} AS varchar(2))", "CAST({0} AS char(3)) || '.'", "CAST({0} AS char) || '.'"},
	"like":         {"{0} LIKE {1}", "{0} NOT ILIKE {1}", "{0} LIKE {1} ESCAPE '!'", "{0} ^@ {1}"},
	"similar_to":   {"{0} SIMILAR TO {1}"},
	"regex_search": {"{0} ~ {1}", "{0} !~ {1}", "{0} ~* {1}"},
	"subscript":    {"({0})[{1}]", "({0})[{1}:{2}]", "({0}).a"},
	"json_arrow":   {"{0} -> {1}", "{0} ->> {1}"},
	"at_time_zone": {"{0} AT TIME ZONE {1}"},
	"position":     {"position({0} IN {1})"},
	deepNesting:    {strings.Repeat("nullif(", 10) + "{0}" + strings.Repeat(", {1})", 10)},
}

func placeholder(i int) string { return "{" + strconv.Itoa(i) + "}" }

// untyped returns an operation whose argument types are all found by trial.
func untyped(name string, s shape, templates ...string) *operation {
	op := &operation{name: name}
	for _, template := range templates {
		var parameters []string
		for strings.Contains(template, placeholder(len(parameters))) {
			parameters = append(parameters, anyType)
		}
		op.signatures = append(op.signatures, signature{values.Value{DuckDB: template, Postgres: template}, parameters, s})
	}
	return op
}

// grammarOperations returns the operations that are not written as ordinary calls.
func grammarOperations(types []*domain) []*operation {
	var extracts []string
	for _, unit := range units {
		extracts = append(extracts, "extract("+unit+" FROM {0})")
	}
	all := []*operation{
		untyped("extract", scalar, extracts...),
		untyped("unnest", scalar, "(SELECT max(x) FROM unnest({0}) u(x))", "(SELECT count(x) FROM unnest({0}) u(x))"),
		untyped("op_order", window, "rank() OVER (PARTITION BY id ORDER BY {0})", "rank() OVER (PARTITION BY id ORDER BY {0} DESC NULLS FIRST)"),
		untyped("op_group", window, "count(*) OVER (PARTITION BY id, {0})"),
	}
	for _, name := range slices.Sorted(maps.Keys(operators)) {
		all = append(all, untyped(name, scalar, operators[name]...))
	}
	for _, t := range types {
		all = append(all, castTo(t))
	}
	return slices.Concat(all, lambdaOperations(), preparedOperations())
}

// preparedOperations returns the functions that accept none of the values as they are.
func preparedOperations() (all []*operation) {
	for _, group := range [][2]string{
		{
			"array_cosine_distance array_cosine_similarity array_distance array_dot_product array_inner_product array_negative_dot_product array_negative_inner_product",
			"(CAST([{0}, 2] AS DOUBLE[2]), CAST([3, {1}] AS DOUBLE[2]))",
		},
		{"list_select array_select", "([{0}, NULL], [2, 1, 0, 3, 1])"},
		{"list_where array_where", "([{0}, NULL, {0}], [true, true, false])"},
		{"array_cross_product", "(CAST([{0}, 2, 5] AS DOUBLE[3]), CAST([3, {1}, 7] AS DOUBLE[3]))"},
		{"struct_position struct_indexof", "(ROW({0}, {0}), {1})"},
		{"from_base64", "(base64(encode(left({0}, 9))))"},
		{"from_binary unbin", "(bin({0}))"},
		{"json_typeof", "(to_json({0}))"},
		{"jsonb_extract_path jsonb_extract_path_text", "({0}, 'a', {1})"},
		{"uuid_extract_timestamp", "(CAST(left(CAST({0} AS VARCHAR), 13) || '-7000-8000-000000000000' AS UUID))"},
	} {
		for name := range strings.FieldsSeq(group[0]) {
			all = append(all, untyped(name, scalar, name+group[1]))
		}
	}
	return all
}

func castTo(t *domain) *operation {
	op := &operation{name: "cast_" + t.Name}
	for _, keyword := range []string{"CAST", "TRY_CAST"} {
		template := values.Value{DuckDB: keyword + "({0} AS " + t.DuckDB + ")"}
		if t.Postgres != "" && standIns[t.Name] == "" { // A stand-in has another range.
			template.Postgres = "CAST({0} AS " + t.Postgres + ")"
		}
		for _, from := range []string{anyType, "VARCHAR"} {
			op.signatures = append(op.signatures, signature{template, []string{from}, scalar})
		}
	}
	return op
}

// takesSize reports whether the size of the result grows with the value of an argument.
func (op *operation) takesSize() bool {
	return slices.Contains([]string{"repeat", "lpad", "rpad", "range", "generate_series", "list_resize", "array_resize", "bar", "factorial"}, op.name)
}
