package registry

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/internal/types"
)

// Part names the function that selects a part of a nested value. Its arguments are that value, the text of the part's
// plan.Shape, and the literal keys of a path.
const Part = "$part"

// GuessedPart is like Part, but rejects a value of another type even if the column declares the part's type.
const GuessedPart = "$guessed_part"

const negativeOffset = `fail("the offset of a frame must not be negative or null")`

// syntaxBodies holds the operations into which the binder translates SQL's syntax. The binder has checked their arguments,
// and gives them their results.
var syntaxBodies = map[string]Body{
	// Logic.
	"$and":      "({0} and {1})",
	"$or":       "({0} or {1})",
	"$not":      "(not {0})",
	"$is_null":  "({0} == nil)",
	"$if":       "({0} ? {1} : {2})",
	"$coalesce": "({0} ?? {1})",
	"$same":     "(sql_ordered({0} == {1}) ?? ({0} == nil and {1} == nil))",
	"$in":       "({0} in [{1…}])",

	// Conversions.
	"$retype":        "{0}",
	"$string":        "string({0})",
	"$is_valid":      "(len(string({0})) >= 0)",
	"$iso_date":      "date({0})",
	"$to_date":       "date(sql_to_date({0}))",
	"$iso_timestamp": "time({0})",
	"$decimal":       "decimal({0}, {1})",
	"$widen":         "({0} * 1)",
	"$is_within":     "(abs({0}) <= {1})",
	"$check_digits":  `((({0} ?? true) or fail("a number has more digits than its DECIMAL type")) ? {1} : {1})`,
	"$round":         "round({0}, {1})",
	"$check_divisor": `((({0} ?? 1) != 0 or fail("division by zero")) ? {0} : {0})`,
	"$enclose":       "({0} + {1} + {2})",
	"$uuid_digits":   `sql_translate(lower({0}), {1}, "")`,

	// Ordering.
	"$nan_flag":    "({0} != {0} ? 1 : 0)",
	"$replace_nan": "({0} != {0} ? {1} : {0})",
	"$check_label": `({0} == nil ? nil : (({1} != nil or fail("the value is not one of the column's ordered categories")) ? {1} : nil))`,

	// Subqueries, limits and frames.
	"$found_or_unknown":  "({0} ? true : ({1} ? nil : false))",
	"$found_among":       "({0} ? true : ({1} > 0 and ({3} or {2} < {1}) ? nil : false))",
	"$check_one_row":     `({0} <= 1 or fail("a subquery that is used as a value has more than one row"))`,
	"$check_row_count":   `((({0} >= 0) or fail("LIMIT and OFFSET must not be negative")) ? {0} : 0)`,
	"$check_row_offset":  "(((({0} ?? -1) >= 0) or " + negativeOffset + ") ? {0} : 0)",
	"$check_range_bound": "((not ({0} ?? ({1} != nil)) or " + negativeOffset + ") ? {2} : nil)",

	// Aggregates.
	"$check_pivot_value": `(({0} ?? true) or fail("the column of the PIVOT has gained a value since the query began; run it again"))`,
	"$to_units":          "int({0} * decimal({1}, 0))",
	"$from_units":        "(int({0}) * {1})",
	"$check_units": `((({0} ?? 0) < 9007199254740992 and ({0} ?? 0) > -9007199254740992 or ` +
		`fail("a percentile of decimals with 16 digits or more needs a cast to DOUBLE PRECISION")) ? {0} : nil)`,
	"$from_nanoseconds": `sql_multiply(duration("1us"), int({0} / 1000))`,

	// Series and windows of time.
	"$nth_integer":  "({0} + {1} * {2})",
	"$nth_second":   "fromUnix({0} + {1} * {2})",
	"$nth_month":    "addMonths(fromUnix({0}), {1} * {2})",
	"$keep_offset":  "({0} - ({1} - {2}))",
	"$is_in_gap":    "({0} < {1} + {2})",
	"$window_bound": "(sql_date_bin({3}, {0}, time({4})) + {3} * ({1} - {2}))",
	"$month_bound":  "addMonths(sql_month_bin({3}, {0}), {3} * ({1} - {2}))",
	// If midnight occurs twice, sql_utc takes the second one, but the day begins at the first.
	"$start_of_day": `sql_least(sql_utc({0}, {1}), sql_utc({0} - duration("1s"), {1}) + duration("1s"))`,

	// Nested values.
	"$reshape":        direct("as"),
	"$json_of_number": "sql_to_json(string({0}))",
	"$json_of_time":   "sql_json_of_text(string({0}))",
	"$json_of_local":  localTimeJSON,
	"$json_or_null":   "(sql_json_text({0}) == nil ? nil : {0})",
	"$map_values":     "values({0})",
	"$list_avg":       "(sql_list_sum({0}) / sql_list_count({0}))",
	"$check_members": `(sql_check_guess(sql_list_has_all({0}, sql_json_keys({1})) ?? true, "a struct has a member that the sampled rows lack; ` +
		`list the members instead of .*, and read that one with ->>") ? {2} : nil)`,
}

// directSyntax is like syntaxBodies, for the functions of package sqlfn that are called as they are.
const directSyntax = `try narrow to_infinity as_binary nanoseconds greatest least concat_ws like
	regexp_matches regexp_replace regexp_extract regexp_extract_all regexp_split_to_array
	json_of_float json_of_text json_text json_index json_key object list zip equals_any list_extract list_position list_contains
	list_has_any list_has_all list_sort list_distinct list_sum list_int_sum list_slice list_concat list_join`

func addSyntax(t table) {
	for name, body := range syntaxBodies {
		t.add(name, takesArgumentsOf(body))
	}
	for name := range strings.FieldsSeq(directSyntax) {
		t.add("$"+name, takesArgumentsOf(direct(name)))
	}
	t.add(Part, selectsPart("sql_as"))
	t.add(GuessedPart, selectsPart("sql_checked_as"))
}

func selectsPart(conversion string) Overload {
	// A value of the wrong type is a fault of the table, so it does not matter where the query finds it.
	part := takes(anyValue, types.Text, anyValue).orMore().infallible().inlines(given, "")
	part.bodyFor = func(args []types.Type) Body {
		var path strings.Builder
		for i := 2; i < len(args); i++ {
			fmt.Fprintf(&path, "[{%d}]", i)
		}
		return Body(conversion + "({0}" + path.String() + ", {1})")
	}
	return part
}

func takesArgumentsOf(body Body) Overload {
	count := 0
	body.Fill(0, func(i int) string {
		count = max(count, i+1)
		return ""
	})
	return takes(slices.Repeat([]types.Type{anyValue}, count+1)...).orMore().inlines(given, body)
}
