package matrix

import "strings"

// isOracleFaultOnTimes holds the faults of the databases that concern dates and times.
func (f failure) isOracleFaultOnTimes() bool {
	has := func(text string) bool { return strings.Contains(f.query, text) }
	switch {
	case f.is("epoch_ns"): // DuckDB shows the number that stands for infinity.
		return has("infinity") && strings.Contains(f.meaning.String(), "9223372036854775807")
	case f.is("median|(quantile|percentile)_cont"): // It interpolates floats, also with that number.
		return f.failsWith("not defined for an infinite") || strings.Contains(f.got.String(), "infinity") && has("infinity") ||
			strings.HasPrefix(f.got.typ, "TIME") && f.differsByAtMost(1e-4)
	case f.is("age"): // With a zone, it computes with that number.
		return has("infinity") && has("WITH TIME ZONE") && f.got.isNull()
	case f.is("time_bucket") && f.got.typ == "DATE" && f.verdict == wrongValue: // It drops the minutes of an offset before it adds that to a date.
		return matches("minute|second", f.query)
	case f.is("time_bucket|date_bin"): // Both check the width and the origin only for a finite time.
		return has("infinity") && f.failsWith("must be above 0|not defined for an infinite")
	case has("infinity") && f.failsWith("unknown time zone"): // Both check the zone only for a finite time.
		return true
	case f.is("date_trunc") && f.meaning.status == refused: // Only PostgreSQL takes a zone, and its centuries and units are not those of the default dialect.
		return matches("century|millennium|isoyear", f.query)
	case f.is("timezone|at_time_zone"): // DuckDB gives Oslo the oldest offset of Berlin.
		return has("Europe/Oslo") && matches(`'(0001|1582)-\d\d-\d\d' AS DATE`, f.query) && f.verdict == wrongValue
	case f.is("strftime"): // It prints only the last four digits of an ISO year.
		return has("%G") && matches(`\d{5}-\d\d-\d"`, f.got.String()) && f.verdict == wrongValue
	case f.is("cast_time"): // Its TRY_CAST fails.
		return has("TRY_CAST") && f.got.isNull() && strings.Contains(f.meaning.message, "TIME of infinite")
	case f.roundsShareOfMonth(), f.misordersIntervals():
		return true
	case f.is("op_multiply"): // It refuses the factor, and PostgreSQL rounds it to a float.
		return has("'9007199254740993'") && f.got.typ == "INTERVAL" && f.meaning.status == rejected && f.verdict == wrongValue
	case f.is("date_?sub"): // With a zone, DuckDB counts milliseconds, and does not end a month on its last day.
		return (has(".999999") || has("'month'") && has("-31") && has("-02-29")) && has("WITH TIME ZONE") && f.differsByAtMost(1)
	}
	return false
}

// roundsShareOfMonth reports whether the databases have rounded the days in a fraction of a month to six places.
func (f failure) roundsShareOfMonth() bool {
	return f.is("op_multiply|op_divide") && f.got.typ == "INTERVAL" && f.differsByAtMost(0.05) && matches("month|year", f.query)
}

// misordersIntervals reports whether DuckDB may have ordered intervals by their fields, in a call that PostgreSQL cannot check.
// DuckDB then contradicts its own <, and sorts 1 month -11 days after 20 days. Within a nested value, it also sorts 48 hours
// before 1 day.
func (f failure) misordersIntervals() bool {
	if f.verdict != wrongValue || f.other.status == answered {
		return false
	}
	hasMixedSigns := matches(`months? -\d+ day`, f.query)
	if strings.Contains(f.query, "ORDER BY") && hasMixedSigns && sortTokens(f.got.String()) == sortTokens(f.want().String()) {
		return true
	}
	isNested := matches(`INTERVAL[^)]*\[\]|(STRUCT|MAP)\(.*INTERVAL`, f.got.typ)
	return f.is("arg_?(min|max).*|(min|max)_by") && hasMixedSigns ||
		f.is("min|max|least|greatest") && isNested && (hasMixedSigns || matches(`(36|48)( hours|:00:00)`, f.query))
}
