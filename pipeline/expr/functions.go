package expr

import (
	"cmp"
	"math"
	"math/big"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/types"
	"github.com/runink/runink/pipeline/expr/ops"
	"github.com/runink/runink/sdk"
)

// Function describes a built-in function. The functions table is the only place where a function is registered. The
// type checker, the engine and docs/pipelines/expressions.md all derive from it.
type Function struct {
	Group    string
	Usage    string // the name, followed by the parameters in parentheses
	Doc      string
	Examples []Example
	Forms    []Form // overloads; the first match is used; nil if the type checker has special rules for the function
}

// Example is an expression and its value as JSON.
type Example struct{ Expr, Value string }

// Form is one overload of a function, implemented by a Go function. The Go parameter and result types determine the
// kinds that the overload accepts and returns. A leading *error parameter means that the function can reject the
// row. A second result of type bool means that the function can return null, which it signals with false.
type Form struct {
	Call any
	// Wide is the implementation for integers and decimals wider than 64 bits. If it is nil, rows with wider values
	// are rejected.
	Wide any
	// AcceptsInfinity is false if the engine must keep infinite times from Call.
	AcceptsInfinity bool
	// ByDay is true if Call maps a time to an integer that depends only on its day in UTC.
	ByDay bool
	// FailsOnlyAtLimit is true if the only error of Call is ops.ErrTooLarge. The optimizer may then move or omit the call.
	FailsOnlyAtLimit bool
}

// Name returns the function's name.
func (f *Function) Name() string {
	name, _, _ := strings.Cut(f.Usage, "(")
	return name
}

// Role is the meaning of an argument that must be a literal, so that it can be validated before a run.
type Role string

// The roles.
const (
	Pattern  Role = "pattern literal"
	Template Role = "replacement literal"
	Group    Role = "group number"
	Layout   Role = "layout literal"
	Unit     Role = "unit literal"
	Zone     Role = "zone literal"
)

// Parameter describes an argument of a form.
type Parameter struct {
	Kind types.Kind
	Role Role // "" if the argument may be computed
}

// String returns the parameter's name in messages.
func (p Parameter) String() string { return cmp.Or(string(p.Role), KindName(p.Kind)) }

// Signature describes the arguments and the result of a form.
type Signature struct {
	Args     []Parameter
	Result   types.Kind
	CanFail  bool
	Nullable bool
}

var parameterOfType = sync.OnceValue(func() map[reflect.Type]Parameter {
	return map[reflect.Type]Parameter{
		reflect.TypeFor[bool](): {Kind: Bool}, reflect.TypeFor[int64](): {Kind: Int}, reflect.TypeFor[*big.Int](): {Kind: Int}, reflect.TypeFor[float64](): {Kind: Float},
		reflect.TypeFor[string](): {Kind: String}, reflect.TypeFor[time.Time](): {Kind: Time}, reflect.TypeFor[time.Duration](): {Kind: Duration},
		reflect.TypeFor[sdk.JSON](): {Kind: JSON}, reflect.TypeFor[*ops.Finder](): {String, Pattern}, reflect.TypeFor[ops.Template](): {String, Template}, reflect.TypeFor[ops.Group](): {Int, Group},
		reflect.TypeFor[ops.Layout](): {String, Layout}, reflect.TypeFor[ops.Unit](): {String, Unit}, reflect.TypeFor[*time.Location](): {String, Zone},
	}
})

// Signature derives the form's signature from the type of its Go function.
func (f *Form) Signature() Signature {
	t, parameters := reflect.TypeOf(f.Call), parameterOfType()
	s := Signature{Result: parameters[t.Out(0)].Kind, Nullable: t.NumOut() == 2}
	for i := range t.NumIn() {
		if in := t.In(i); in == reflect.TypeFor[*error]() {
			s.CanFail = !f.FailsOnlyAtLimit
		} else {
			s.Args = append(s.Args, parameters[in])
		}
	}
	return s
}

// Function groups, in the order in which the documentation lists them.
const (
	groupText    = "Text"
	groupNumber  = "Numbers"
	groupTime    = "Times and durations"
	groupJSON    = "Lists and JSON"
	groupConvert = "Conversions"
	groupNull    = "Missing values"
)

// Functions returns all built-in functions.
func Functions() []Function { return functions }

var functions = []Function{
	{groupText, "len(text)", "number of characters", []Example{{`len("größe")`, `5`}}, []Form{{Call: ops.Len}}},
	{groupText, "lower(text)", "the text in lower case", []Example{{`lower("Oslo")`, `"oslo"`}}, []Form{{Call: strings.ToLower}}},
	{groupText, "upper(text)", "the text in upper case", []Example{{`upper("Oslo")`, `"OSLO"`}}, []Form{{Call: strings.ToUpper}}},
	{groupText, "trim(text)", "the text without leading and trailing whitespace", []Example{{`trim("  a b ")`, `"a b"`}}, []Form{{Call: strings.TrimSpace}}},
	{groupText, "trimPrefix(text, prefix)", "the text with the prefix removed, if it is present", []Example{{`trimPrefix("nr-17", "nr-")`, `"17"`}}, []Form{{Call: strings.TrimPrefix}}},
	{groupText, "trimSuffix(text, suffix)", "the text with the suffix removed, if it is present", []Example{{`trimSuffix("12 km", " km")`, `"12"`}}, []Form{{Call: strings.TrimSuffix}}},
	{groupText, "hasPrefix(text, prefix)", "the same as `text startsWith prefix`", []Example{{`hasPrefix("nr-17", "nr-")`, `true`}}, []Form{{Call: strings.HasPrefix}}},
	{groupText, "hasSuffix(text, suffix)", "the same as `text endsWith suffix`", []Example{{`hasSuffix("nr-17", "nr-")`, `false`}}, []Form{{Call: strings.HasSuffix}}},
	{groupText, "indexOf(text, substring)", "position of the first occurrence of the substring, or -1 if it does not occur", []Example{{`indexOf("größe", "e")`, `4`}, {`indexOf("a", "b")`, `-1`}}, []Form{{Call: ops.IndexOf}}},
	{
		groupText, "substring(text, start, length)", "`length` characters from position `start`, or the rest of the text if `length` is omitted. A negative `start` counts from the end",
		[]Example{{`substring("2024-05", 0, 4)`, `"2024"`}, {`substring("2024-05", -2)`, `"05"`}},
		[]Form{{Call: ops.Substring}, {Call: ops.From}},
	},
	{
		groupText, "splitPart(text, separator, n)", "part `n` of the text after splitting it at each separator, or the empty string if there are fewer parts. A negative `n` counts from the end",
		[]Example{{`splitPart("a/b/c", "/", 0)`, `"a"`}, {`splitPart("a/b/c", "/", -1)`, `"c"`}},
		[]Form{{Call: ops.SplitPart}},
	},
	{groupText, "replace(text, old, new)", "the text with every occurrence of `old` replaced by `new`", []Example{{`replace("1 234 567", " ", "")`, `"1234567"`}}, []Form{{Call: ops.Replace, FailsOnlyAtLimit: true}}},
	{groupText, "padLeft(text, width, fill)", "the text padded on the left with `fill` to `width` characters, at most 10,000", []Example{{`padLeft("42", 5, "0")`, `"00042"`}}, []Form{{Call: ops.PadLeft}}},
	{groupText, "padRight(text, width, fill)", "like `padLeft`, but padded on the right", []Example{{`padRight("42", 5, ".")`, `"42..."`}}, []Form{{Call: ops.PadRight}}},
	{
		groupText, "extract(text, pattern, group)", "a capture group of the pattern's first match, or null if there is none. If `group` is omitted, the first group, or the whole match if the pattern has no groups",
		[]Example{{`extract("order 17 of 20", "[0-9]+")`, `"17"`}, {`extract("order 17 of 20", "([0-9]+) of ([0-9]+)", 2)`, `"20"`}, {`extract("none", "[0-9]+")`, `null`}},
		[]Form{{Call: ops.Extract}, {Call: ops.ExtractGroup}},
	},
	{
		groupText, "replacePattern(text, pattern, new)", "the text with every match of the pattern replaced. In `new`, `$1` is the first capture group and `$0` is the whole match",
		[]Example{{`replacePattern("31.12.2024", "([0-9]+)[.]([0-9]+)[.]([0-9]+)", "$3-$2-$1")`, `"2024-12-31"`}, {`replacePattern("a1b22", "[0-9]+", "$0x")`, `"a1xb22x"`}},
		[]Form{{Call: ops.ReplacePattern, FailsOnlyAtLimit: true}},
	},

	{groupNumber, "abs(x)", "absolute value", []Example{{`abs(-3)`, `3`}, {`abs(-1.5)`, `1.5`}}, []Form{{Call: ops.AbsInt, Wide: ops.AbsWide}, {Call: math.Abs}}},
	{groupNumber, "div(a, b)", "the quotient of two integers, rounded towards zero. The row is rejected if `b` is 0", []Example{{`div(7, 2)`, `3`}, {`div(-7, 2)`, `-3`}}, []Form{{Call: ops.DivInt}}},
	{groupNumber, "sign(x)", "-1, 0 or 1", []Example{{`sign(-12)`, `-1`}, {`sign(0.5)`, `1`}}, []Form{{Call: ops.Sign[int64], Wide: ops.SignWide}, {Call: ops.Sign[float64]}}},
	{groupNumber, "min(a, b)", "the smaller value", []Example{{`min(2, 3)`, `2`}, {`min(2, 1.5)`, `1.5`}}, []Form{{Call: ops.Min[int64], Wide: ops.MinWide}, {Call: ops.Min[float64]}}},
	{groupNumber, "max(a, b)", "the larger value", []Example{{`max(2, 3)`, `3`}, {`max(2, 2.5)`, `2.5`}}, []Form{{Call: ops.Max[int64], Wide: ops.MaxWide}, {Call: ops.Max[float64]}}},
	{groupNumber, "floor(x)", "`x` rounded down to a whole number", []Example{{`floor(-1.5)`, `-2`}}, []Form{{Call: math.Floor}}},
	{groupNumber, "ceil(x)", "`x` rounded up to a whole number", []Example{{`ceil(1.2)`, `2`}}, []Form{{Call: math.Ceil}}},
	{
		groupNumber, "round(x, digits)", "`x` rounded to `digits` decimal places, or to a whole number if `digits` is omitted. Halves round away from zero. Negative `digits` round to tens, hundreds and so on",
		[]Example{{`round(2.5)`, `3`}, {`round(3.14159, 2)`, `3.14`}, {`round(1250, -2)`, `1300`}},
		[]Form{{Call: math.Round}, {Call: ops.RoundTo}},
	},
	{groupNumber, "sqrt(x)", "square root", []Example{{`sqrt(9)`, `3`}}, []Form{{Call: math.Sqrt}}},
	{groupNumber, "exp(x)", "e to the power of x", []Example{{`exp(0)`, `1`}}, []Form{{Call: ops.Exp}}},
	{groupNumber, "log(x)", "natural logarithm", []Example{{`log(exp(2))`, `2`}}, []Form{{Call: ops.Log}}},
	{groupNumber, "log10(x)", "base-10 logarithm", []Example{{`log10(1000)`, `3`}}, []Form{{Call: ops.Log10}}},

	{groupTime, "year(time)", "year", []Example{{`year(date("2024-02-29"))`, `2024`}}, []Form{{Call: ops.Year, ByDay: true}}},
	{groupTime, "month(time)", "month, 1 to 12", []Example{{`month(date("2024-02-29"))`, `2`}}, []Form{{Call: ops.Month, ByDay: true}}},
	{groupTime, "day(time)", "day of the month", []Example{{`day(date("2024-02-29"))`, `29`}}, []Form{{Call: ops.Day, ByDay: true}}},
	{groupTime, "weekday(time)", "day of the week: Monday is 1, Sunday is 7", []Example{{`weekday(date("2024-02-29"))`, `4`}}, []Form{{Call: ops.Weekday, ByDay: true}}},
	{groupTime, "week(time)", "ISO 8601 week number, 1 to 53", []Example{{`week(date("2024-02-29"))`, `9`}, {`week(date("2024-12-30"))`, `1`}}, []Form{{Call: ops.Week, ByDay: true}}},
	{groupTime, "weekYear(time)", "the year that the ISO 8601 week belongs to", []Example{{`weekYear(date("2024-12-30"))`, `2025`}}, []Form{{Call: ops.WeekYear, ByDay: true}}},
	{groupTime, "hour(time)", "hour, 0 to 23", []Example{{`hour(time("2024-02-29 18:05:30"))`, `18`}}, []Form{{Call: ops.Hour}}},
	{groupTime, "minute(time)", "minute, 0 to 59", []Example{{`minute(time("2024-02-29 18:05:30"))`, `5`}}, []Form{{Call: ops.Minute}}},
	{groupTime, "second(time)", "second, 0 to 59", []Example{{`second(time("2024-02-29 18:05:30"))`, `30`}}, []Form{{Call: ops.Second}}},
	{
		groupTime, "truncate(time, unit)", "start of the `microsecond`, `millisecond`, `second`, `minute`, `hour`, `day`, `week` (from Monday), `month`, `quarter` or `year` that contains the time",
		[]Example{{`truncate(time("2024-02-29 18:05:30"), "hour")`, `"2024-02-29T18:00:00Z"`}, {`truncate(date("2024-02-29"), "month")`, `"2024-02-01T00:00:00Z"`}},
		[]Form{{Call: ops.Truncate}},
	},
	{
		groupTime, "format(time, layout)", "the time formatted with a layout of Go's [time package](https://pkg.go.dev/time#pkg-constants): write the reference time 2006-01-02 15:04:05 in the format that you want",
		[]Example{{`format(date("2024-02-29"), "02.01.2006")`, `"29.02.2024"`}, {`format(date("2024-02-29"), "Jan 2")`, `"Feb 29"`}},
		[]Form{{Call: ops.Format}},
	},
	{
		groupTime, "local(time, zone)", "the wall-clock time in the zone, as a time without a zone. For example, `date(local(at, \"Europe/Berlin\"))` is the local date",
		[]Example{{`hour(local(time("2024-03-31 01:30"), "Europe/Berlin"))`, `3`}, {`date(local(time("2024-03-30 23:30"), "Europe/Berlin"))`, `"2024-03-31"`}},
		[]Form{{Call: types.ClockIn}},
	},
	{
		groupTime, "utc(time, zone)", "the UTC time for a wall-clock time in the zone. If a clock change repeats the time, the result is the later " +
			"occurrence. If a clock change skips the time, the offset from before the change applies",
		[]Example{{`utc(time("2024-07-01 12:00"), "America/New_York")`, `"2024-07-01T16:00:00Z"`}, {`utc(time("2024-11-03 01:30"), "America/New_York")`, `"2024-11-03T06:30:00Z"`}, {`utc(time("2024-03-31 02:30"), "Europe/Berlin")`, `"2024-03-31T01:30:00Z"`}},
		[]Form{{Call: types.InstantIn}},
	},
	{
		groupTime, "addMonths(time, n)", "the same day and time `n` months later, or the last day of that month if it is shorter",
		[]Example{{`addMonths(date("2024-01-31"), 1)`, `"2024-02-29T00:00:00Z"`}, {`addMonths(date("2024-02-29"), -12)`, `"2023-02-28T00:00:00Z"`}},
		[]Form{{Call: ops.AddMonths}},
	},
	{groupTime, "monthsBetween(from, to)", "number of month boundaries after `from`, up to and including `to`; negative if `to` is earlier", []Example{{`monthsBetween(date("2024-01-31"), date("2024-03-01"))`, `2`}}, []Form{{Call: ops.MonthsBetween}}},
	{groupTime, "daysBetween(from, to)", "like `monthsBetween`, but counts day boundaries", []Example{{`daysBetween(date("2024-03-01"), date("9999-12-31"))`, `2913113`}}, []Form{{Call: ops.DaysBetween}}},
	{
		groupTime, "fromUnix(seconds)", "the time for a Unix timestamp, in seconds since the start of 1970. For milliseconds, write `fromUnix(ms / 1000)`",
		[]Example{{`fromUnix(1709229930)`, `"2024-02-29T18:05:30Z"`}, {`fromUnix(1709229930250 / 1000)`, `"2024-02-29T18:05:30.25Z"`}},
		[]Form{{Call: ops.FromUnix}, {Call: ops.FromUnixFloat}},
	},
	{groupTime, "toUnix(time)", "Unix timestamp: whole seconds since the start of 1970", []Example{{`toUnix(time("2024-02-29 18:05:30"))`, `1709229930`}}, []Form{{Call: ops.Unix}}},
	{groupTime, "hours(duration)", "the duration in hours", []Example{{`hours(time("2024-03-01 12:00") - date("2024-02-29"))`, `36`}}, []Form{{Call: ops.Hours}}},
	{groupTime, "minutes(duration)", "the duration in minutes", []Example{{`minutes(duration("1h30m"))`, `90`}}, []Form{{Call: ops.Minutes}}},
	{groupTime, "seconds(duration)", "the duration in seconds", []Example{{`seconds(duration("1.5s"))`, `1.5`}}, []Form{{Call: ops.Seconds}}},

	{groupJSON, "split(text, separator)", "list of the parts between separators; the empty string gives an empty list", []Example{{`split("a;b", ";")`, `["a","b"]`}}, []Form{{Call: ops.Split}}},
	{groupJSON, "join(list, separator)", "the elements joined into one string with the separator between them", []Example{{`join(split("a;b", ";"), " and ")`, `"a and b"`}}, []Form{{Call: ops.JoinList}}},
	{groupJSON, "values(object)", "list of an object's values, which `explode` can turn into rows", []Example{{`values(json("{\"a\": 1, \"b\": 2}"))`, `[1,2]`}}, []Form{{Call: ops.Values}}},
	{groupJSON, "count(list)", "number of elements in a list or keys in an object; 1 for any other value", []Example{{`count(split("a;b", ";"))`, `2`}}, []Form{{Call: ops.Count}}},
	{
		groupJSON, "get(json, path)", "the text of the JSON member at `path`, or null if there is none. The path `\"\"` returns a JSON string " +
			"itself, without its quotes. For a column `order`, `order.items[0].name` is the same as `get(order, \"items.0.name\")`. " +
			"Paths do not support wildcards. Put a key with special characters in brackets: `attrs['http.status']`. See [members](#members)",
		[]Example{{`get(json("{\"user\": {\"name\": \"Ada\"}}"), "user.name")`, `"Ada"`}, {`get(split("a;b", ";"), "2")`, `null`}},
		[]Form{{Call: ops.Get}},
	},

	{
		groupConvert, "int(x)", "a number without its fraction, or a string parsed as an integer",
		[]Example{{`int(-1.7)`, `-1`}, {`int("42")`, `42`}, {`int(42)`, `42`}},
		[]Form{{Call: ops.Same[int64]}, {Call: ops.IntOf}, {Call: ops.IntOfString}},
	},
	{
		groupConvert, "float(x)", "an integer or a string converted to a float",
		[]Example{{`float("1.5")`, `1.5`}, {`float(2)`, `2`}},
		[]Form{{Call: ops.Same[float64]}, {Call: ops.FloatOfString}},
	},
	{
		groupConvert, "string(x)", "any value formatted as a string",
		[]Example{{`string(1.5)`, `"1.5"`}, {`string(17)`, `"17"`}, {`string(true)`, `"true"`}, {`string("a")`, `"a"`}, {`string(json("[1, 2]"))`, `"[1,2]"`}, {`string(date("2024-02-29"))`, `"2024-02-29T00:00:00Z"`}, {`string(duration("90m"))`, `"1h30m0s"`}},
		[]Form{{Call: ops.FormatInt, Wide: (*big.Int).String}, {Call: ops.FormatFloat}, {Call: ops.FormatBool}, {Call: ops.Same[string]}, {Call: ops.FormatTime, AcceptsInfinity: true}, {Call: ops.FormatDuration}, {Call: ops.FormatJSON}},
	},
	{
		groupConvert, "decimal(x, digits)", "a number or a string converted to a decimal with `digits` decimal places. A number is rounded, with " +
			"halves away from zero. The row is rejected if a string has more decimal places",
		[]Example{{`decimal("12.5", 2)`, `12.50`}, {`decimal(2.675, 2)`, `2.68`}, {`decimal(7, 2) * 1.19`, `8.3300`}},
		nil,
	},
	{groupConvert, "json(text)", "a string parsed as JSON", []Example{{`json("[1, 2]")`, `[1,2]`}}, []Form{{Call: ops.JSONOfString}}},
	{
		groupConvert, "time(text, layout)", "a string parsed as a time with the layout (see `format`), or as ISO 8601 if the layout is omitted. A time without a zone is in UTC",
		[]Example{{`time("2024-02-29 18:05")`, `"2024-02-29T18:05:00Z"`}, {`time("29/02/2024", "02/01/2006")`, `"2024-02-29T00:00:00Z"`}},
		[]Form{{Call: ops.TimeOf}, {Call: ops.TimeOfLayout}},
	},
	{
		groupConvert, "date(x)", "the date of a time or of an ISO 8601 string. A column that holds just this result is written without the time of day",
		[]Example{{`date("2024-02-29")`, `"2024-02-29"`}, {`date(time("2024-02-29 18:05"))`, `"2024-02-29"`}},
		[]Form{{Call: ops.DateOf}, {Call: ops.Date}},
	},
	{groupConvert, "duration(text)", "a string with the units `d h m s ms us ns` parsed as a duration. A day is 24 hours", []Example{{`duration("30d")`, `"720h0m0s"`}, {`duration("1h30m")`, `"1h30m0s"`}}, []Form{{Call: ops.DurationOf}}},
	{groupConvert, "tryInt(text)", "like `int`, but returns null instead of rejecting the row", []Example{{`tryInt("42")`, `42`}, {`tryInt("n/a")`, `null`}}, []Form{{Call: ops.TryInt}}},
	{groupConvert, "tryFloat(text)", "like `float`, but returns null instead of rejecting the row", []Example{{`tryFloat("1.5")`, `1.5`}, {`tryFloat("")`, `null`}}, []Form{{Call: ops.TryFloat}}},
	{groupConvert, "tryDecimal(text, digits)", "like `decimal`, but returns null instead of rejecting the row", []Example{{`tryDecimal("12.5", 2)`, `12.50`}, {`tryDecimal("n/a", 2)`, `null`}}, nil},
	{
		groupConvert, "tryTime(text, layout)", "like `time`, but returns null instead of rejecting the row",
		[]Example{{`tryTime("2024-02-30")`, `null`}, {`tryTime("29.2.24", "2.1.06")`, `"2024-02-29T00:00:00Z"`}},
		[]Form{{Call: ops.TryTime}, {Call: ops.TryTimeLayout}},
	},
	{groupConvert, "tryDuration(text)", "like `duration`, but returns null instead of rejecting the row", []Example{{`tryDuration("90s")`, `"1m30s"`}, {`tryDuration("soon")`, `null`}}, []Form{{Call: ops.TryDuration}}},

	{groupNull, "fail(message)", "rejects the row with the message. It is a condition, so that it can follow `or`", []Example{{`1 > 0 or fail("the amount must be positive")`, `true`}}, []Form{{Call: ops.Fail}}},
	{groupNull, "isNull(x)", "the same as `x == nil`", []Example{{`isNull(tryInt("n/a"))`, `true`}}, nil},
	{groupNull, "coalesce(a, b, …)", "the first value that is not null", []Example{{`coalesce(tryInt("n/a"), tryInt("7"), 0)`, `7`}, {`coalesce(tryInt("n/a"), tryInt(""))`, `null`}}, nil},
}

// textOperators lists the string operators that are implemented as function calls.
var textOperators = map[string]*Form{
	"contains":   {Call: strings.Contains},
	"startsWith": {Call: strings.HasPrefix},
	"endsWith":   {Call: strings.HasSuffix},
}
