package differential

// difference is a documented rule in which Runink deliberately differs from DuckDB.
type difference struct {
	page     string // path relative to docs/
	sentence string // a test checks that the page contains this sentence
	macros   string // SQL macros that implement the rule in DuckDB; if empty, the entry's comment names the code that implements it
}

const (
	expressions = "pipelines/expressions.md"
	language    = "pipelines/language.md"
	reference   = "reference/language.md"
	inference   = "pipelines/schema-inference.md"
)

var differences = []difference{
	// scope.strict
	{expressions, "| any other operator or function | the row is rejected", ""},
	// scope.logic
	{expressions, "`b` is not evaluated if `a` determines the result", ""},
	// filter
	{expressions, "| the result of a condition: `where=`, `when=` | the row is rejected |", ""},
	// derive
	{expressions, "If the null comes only from a column, the row is rejected", ""},
	// the canReject trait
	{expressions, "A row is rejected if a result overflows 64 bits or the type of its column. It is also rejected for `%` by zero", ""},
	// aggregate
	{expressions, "the run fails and publishes nothing", ""},
	{expressions, "If the argument of any other aggregate overflows, the row is rejected and excluded from all results of its group.", ""},
	{reference, "its counts are 0 and its other results are null, but `@nulls(reject)` omits that row", ""},
	{language, "`list(x)` returns an empty list if there are no values", ""},
	{language, "`corr` is null, not NaN, if one side has only one value", ""},
	// orderBy
	{language, "`sort` puts NaN after all numbers in both directions", ""},
	// join never generates an empty key on the right side
	{inference, "A missing key never matches in a join, and neither does an empty string in a plain `string` field.", ""},
	// scope.call
	{language, "A constant that is compared with a `float32` column is first rounded to `float32`", ""},
	// trial.sink
	{expressions, "A CSV or JSON sink rejects such a row.", ""},
	// conversions
	{reference, "A row is rejected if its value does not fit the new type: `1.5` is not an integer", ""},

	{language, "A comparison with NaN is false, except `!=`", `
		CREATE MACRO without_nan(comparison, a, b) AS comparison > (isnan(a) OR isnan(b));`},
	{language, "`sign`, and the two-argument `min` and `max`, return NaN if an argument is NaN", `
		CREATE MACRO unless_nan(x, result) AS CASE WHEN isnan(x) THEN x ELSE result END;`},
	{expressions, "An operator or function returns null for a null argument", `
		CREATE MACRO strict_min(a, b) AS CASE a < b WHEN true THEN a WHEN false THEN b END;
		CREATE MACRO strict_max(a, b) AS CASE a > b WHEN true THEN a WHEN false THEN b END;`},
	{expressions, "Floats do not overflow: `1 / 0` is infinite and `sqrt(-1)` is not a number (NaN).", `
		CREATE MACRO ieee_sqrt(x) AS CASE WHEN x < 0 THEN 'nan'::DOUBLE ELSE sqrt(x) END;
		CREATE MACRO ieee_log(x) AS CASE WHEN x < 0 THEN 'nan'::DOUBLE WHEN x = 0 THEN '-inf'::DOUBLE ELSE ln(x) END;`},
	{expressions, "Positions in a string count characters from 0.", `
		CREATE MACRO text_from(s, place) AS CASE WHEN place < 0 THEN right(s, -place) ELSE substr(s, place + 1) END;
		CREATE MACRO text_part(s, separator, n) AS coalesce(string_split(s, separator)[n + (n >= 0)::INTEGER], left(s, 0 * n));`},
	{expressions, "without leading and trailing whitespace", `
		CREATE MACRO trim_space(s) AS trim(s, ' ' || chr(9) || chr(10));`},
	{expressions, "list of the parts between separators; the empty string gives an empty list", `
		CREATE MACRO text_parts(s, separator) AS CASE WHEN s = '' THEN [] ELSE string_split(s, separator) END;`},
	{language, "A string converts to a number only if it is a finite number of the target type", `
		CREATE MACRO finite(x) AS CASE WHEN isfinite(x) THEN x END;
		CREATE MACRO text_integer(s) AS try_cast(regexp_extract(s, '^[+-]?[0-9]+$') AS BIGINT);
		CREATE MACRO text_float(s) AS finite(try_cast(regexp_extract(s, '^[+-]?([0-9]+[.]?[0-9]*|[.][0-9]+)([eE][+-]?[0-9]+)?$') AS DOUBLE));`},
	{expressions, "A number is rounded, with halves away from zero. The row is rejected if a string has more decimal places", `
		CREATE MACRO float_decimal(x) AS CASE WHEN abs(x) < 1e-3 THEN 0 WHEN abs(x) < 1e30 THEN x::VARCHAR::DECIMAL(38,2) END;
		CREATE MACRO text_decimal(s) AS try_cast(regexp_extract(trim_space(s), '^[+-]?([0-9]+[.]?|[0-9]*[.][0-9]0*)$') AS DECIMAL(38,1));`},
	{expressions, "a string parsed as a time with the layout", `
		CREATE MACRO text_date(s) AS try_strptime(regexp_extract(s, '^[0-9]{4}-[0-9]{2}-[0-9]{2}$'), '%Y-%m-%d');`},
	{expressions, "`string(date(\"2024-02-29\"))` is `\"2024-02-29T00:00:00Z\"`", `
		CREATE MACRO time_text(t) AS replace(t::VARCHAR, ' ', 'T') || 'Z';`},
}
