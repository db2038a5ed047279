package sql

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/expr/sqlfn"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// overload is one form of a scalar function.
type overload struct {
	// params has one letter for each parameter: text, integer, number (of any kind), float, decimal, when (a date or a
	// timestamp), span (an interval), list, or JSON (any nested value).
	params string
	// template is empty for the function of package sqlfn that has the same name.
	template string
}

const (
	seeFunctions = "docs/pipelines/sql-functions.md lists the operators and functions"
	lengthCheck  = `(({2} ?? 0) >= 0 or fail("the length must not be negative"))`
)

// functions holds the scalar functions that are just templates. Null arguments make the result null.
var functions = map[string][]overload{
	"length":       {{"t", "len({0})"}, {"l", "count({0})"}},
	"lower":        {{"t", "lower({0})"}},
	"upper":        {{"t", "upper({0})"}},
	"trim":         {{"t", `sql_trim({0}, " ")`}, {"tt", ""}},
	"ltrim":        {{"t", `sql_ltrim({0}, " ")`}, {"tt", ""}},
	"rtrim":        {{"t", `sql_rtrim({0}, " ")`}, {"tt", ""}},
	"lpad":         {{"ti", `sql_lpad({0}, {1}, " ")`}, {"tit", ""}},
	"rpad":         {{"ti", `sql_rpad({0}, {1}, " ")`}, {"tit", ""}},
	"starts_with":  {{"tt", "({0} startsWith {1})"}},
	"ends_with":    {{"tt", "({0} endsWith {1})"}},
	"contains":     {{"tt", "({0} contains {1})"}},
	"strpos":       {{"tt", "(indexOf({0}, {1}) + 1)"}},
	"substring":    {{"ti", "substring({0}, max({1} - 1, 0))"}, {"tii", "substring({0}, max({1} - 1, 0), " + lengthCheck + " ? max({2} + min({1} - 1, 0), 0) : {2})"}},
	"string_split": {{"tt", `sql_as(sql_string_split({0}, {1}), "list(string)")`}},

	"abs":      {{"n", "abs({0})"}},
	"sign":     {{"f", "(sql_isnan({0}) ? 0 : int(sign({0})))"}, {"n", "sign({0})"}},
	"floor":    {{"i", "({0} + 0)"}, {"d", "(round({0}) > {0} ? round({0}) - 1 : round({0}))"}, {"n", "floor({0})"}},
	"ceil":     {{"i", "({0} + 0)"}, {"d", "(round({0}) < {0} ? round({0}) + 1 : round({0}))"}, {"n", "ceil({0})"}},
	"trunc":    {{"i", "({0} + 0)"}, {"d", "round({0} - sql_mod({0}, 1))"}, {"n", "({0} < 0 ? ceil({0}) : floor({0}))"}},
	"round":    {{"i", "({0} + 0)"}, {"n", "round({0})"}, {"ii", "round(decimal({0}, 0), {1})"}, {"ni", "round({0}, {1})"}},
	"exp":      {{"n", "exp({0})"}},
	"log":      {{"n", "sql_log10({0})"}, {"nn", "(sql_log10({1}) / sql_log10({0}))"}},
	"power":    {{"nn", "({0} ** {1})"}},
	"mod":      {{"ii", "({0} % {1})"}, {"fn", "sql_fmod({0}, {1})"}, {"nf", "sql_fmod({0}, {1})"}, {"nn", ""}},
	"div":      {{"ii", "div({0}, {1})"}},
	"pi":       {{"", "3.141592653589793"}},
	"degrees":  {{"n", "(float({0}) * 57.29577951308232)"}},
	"radians":  {{"n", "(float({0}) * 0.017453292519943295)"}},
	"cot":      {{"n", "(1 / sql_tan({0}))"}},
	"isfinite": {{"n", "(not (sql_isnan({0}) or sql_isinf({0})))"}},

	"millennium":     {{"w", "div(year({0}) + 999, 1000)"}},
	"century":        {{"w", "div(year({0}) + 99, 100)"}},
	"decade":         {{"w", "div(year({0}), 10)"}},
	"year":           {{"w", "year({0})"}},
	"quarter":        {{"w", "div(month({0}) + 2, 3)"}},
	"month":          {{"w", "month({0})"}},
	"week":           {{"w", "week({0})"}},
	"isoyear":        {{"w", "weekYear({0})"}},
	"yearweek":       {{"w", "(100 * weekYear({0}) + week({0}))"}},
	"day":            {{"w", "day({0})"}, {"s", "div(sql_nanoseconds({0}), 86400000000000)"}},
	"dayofweek":      {{"w", "(weekday({0}) % 7)"}},
	"isodow":         {{"w", "weekday({0})"}},
	"dayofyear":      {{"w", `(daysBetween(truncate({0}, "year"), {0}) + 1)`}},
	"hour":           {{"w", "hour({0})"}, {"s", "(div(sql_nanoseconds({0}), 3600000000000) % 24)"}},
	"minute":         {{"w", "minute({0})"}, {"s", "(div(sql_nanoseconds({0}), 60000000000) % 60)"}},
	"second":         {{"w", "second({0})"}, {"s", "(div(sql_nanoseconds({0}), 1000000000) % 60)"}},
	"millisecond":    {{"w", "(1000 * second({0}) + div(sql_nanosecond({0}), 1000000))"}},
	"microsecond":    {{"w", "(1000000 * second({0}) + div(sql_nanosecond({0}), 1000))"}},
	"epoch":          {{"w", "(sql_periods({0}, 1) / 1000000)"}, {"s", "seconds({0})"}},
	"epoch_ms":       {{"w", "sql_periods({0}, 1000)"}, {"i", "sql_from_epoch({0}, 1000)"}},
	"epoch_us":       {{"w", "sql_periods({0}, 1)"}},
	"dayname":        {{"w", `sql_strftime({0}, "%A")`}},
	"monthname":      {{"w", `sql_strftime({0}, "%B")`}},
	"last_day":       {{"w", `date(addMonths(truncate({0}, "month"), 1) - duration("24h"))`}},
	"date":           {{"w", "date({0})"}, {"t", "date({0})"}},
	"make_date":      {{"iii", "date(sql_make_timestamp({0}, {1}, {2}, 0, 0, 0))"}},
	"make_timestamp": {{"iiiiin", ""}, {"i", "sql_from_epoch({0}, 1000000)"}},
	"to_timestamp":   {{"i", "fromUnix({0})"}, {"n", "fromUnix(float({0}))"}, {"tt", ""}},
	"to_date":        {{"tt", "date(sql_to_timestamp({0}, {1}))"}},
	"strftime":       {{"wt", ""}, {"tw", "sql_strftime({1}, {0})"}},
	"try_strptime":   {{"tt", "(len({0}) >= 0 ? sql_try(sql_strptime({0}, {1})) : nil)"}},
	"time_bucket":    {{"sw", `sql_date_bin({0}, {1}, time("2000-01-03"))`}, {"sww", "sql_date_bin({0}, {1}, {2})"}, {"sws", `sql_date_bin({0}, {1}, time("2000-01-03") + {2})`}},

	"cardinality":       {{"j", "count({0})"}},
	"json_array_length": {{"j", "sql_list_length({0})"}, {"t", "sql_list_length(sql_to_json({0}))"}},
	"json_keys":         {{"j", `sql_as(sql_json_keys({0}), "list(string)")`}},
	"range":             integerLists("false"),
	"generate_series":   integerLists("true"),
}

func integerLists(includesEnd string) []overload {
	template := func(args string) string {
		return "sql_as(sql_series(" + args + ", " + includesEnd + `), "list(int64)")`
	}
	return []overload{{"i", template("0, {0}, 1")}, {"ii", template("{0}, {1}, 1")}, {"iii", template("{0}, {1}, {2}")}}
}

var (
	// directFunctions lists the functions of package sqlfn that a query can call as they are.
	directFunctions = strings.Fields(`left right repeat replace reverse translate initcap split_part strlen ascii chr levenshtein to_hex md5 sha1 sha256
		sqrt cbrt ln log10 log2 sin cos tan asin acos atan atan2 sinh cosh tanh asinh acosh atanh isnan isinf xor gcd lcm date_bin strptime to_char`)
	// specialFunctions lists the other functions that have no template, for error messages.
	specialFunctions = strings.Fields(`coalesce concat concat_ws if try now today extract date_trunc date_diff date_add timezone make_interval unnest struct_pack
		struct_extract list_value list_extract list_contains list_position list_slice list_append list_concat array_length array_to_string map_keys map_values
		list_has_any list_has_all list_sort list_distinct list_min list_max list_sum list_avg to_json json_extract json_extract_string`)
)

var synonyms = map[string]string{
	"char_length": "length", "character_length": "length", "len": "length", "octet_length": "strlen", "btrim": "trim", "position": "strpos", "instr": "strpos",
	"substr": "substring", "lcase": "lower", "ucase": "upper", "prefix": "starts_with", "suffix": "ends_with", "regexp_like": "regexp_matches",
	"str_split": "string_split", "split": "string_split", "string_to_array": "string_split", "string_split_regex": "regexp_split_to_array",
	"ceiling": "ceil", "pow": "power", "ifnull": "coalesce",
	"dow": "dayofweek", "weekday": "dayofweek", "doy": "dayofyear", "dayofmonth": "day", "weekofyear": "week", "date_part": "extract", "datepart": "extract",
	"datediff": "date_diff", "datetrunc": "date_trunc", "transaction_timestamp": "now", "statement_timestamp": "now", "get_current_timestamp": "now",
	"array_contains": "list_contains", "array_has": "list_contains", "list_has": "list_contains", "array_position": "list_position", "array_slice": "list_slice",
	"array_extract": "list_extract", "list_element": "list_extract", "array_append": "list_append", "array_cat": "list_concat", "array_concat": "list_concat",
	"json_extract_path": "json_extract", "json_extract_path_text": "json_extract_string", "jsonb_array_length": "json_array_length",
	"editdist3": "levenshtein", "str_split_regex": "regexp_split_to_array", "greatest_common_divisor": "gcd", "least_common_multiple": "lcm",
	"mean": "avg", "stddev": "stddev_samp", "every": "bool_and",
}

func canonical(name string) string {
	if other := synonyms[name]; other != "" {
		return other
	}
	return name
}

func (e *exprBinder) function(f *syntax.Call) *scalar {
	at, name := f.Pos(), canonical(f.Name)
	switch {
	case f.IgnoreNulls && f.Over == nil:
		fail(at, "write FILTER (x IS NOT NULL)", "IGNORE NULLS needs a window")
	case aggregateFunctions[name] != "" || slices.Contains(compositeAggregates, name):
		return e.aggregateOrWindow(f, name)
	case f.Over != nil:
		return e.windowCall(f, name)
	case len(f.OrderBy) > 0:
		refuse(at, seeManual, "ORDER BY or WITHIN GROUP in a call")
	case strings.HasPrefix(name, "$"):
		refuse(at, seeFunctions, "function %s", name)
	case slices.Contains(windowFunctions, name):
		fail(at, "add OVER (…)", "%s is a window function", name)
	case f.Star || f.Distinct || f.Filter != nil:
		fail(at, "remove *, DISTINCT or FILTER", "%s is not an aggregate function", name)
	}
	switch {
	case name == "grouping" && len(f.Args) > 0:
		return e.groupingMask(f)
	case slices.Contains(expandingFunctions, name):
		return e.unnestCall(f)
	case name == "struct_pack":
		return e.makeStruct(f)
	case name == "now" && len(f.Args) == 0:
		return e.now(at)
	case name == "today" && len(f.Args) == 0:
		return cast(at, e.now(at), dateType)
	}
	if s := e.intervalFunction(f, name); s != nil {
		return s
	}
	args := e.bindAll(f.Args)
	if f.Name == "substring" && len(args) == 2 && args[1].typ.kind() == expr.String {
		return firstMatch(at, args[0], args[1])
	}
	e.compareCall(at, f.Name, args)
	return scalarCall(at, name, args)
}

func scalarCall(at offset, name string, args []*scalar) *scalar {
	return operation(at, name, args, func(args []*scalar) *scalar { return functionTemplate(at, name, args) })
}

func functionTemplate(at offset, name string, args []*scalar) *scalar {
	switch n := len(args); {
	case (name == "greatest" || name == "least") && n > 0:
		return extreme(at, name == "greatest", args)
	case name == "nullif" && n == 2:
		return choose(compare(at, "=", args[0], args[1]), null(args[0].typ, at), args[0])
	case name == "coalesce" && n > 0:
		return coalesce(at, args...)
	case name == "if" && n == 3:
		return choose(condition(name, args[0]), args[1], args[2])
	case name == "try" && n == 1:
		return try(args[0])
	case name == "concat" && n > 0:
		return scalarCall(at, "concat_ws", slices.Insert(args, 0, textLiteral("", at)))
	case name == "concat_ws" && n > 1:
		return callAll(at, name, mapAll(args, func(a *scalar) *scalar { return cast(at, a, textType) }))
	case name == "substring" && n == 3 && isPositive(args[1]) && isPositive(args[2]) && args[0].typ.kind() == expr.String && args[0].typ != binaryType:
		return infallible(call(at, name, "substring({0}, {1} - 1, {2})", args...))
	case name == "round" && n == 2 && !args[1].constant && args[0].typ.isNumber() && args[0].typ.kind() != expr.Float:
		refuse(args[1].at, "write a constant, or cast the number to DOUBLE", "rounding an exact number to a computed number of places")
	case (name == "round" || name == "trunc") && n == 2 && args[1].op == opNumber && args[0].typ.isNumber():
		if s := toPlaces(at, name, args[0], args[1].literal); s != nil {
			return s
		}
	}
	for _, family := range []func(offset, string, []*scalar) *scalar{binaryFunction, regexpFunction, timeFunction, nestedFunction} {
		if s := family(at, name, args); s != nil {
			return s
		}
	}
	return overloaded(at, name, args)
}

// toPlaces rounds or truncates a number to some decimal places. It returns nil where the engine's round does the same.
func toPlaces(at offset, name string, x *scalar, digits string) *scalar {
	scale, _ := plan.Scale(x.typ.name)
	places, err := strconv.Atoi(digits)
	switch isFloat := x.typ.kind() == expr.Float; {
	case err == nil && !isFloat && places >= scale:
		return x
	case err != nil || max(places, -places) > plan.MaxDigits || name == "round" && (isFloat || places >= 0):
		return nil
	}
	power := func(n int) *scalar { return numberLiteral(strconv.FormatFloat(math.Pow10(n), 'f', -1, 64), at) }
	whole := overloaded(at, name, []*scalar{arithmetic(at, "*", x, power(places))})
	switch x.typ.kind() {
	case expr.Float:
		return arithmetic(at, "/", whole, power(places))
	case expr.Int:
		whole = cast(at, whole, intType)
	default:
	}
	return arithmetic(at, "*", whole, power(-places))
}

func isPositive(s *scalar) bool {
	return s.op == opNumber && s.typ.kind() == expr.Int && s.literal != "0" && s.literal[0] != '-'
}

func overloaded(at offset, name string, args []*scalar) *scalar {
	overloads := functions[name]
	if slices.Contains(directFunctions, name) {
		params, _, _ := strings.Cut(sqlfn.Find(sqlfn.Prefix+name).Signature, ">")
		overloads = []overload{{params: strings.ReplaceAll(params, "f", "n")}}
	}
	if overloads == nil && regexpParams[name] == "" && !slices.Contains(specialFunctions, name) {
		if registry.Has(name) {
			fail(at, "write "+strings.Join(registry.Signatures(name), " or "), "function %s is not defined for (%s)", name, strings.Join(mapAll(args, func(s *scalar) string { return s.typ.String() }), ", "))
		}
		hint := suggest(name, "functions", slices.Concat(scalarFunctions(), slices.Sorted(maps.Keys(aggregateFunctions)), windowFunctions))
		if !strings.HasPrefix(hint, "did you mean") {
			hint = seeFunctions
		}
		refuse(at, hint, "function %s", name)
	}
	return resolve(at, name, overloads, args)
}

func scalarFunctions() []string {
	return slices.Concat(slices.Sorted(maps.Keys(functions)), directFunctions, specialFunctions, slices.Sorted(maps.Keys(regexpParams)), registry.Names())
}

// resolve calls the first overload that accepts the arguments, preferably without converting string literals.
func resolve(at offset, name string, overloads []overload, args []*scalar) *scalar {
	args = mapAll(args, unpadded)
	for _, convertLiterals := range []bool{false, true} {
		for _, o := range overloads {
			switch converted := o.accept(args, convertLiterals); {
			case converted == nil:
			case o.template == "":
				return callAll(at, name, converted)
			case strings.Trim(o.params, "w") == "" || name == "strpos": // Their arithmetic cannot overflow.
				return infallible(call(at, "function "+name, o.template, converted...))
			default:
				return call(at, "function "+name, o.template, converted...)
			}
		}
	}
	if len(args) == 0 {
		fail(at, seeFunctions, "function %s needs arguments", name)
	}
	mismatch(at, "function "+name, args...)
	return nil
}

var paramTypes = map[byte]valueType{
	't': textType, 'i': intType, 'n': floatType, 'f': floatType, 'd': {name: "decimal(0)"}, 'w': timeType, 's': intervalType, 'l': {name: "[]int64"}, 'j': jsonType,
}

// accept returns the arguments for the overload, or nil if they do not fit.
func (o overload) accept(args []*scalar, convertLiterals bool) []*scalar {
	if len(args) != len(o.params) || slices.ContainsFunc(args, func(a *scalar) bool { return a.typ == binaryType || a.typ.needsRegistry() }) {
		return nil
	}
	converted := make([]*scalar, len(args))
	for i, a := range args {
		letter := o.params[i]
		if a.typ.name == "" || convertLiterals && a.op == opText && strings.IndexByte("wsj", letter) >= 0 {
			a = cast(a.at, a, paramTypes[letter])
		}
		if converted[i] = a; a.typ.kind() != paramTypes[letter].kind() && (letter != 'n' || !a.typ.isNumber()) || letter == 'l' && !a.typ.isList() {
			return nil
		}
	}
	return converted
}

// FunctionNames returns the sorted names of the scalar, aggregate and window functions, for completion.
func FunctionNames() []string {
	inGrammar := []string{"coalesce", "extract", "greatest", "least", "nullif"}
	all := slices.Concat(scalarFunctions(), slices.Collect(maps.Keys(synonyms)), slices.Collect(maps.Keys(aggregateFunctions)), windowFunctions, inGrammar)
	slices.Sort(all)
	return slices.Compact(all)
}
