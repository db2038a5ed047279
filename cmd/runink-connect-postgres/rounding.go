package main

import (
	"fmt"
	"strings"
)

// PostgreSQL silently rounds a value to its column's precision. A copy would then differ from a source whose column
// is wider. Copied values are therefore staged with all their digits, and a constraint rejects those that would change.

// unroundedType is an SQL expression over the pg_attribute row a. It gives the type that holds the column's input
// without rounding, or "" if the column never rounds. It looks through domains and arrays.
const unroundedType = `coalesce((WITH RECURSIVE inner_type(id, modifier, suffix) AS (SELECT a.atttypid, a.atttypmod, ''::text
		UNION ALL SELECT CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END, greatest(modifier, typtypmod), CASE typtype WHEN 'd' THEN suffix ELSE '[]' END
		FROM inner_type JOIN pg_type ON pg_type.oid = id WHERE typtype = 'd' OR typcategory = 'A')
	SELECT CASE typname WHEN 'float4' THEN 'float8' WHEN 'date' THEN 'timestamp' ELSE typname::text END || suffix
	FROM inner_type JOIN pg_type ON pg_type.oid = id
	WHERE typname IN ('float4', 'date') OR modifier >= 0 AND typname IN ('numeric', 'timestamp', 'timestamptz', 'time', 'timetz', 'interval')), '')`

// roundingConstraint starts the name of such a constraint. The column's name follows.
const roundingConstraint = "no rounding of "

// roundingCheck returns the constraint that rejects a value if the type stored would round it. A real is not rounded
// if it has the same value or prints the same.
func roundingCheck(column, value, unrounded, stored string) string {
	wide := "(" + value + ")::" + unrounded
	narrow := wide + "::" + stored
	condition := fmt.Sprintf("%s = %s::%s", wide, narrow, unrounded)
	if strings.HasPrefix(unrounded, "float8") {
		condition += fmt.Sprintf(" OR %s = %s::text::%s", wide, narrow, unrounded)
	}
	return " CONSTRAINT " + quote(roundingConstraint+column) + " CHECK (" + condition + ")"
}

// arrayText returns an expression that turns a staged array of numbers or times into PostgreSQL's text format.
func arrayText(column string) string {
	return fmt.Sprintf(`coalesce(%s ->> %s, CASE json_typeof(%[1]s) WHEN 'array' THEN translate(%[1]s::text, '[]', '{}') ELSE %[1]s #>> '{}' END)`, quote(column), exactText)
}
