package registry

import "cmp"

// timeCorrections holds better forms of the frozen bodies that fail for infinite times, or differ from DuckDB for early ones.
var timeCorrections = map[Body]Body{
	addDays:               "date(sql_add_days({0}, {1}))",
	subtractDays:          "date(sql_add_days({0}, 0 - {1}))",
	dateText:              "sql_time_text({0}, 0)",
	timestampText:         "sql_time_text({0}, 1)",
	zonedText:             "sql_time_text({0}, 2)",
	dateParts["epoch_ms"]: "div(sql_periods({0}, 1), 1000)",
	dateParts["yearweek"]: "(100 * weekYear({0}) + (weekYear({0}) > 0 ? week({0}) : 0 - week({0})))",
	localTimeJSON:         `sql_json_of_text(sql_iso_text({0}))`,
}

// CurrentBody returns the body that computes a call in a plan of version 5.
func (c *Call) CurrentBody() Body { return cmp.Or(timeCorrections[c.Body], c.Body) }
