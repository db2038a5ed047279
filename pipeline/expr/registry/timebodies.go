package registry

import "github.com/runink/runink/internal/types"

// dateParts holds the whole numbers that describe a date or a timestamp.
var dateParts = map[string]Body{
	"millennium":         "div(year({0}) + 999, 1000)",
	"century":            "div(year({0}) + 99, 100)",
	"$signed_millennium": "div(year({0}) + (year({0}) > 0 ? 999 : -1000), 1000)",
	"$signed_century":    "div(year({0}) + (year({0}) > 0 ? 99 : -100), 100)",
	"decade":             "div(year({0}), 10)",
	"year":               "year({0})",
	"quarter":            "div(month({0}) + 2, 3)",
	"month":              "month({0})",
	"week":               "week({0})",
	"isoyear":            "weekYear({0})",
	"yearweek":           "(100 * weekYear({0}) + (weekYear({0}) > 0 ? week({0}) : 0 - week({0})))",
	"day":                "day({0})",
	"dayofweek":          "(weekday({0}) % 7)",
	"isodow":             "weekday({0})",
	"dayofyear":          `(daysBetween(truncate({0}, "year"), {0}) + 1)`,
	"hour":               "hour({0})",
	"minute":             "minute({0})",
	"second":             "second({0})",
	"millisecond":        "(1000 * second({0}) + div(sql_nanosecond({0}), 1000000))",
	"microsecond":        "(1000000 * second({0}) + div(sql_nanosecond({0}), 1000))",
	"epoch_ms":           "div(sql_periods({0}, 1), 1000)",
	"epoch_us":           "sql_periods({0}, 1)",
}

func addTimeBodies(t table) {
	text, integer, duration := types.Text, types.Int64, types.Duration
	ofTime := takes(anyTime).infallible()
	for name, body := range dateParts {
		t.add(name, ofTime.inlines(integer, body))
	}
	t.add("epoch", ofTime.inlines(types.Float64, "(sql_periods({0}, 1) / 1000000)"))
	t.add("dayname", ofTime.inlines(text, `sql_strftime({0}, "%A")`))
	t.add("monthname", ofTime.inlines(text, `sql_strftime({0}, "%B")`))
	t.add("last_day", ofTime.inlines(types.Date, `date(addMonths(truncate({0}, "month"), 1) - duration("24h"))`))
	t.add("date", ofTime.inlines(types.Date, "date({0})"))

	t.add("epoch_ms", takes(integer).inlines(types.Timestamp, "sql_from_epoch({0}, 1000)"))
	t.add("make_date", takes(integer, integer, integer).inlines(types.Date, "date(sql_make_timestamp({0}, {1}, {2}, 0, 0, 0))"))
	t.addDirect("make_timestamp", types.Timestamp, integer, integer, integer, integer, integer, types.Float64)
	t.add("make_timestamptz", takes(integer, integer, integer, integer, integer, types.Float64).inlines(types.TimestampTZ, direct("make_timestamp")))
	t.add("make_timestamptz", takes(integer, integer, integer, integer, integer, types.Float64, text).
		inlines(types.TimestampTZ, "sql_utc(sql_make_timestamp({0}, {1}, {2}, {3}, {4}, {5}), {6})"))
	t.add("make_timestamp", takes(integer).inlines(types.Timestamp, "sql_from_epoch({0}, 1000000)"))
	t.add("to_timestamp", takes(integer).inlines(types.TimestampTZ, "fromUnix({0})"), takes(types.Float64).inlines(types.TimestampTZ, "fromUnix(float({0}))"))

	t.addDirect("to_timestamp", types.TimestampTZ, text, text)
	t.addDirect("strptime", types.Timestamp, text, text)
	t.addDirect("strftime to_char", text, anyTime, text)
	t.add("strftime", takes(text, anyTime).inlines(text, "sql_strftime({1}, {0})"))
	t.add("to_date", takes(text, text).inlines(types.Date, "date(sql_to_timestamp({0}, {1}))"))
	// The binder calls these in place of to_timestamp and to_date with a format, which keep the meaning that stored plans need.
	t.add("$parse_timestamp", takes(text, text).inlines(types.TimestampTZ, direct("parse_time")))
	t.add("$parse_date", takes(text, text).inlines(types.Date, "date(sql_parse_time({0}, {1}))"))
	t.add("try_strptime", takes(text, text).inlines(types.Timestamp, "(len({0}) >= 0 ? sql_try(sql_strptime({0}, {1})) : nil)"))

	t.add("time_bucket date_bin", takes(duration, anyTime, anyTime).inlines(anyTime, direct("date_bin")))
	t.add("time_bucket",
		takes(duration, anyTime).inlines(anyTime, `sql_date_bin({0}, {1}, time("2000-01-03"))`),
		takes(duration, anyTime, duration).inlines(anyTime, `sql_date_bin({0}, {1}, time("2000-01-03") + {2})`))
	t.add("$month_bin", takes(integer, anyTime).inlines(anyTime, direct("month_bin")))
	t.add("$truncate", takes(anyTime, text).infallible().inlines(anyTime, "truncate({0}, {1})"))
	t.add("$local", takes(text, anyTime).inlines(types.Timestamp, "sql_local({1}, {0})"))
	t.add("$utc", takes(text, anyTime).inlines(types.TimestampTZ, "sql_utc({1}, {0})"))

	between := takes(anyTime, anyTime, integer).infallible()
	t.add("$whole_days_between", between.inlines(integer, "div(daysBetween({0}, {1}), {2})"))
	t.add("$months_between", between.inlines(integer, "(div(12 * year({1}) + month({1}) - 1, {2}) - div(12 * year({0}) + month({0}) - 1, {2}))"))
	t.add("$micros_between", between.inlines(integer, "(sql_periods({1}, {2}) - sql_periods({0}, {2}))"))
	addDurationBodies(t)
}

// AddMonths names the function that shifts a timestamp by a number of months.
const AddMonths = "$add_months"

const (
	addDays       = "date(sql_add_days({0}, {1}))"
	subtractDays  = "date(sql_add_days({0}, 0 - {1}))"
	localTimeJSON = "sql_json_of_text(sql_iso_text({0}))"
)

func addDurationBodies(t table) {
	integer, duration := types.Int64, types.Duration
	for _, name := range []string{"+", "-"} {
		body := Body("({0} " + name + " {1})")
		t.add(name,
			takes(duration, duration).strict().inlines(duration, body),
			takes(anyTime, duration).strict().inlines(anyTime, body))
	}
	t.add("+", takes(types.Date, integer).inlines(types.Date, addDays))
	t.add("-", takes(types.Date, integer).inlines(types.Date, subtractDays))
	t.add("+", takes(duration, anyTime).strict().inlines(anyTime, "({0} + {1})"))
	t.add("-",
		takes(duration).inlines(duration, `(duration("0s") - {0})`),
		takes(anyTime, anyTime).strict().inlines(duration, "({0} - {1})"),
		takes(types.Time, types.Time).strict().inlines(duration, "({0} - {1})"),
		takes(types.Date, types.Date).inlines(integer, "daysBetween({1}, {0})"))
	t.add("*", takes(duration, integer).inlines(duration, direct("multiply")), takes(duration, types.Float64).inlines(duration, direct("scale")))
	t.add("/", takes(duration, types.Float64).inlines(duration, "sql_scale({0}, 1 / {1})"))
	t.add(AddMonths, takes(anyTime, integer).strict().inlines(anyTime, "addMonths({0}, {1})"))

	t.add("day", takes(duration).inlines(integer, "div(sql_nanoseconds({0}), 86400000000000)"))
	t.add("hour", takes(duration).inlines(integer, "(div(sql_nanoseconds({0}), 3600000000000) % 24)"))
	t.add("minute", takes(duration).inlines(integer, "(div(sql_nanoseconds({0}), 60000000000) % 60)"))
	t.add("second", takes(duration).inlines(integer, "(div(sql_nanoseconds({0}), 1000000000) % 60)"))
	t.add("epoch", takes(duration).inlines(types.Float64, "seconds({0})"))
}
