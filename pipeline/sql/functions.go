package sql

import (
	"maps"
	"regexp"
	"slices"
	"strings"

	pg "github.com/sqlc-dev/oliphant"

	"github.com/runink/runink/pipeline/expr"
)

// overload is one form of a scalar function.
type overload struct {
	// params has one letter for each parameter: text, integer, number (of any kind), decimal, or when (a date or a
	// timestamp).
	params   string
	template string
}

const (
	positiveFloat = `({0} > 0 or fail("the argument must be above 0"))`
	lengthCheck   = `({2} >= 0 or fail("the length must not be negative"))`
)

// functions holds the scalar functions that are just templates. Null arguments make the result null.
var functions = map[string][]overload{
	"length":       {{"t", "len({0})"}},
	"lower":        {{"t", "lower({0})"}},
	"upper":        {{"t", "upper({0})"}},
	"trim":         {{"t", `replacePattern({0}, "^ +| +\u0024", "")`}},
	"ltrim":        {{"t", `replacePattern({0}, "^ +", "")`}},
	"rtrim":        {{"t", `replacePattern({0}, " +\u0024", "")`}},
	"starts_with":  {{"tt", "({0} startsWith {1})"}},
	"ends_with":    {{"tt", "({0} endsWith {1})"}},
	"contains":     {{"tt", "({0} contains {1})"}},
	"strpos":       {{"tt", "(indexOf({0}, {1}) + 1)"}},
	"replace":      {{"ttt", `(len({1}) + 0 * len({2}) == 0 ? {0} : replace({0}, {1}, {2}))`}},
	"left":         {{"ti", "substring({0}, 0, {1} >= 0 ? {1} : max(len({0}) + {1}, 0))"}},
	"right":        {{"ti", "substring({0}, {1} >= 0 ? max(len({0}) - {1}, 0) : -{1})"}},
	"substring":    {{"ti", "substring({0}, max({1} - 1, 0))"}, {"tii", "substring({0}, max({1} - 1, 0), " + lengthCheck + " ? max({2} + min({1} - 1, 0), 0) : {2})"}},
	"abs":          {{"n", "abs({0})"}},
	"sign":         {{"n", "sign({0})"}},
	"floor":        {{"i", "({0} + 0)"}, {"d", "(round({0}) > {0} ? round({0}) - 1 : round({0}))"}, {"n", "floor({0})"}},
	"ceil":         {{"i", "({0} + 0)"}, {"d", "(round({0}) < {0} ? round({0}) + 1 : round({0}))"}, {"n", "ceil({0})"}},
	"trunc":        {{"i", "({0} + 0)"}, {"d", "(abs(round({0})) > abs({0}) ? round({0}) - sign({0}) : round({0}))"}, {"n", "({0} < 0 ? ceil({0}) : floor({0}))"}},
	"round":        {{"i", "({0} + 0)"}, {"n", "round({0})"}, {"ii", "round(decimal({0}, 0), {1})"}, {"ni", "round({0}, {1})"}},
	"sqrt":         {{"n", `sqrt(({0} >= 0 or fail("the argument must not be negative")) ? {0} : nil)`}},
	"exp":          {{"n", "exp({0})"}},
	"ln":           {{"n", "log(" + positiveFloat + " ? {0} : nil)"}},
	"log10":        {{"n", "log10(" + positiveFloat + " ? {0} : nil)"}},
	"power":        {{"nn", "({0} ** {1})"}},
	"mod":          {{"ii", "({0} % {1})"}},
	"div":          {{"ii", "div({0}, {1})"}},
	"year":         {{"w", "year({0})"}},
	"quarter":      {{"w", "div(month({0}) + 2, 3)"}},
	"month":        {{"w", "month({0})"}},
	"week":         {{"w", "week({0})"}},
	"isoyear":      {{"w", "weekYear({0})"}},
	"day":          {{"w", "day({0})"}},
	"dayofweek":    {{"w", "(weekday({0}) % 7)"}},
	"isodow":       {{"w", "weekday({0})"}},
	"dayofyear":    {{"w", `(daysBetween(truncate({0}, "year"), {0}) + 1)`}},
	"hour":         {{"w", "hour({0})"}},
	"minute":       {{"w", "minute({0})"}},
	"second":       {{"w", "second({0})"}},
	"epoch":        {{"w", `(toUnix({0}) + seconds({0} - truncate({0}, "second")))`}},
	"to_timestamp": {{"i", "fromUnix({0})"}, {"n", "fromUnix(float({0}))"}},
	"date_trunc":   {{"tw", "truncate({1}, {0})"}},
}

var synonyms = map[string]string{
	"char_length": "length", "character_length": "length", "btrim": "trim", "position": "strpos", "instr": "strpos", "substr": "substring", "ceiling": "ceil",
	"log": "log10", "pow": "power", "dow": "dayofweek", "doy": "dayofyear", "date_part": "extract", "ifnull": "coalesce", "mean": "avg", "stddev": "stddev_samp",
	"every": "bool_and",
}

var dateParts = []string{"year", "quarter", "month", "week", "isoyear", "day", "dayofweek", "isodow", "dayofyear", "hour", "minute", "second", "epoch"}

func canonical(name string) string {
	if other := synonyms[name]; other != "" {
		return other
	}
	return name
}

func (e *exprBinder) function(f *pg.FuncCall) *scalar {
	at, name := f.Location, canonical(builtinName(f.Funcname))
	if len(f.AggOrder) > 0 && f.Over == nil && aggregateFunctions[name] == "" || f.FuncVariadic {
		refuse(at, seeManual, "ORDER BY, WITHIN GROUP or VARIADIC in a call")
	}
	switch _, isAggregate := aggregateFunctions[name]; {
	case f.Over != nil:
		return e.windowCall(f, name)
	case isAggregate:
		return e.aggregateCall(f, name)
	case slices.Contains(windowFunctions, name):
		fail(at, "add OVER (…)", "%s is a window function", name)
	case f.AggStar || f.AggDistinct || f.AggFilter != nil:
		fail(at, "remove *, DISTINCT or FILTER", "%s is not an aggregate function", name)
	}
	args := e.bindAll(f.Args)
	switch {
	case name == "coalesce" && len(args) == 2:
		return coalesce(at, args...)
	case name == "concat" && len(args) > 0:
		text := textLiteral("", at)
		for _, a := range args {
			text = call(at, name, "({0} + {1})", text, coalesce(at, cast(at, a, textType), textLiteral("", at)))
		}
		return text
	case name == "extract" && len(args) == 2 && args[0].op == opText:
		if name, args = canonical(strings.ToLower(args[0].literal)), args[1:]; !slices.Contains(dateParts, name) {
			refuse(at, "the parts are "+strings.Join(dateParts, ", "), "the date part %s", name)
		}
	case name == "regexp_matches" && len(args) == 2 && args[1].op == opText:
		if _, err := regexp.Compile(args[1].literal); err != nil {
			fail(args[1].at, "the syntax is that of RE2", "%v", err)
		}
		return call(at, name, "({0} matches {1})", adapt(args[0], args[1]), args[1])
	case name == "substring" && len(args) == 3 && isPositive(args[1]) && isPositive(args[2]) && args[0].typ.kind() == expr.String:
		s := call(at, name, "substring({0}, {1} - 1, {2})", args...)
		s.canFail = args[0].canFail
		return s
	case name == "date_trunc" && len(args) == 2 && args[0].op == opText:
		args[0] = textLiteral(strings.ToLower(args[0].literal), args[0].at)
	}
	return overloaded(at, name, args)
}

func isPositive(s *scalar) bool {
	return s.op == opNumber && s.typ.kind() == expr.Int && s.literal != "0" && s.literal[0] != '-'
}

func overloaded(at offset, name string, args []*scalar) *scalar {
	if functions[name] == nil {
		known := slices.Concat(slices.Sorted(maps.Keys(functions)), slices.Sorted(maps.Keys(aggregateFunctions)), windowFunctions)
		hint := suggest(name, "functions", known)
		if !strings.HasPrefix(hint, "did you mean") {
			hint = seeManual
		}
		refuse(at, hint, "function %s with %d arguments", name, len(args))
	}
	for _, o := range functions[name] {
		if converted := o.accept(args); converted != nil {
			return call(at, "function "+name, o.template, converted...)
		}
	}
	if len(args) == 0 {
		fail(at, seeManual, "function %s needs arguments", name)
	}
	mismatch(at, "function "+name, args...)
	return nil
}

// accept returns the arguments for the overload, or nil if they do not fit.
func (o overload) accept(args []*scalar) []*scalar {
	if len(args) != len(o.params) {
		return nil
	}
	args = slices.Clone(args)
	for i, a := range args {
		want := map[byte]valueType{'t': textType, 'i': intType, 'n': floatType, 'd': {name: "decimal(0)"}, 'w': timeType}[o.params[i]]
		switch {
		case a.typ.name == "":
			args[i] = null(want, a.at)
		case a.typ.kind() != want.kind() && (o.params[i] != 'n' || !a.typ.isNumber()):
			return nil
		}
	}
	return args
}
