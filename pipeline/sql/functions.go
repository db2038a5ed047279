package sql

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr"
	"github.com/runink/runink/pipeline/expr/registry"
	"github.com/runink/runink/pipeline/logical"
	"github.com/runink/runink/pipeline/sql/syntax"
)

const seeFunctions = "docs/pipelines/sql-functions.md lists the operators and functions"

// specialFunctions lists the functions that the binder defines by those of package registry.
var specialFunctions = strings.Fields(`random uuid typeof coalesce nullif concat_ws if try now today extract date_diff date_add timezone make_interval unnest struct_pack
	struct_extract json_extract_string`)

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
	"list_pack": "list_value", "array_value": "list_value", "gen_random_uuid": "uuid", "uuidv4": "uuid", "mean": "avg", "stddev": "stddev_samp", "every": "bool_and",
}

func canonical(name string) string {
	if other := synonyms[name]; other != "" {
		return other
	}
	return name
}

func (e *exprBinder) function(f *syntax.Call) *logical.Expr {
	at, name := f.Pos(), canonical(f.Name)
	switch {
	case f.IgnoreNulls && f.Over == nil:
		fail(at, "write FILTER (x IS NOT NULL)", "IGNORE NULLS needs a window")
	case slices.Contains(regressions, name):
		return e.regression(*f, name)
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
	case e.isServerFunction(f.Name):
		return e.serverCall(at, f.Name, f.Args...)
	case name == "grouping" && len(f.Args) > 0:
		return e.groupingMask(f)
	case slices.Contains(expandingFunctions, name):
		return e.unnestCall(f)
	case f.Name == "regexp_matches" && e.Postgres:
		refuse(at, "use ~ to test for a match, or regexp_extract for a group", "regexp_matches, which gives rows in PostgreSQL,")
	case name == "generate_series" && e.Postgres && e.expansion != nil:
		return e.unnestCall(&syntax.Call{At: f.At, Name: "unnest", Args: []syntax.Expr{f}})
	case (name == "random" || name == "uuid") && len(f.Args) == 0:
		return e.volatile(at, name)
	case name == "age" && len(f.Args) == 1:
		return call(at, name, cast(at, e.now(at), types.Date), nullIfInfinite(e.bind(f.Args[0])))
	case name == "struct_pack":
		return e.makeStruct(f)
	case name == "now" && len(f.Args) == 0:
		return e.now(at)
	case name == "today" && len(f.Args) == 0:
		return cast(at, e.now(at), types.Date)
	}
	if s := e.intervalFunction(f, name); s != nil {
		return s
	}
	if s := e.derivedCall(f, name); s != nil {
		return s
	}
	args := e.withFiniteTimes(name, e.bindAll(f.Args))
	if s := e.postgresCall(at, f.Name, args); s != nil {
		return s
	}
	if f.Name == "substring" && len(args) == 2 && logical.IsText(args[1].Type) {
		return firstMatch(at, args[0], args[1])
	}
	e.compareCall(at, f.Name, args)
	if slices.Contains(integerArithmetic, name) {
		args = slicesx.Map(args, signed)
	}
	if name == "date" && len(args) == 1 && logical.IsText(args[0].Type) {
		return checkedCast(args[0], types.Date)
	}
	if name == "nullif" && len(args) == 2 {
		return choose(e.comparison(at, "=", args[0], args[1]), null(args[0].Type, at), args[0])
	}
	if name == "to_json" && len(args) == 1 && !logical.IsText(args[0].Type) {
		return checkedCast(args[0], types.JSON)
	}
	if operator := jsonOperators[name]; operator != "" && len(args) == 2 && (!e.Postgres || name == f.Name) {
		return e.binary(at, operator, args[0], args[1])
	}
	if operator := pathOperators[f.Name]; operator != "" && len(args) > 1 {
		return e.binary(at, operator, args[0], makeList(at, args[1:], types.Text))
	}
	return scalarCall(at, name, args)
}

var jsonOperators = map[string]string{"json_extract": "->", "json_extract_string": "->>"}

// pathOperators holds the operators for PostgreSQL's functions that take each key of a path as an argument.
var pathOperators = map[string]string{"json_extract_path": "#>", "jsonb_extract_path": "#>", "json_extract_path_text": "#>>", "jsonb_extract_path_text": "#>>"}

var integerArithmetic = strings.Fields("abs floor ceil round trunc div mod gcd lcm xor")

func (e *exprBinder) volatile(at offset, name string) *logical.Expr {
	if e.Streaming {
		refuse(at, "derive the value from a key, as with md5", "%s in a stream, which must compute the same rows after a restart,", name)
	}
	return call(at, registry.VolatilePrefix+name, logical.IntLiteral(int64(at), at))
}

func scalarCall(at offset, name string, args []*logical.Expr) *logical.Expr {
	for _, family := range []func(offset, string, []*logical.Expr) *logical.Expr{conditional, textFunction, rounding, logarithm, regexpFunction, timeFunction, nestedFunction, onJSONText} {
		if s := family(at, name, args); s != nil {
			return s
		}
	}
	if !registry.Has(name) && regexpParams[name] == nil && !slices.Contains(specialFunctions, name) && !slices.Contains(derivedFunctions, name) {
		hint := suggest(name, "functions", slices.Concat(scalarFunctions(), slices.Sorted(maps.Keys(aggregateFunctions)), windowFunctions))
		if !strings.HasPrefix(hint, "did you mean") {
			hint = seeFunctions
		}
		refuse(at, hint, "function %s", name)
	}
	return call(at, name, slicesx.Map(args, unpadded)...)
}

// conditional binds the functions that choose among their arguments. Like each family, it returns nil for any other call.
func conditional(at offset, name string, args []*logical.Expr) *logical.Expr {
	switch n := len(args); {
	case (name == "greatest" || name == "least") && n > 0:
		return extreme(at, name, args)
	case name == "coalesce" && n > 0:
		return coalesce(at, args...)
	case name == "if" && n == 3:
		return choose(condition(name, args[0]), args[1], args[2])
	case name == "try" && n == 1:
		return try(args[0])
	}
	return nil
}

// extreme is GREATEST or LEAST, which ignore nulls.
func extreme(at offset, name string, list []*logical.Expr) *logical.Expr {
	list, typ := unify(at, "GREATEST or LEAST", list...)
	if logical.IsJSON(typ) || needsKey(typ) || typ.Kind == types.EnumKind || typ == types.Uint(64) {
		return call(at, name, list...)
	}
	checkNative(at, typ, canSort)
	return selection(at, "$"+name, typ, list...)
}

func textFunction(at offset, name string, args []*logical.Expr) *logical.Expr {
	switch n := len(args); {
	case name == "concat" && n > 0 && args[0].Type.Kind != types.ListKind:
		return textFunction(at, "concat_ws", slices.Insert(args, 0, textLiteral("", at)))
	case name == "concat_ws" && n > 1:
		return overTexts(at, "$concat_ws", args...)
	case name == "substring" && n == 3 && logical.IsPositive(args[1]) && logical.IsPositive(args[2]) && logical.IsText(args[0].Type):
		return call(at, "$positive_substring", args...)
	case name == "typeof" && n == 1:
		return textLiteral(sqlTypeName(cmp.Or(args[0].CastTo, declaredType(args[0]))), at)
	}
	return nil
}

// overTexts calls a function with the texts of any values.
func overTexts(at offset, name string, values ...*logical.Expr) *logical.Expr {
	return callAs(at, name, types.Text, slicesx.Map(values, func(s *logical.Expr) *logical.Expr { return cast(at, s, types.Text) })...)
}

func rounding(at offset, name string, args []*logical.Expr) *logical.Expr {
	if name != "round" && name != "trunc" || len(args) != 2 || !logical.OrInt(args[0].Type).IsNumber() {
		return nil
	}
	if args[1].Function() == "$retype" { // It may be a literal with a cast.
		return rounding(at, name, []*logical.Expr{args[0], args[1].Args[0]})
	}
	if args[1].Op != logical.OpNumber {
		return nil
	}
	x := args[0]
	if x.Type == types.Null {
		x = callAs(at, "$decimal", types.Decimal(plan.MaxDigits, 0), x, logical.IntLiteral(0, at))
	} else if s := toPlaces(at, name, x, args[1].Literal); s != nil {
		return s
	}
	if places, err := strconv.Atoi(args[1].Literal); err == nil && name == "round" && x.Type.Kind == types.DecimalKind && types.IsDecimal(types.MaxDigits, places) {
		return callAs(at, "$round", types.Decimal(max(int(x.Type.Digits), places), places), x, args[1])
	}
	return nil
}

// logarithm binds log(base, x), unless the base is known to be valid.
func logarithm(at offset, name string, args []*logical.Expr) *logical.Expr {
	if name != "log" || len(args) != 2 || logical.IsPositive(args[0]) && args[0].Literal != "1" {
		return nil
	}
	unchecked := call(at, name, args...)
	base, x := unchecked.Args[0], unchecked.Args[1]
	divisor := callAs(at, "$check_divisor", types.Float64, call(at, name, nullWith(base, x)))
	return call(at, "/", call(at, name, nullWith(x, base)), divisor)
}

// nestedFunction binds the functions that are other spellings of SQL's syntax for nested values.
func nestedFunction(at offset, name string, args []*logical.Expr) *logical.Expr {
	switch n := len(args); {
	case name == "list_value":
		return makeList(at, args, types.Null)
	case name == "to_json" && n == 1:
		return jsonOf(at, args[0])
	case name == "json_array_length" && n == 2:
		return call(at, name, jsonExtract(at, args[0], args[1]))
	case (name == "list_extract" || name == "struct_extract") && n == 2:
		return subscript(at, args[0], args[1])
	}
	return nil
}

// toPlaces rounds or truncates a number to some decimal places. It returns nil where the engine's round does the same.
func toPlaces(at offset, name string, x *logical.Expr, digits string) *logical.Expr {
	places, err := strconv.Atoi(digits)
	switch isFloat := x.Type.Kind == types.FloatKind; {
	case err == nil && !isFloat && places >= int(x.Type.Scale):
		return x
	case err != nil || max(places, -places) > plan.MaxDigits || name == "round" && (isFloat || places >= 0):
		return nil
	}
	power := func(n int) *logical.Expr { return numberLiteral(strconv.FormatFloat(math.Pow10(n), 'f', -1, 64), at) }
	whole := call(at, name, arithmetic(at, "*", x, power(places)))
	switch expr.KindFor(x.Type) {
	case expr.Float:
		return arithmetic(at, "/", whole, power(places))
	case expr.Int:
		whole = cast(at, whole, types.Int64)
	default:
	}
	return arithmetic(at, "*", whole, power(-places))
}

func scalarFunctions() []string {
	return slices.Concat(registry.Names(), specialFunctions, derivedFunctions, slices.Sorted(maps.Keys(regexpParams)), slices.Sorted(maps.Keys(pathOperators)))
}

// FunctionNames returns the sorted names of the scalar, aggregate and window functions, for completion.
func FunctionNames() []string {
	all := slices.Concat(scalarFunctions(), slices.Collect(maps.Keys(synonyms)), slices.Collect(maps.Keys(aggregateFunctions)), compositeAggregates, regressions, windowFunctions)
	slices.Sort(all)
	return slices.Compact(all)
}
