package postgres

import (
	"fmt"
	"slices"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// PostgreSQL silently rounds a value to its column's precision. A copy would then differ from a source whose column
// is wider. Copied values are therefore staged with all their digits, and a constraint rejects those that would change.

// innerTypes starts a query over the pg_attribute row a. It lists the column's type and, for domains and arrays, the
// types within it.
const innerTypes = `WITH RECURSIVE inner_type(id, modifier, suffix) AS (SELECT a.atttypid, a.atttypmod, ''::text
	UNION ALL SELECT CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END, greatest(modifier, typtypmod), CASE typtype WHEN 'd' THEN suffix ELSE '[]' END
	FROM inner_type JOIN pg_type ON pg_type.oid = id WHERE typtype = 'd' OR typcategory = 'A') `

// unroundedType is an SQL expression over the pg_attribute row a. It gives the type that holds the column's input
// without rounding, or "" if the column never rounds. It looks through domains and arrays.
const unroundedType = `coalesce((` + innerTypes + `
	SELECT CASE typname WHEN 'float4' THEN 'float8' WHEN 'date' THEN 'timestamp' ELSE typname::text END || suffix
	FROM inner_type JOIN pg_type ON pg_type.oid = id
	WHERE typname IN ('float4', 'date') OR modifier >= 0 AND typname IN ('numeric', 'timestamp', 'timestamptz', 'time', 'timetz', 'interval')), '')`

// limitRounding sets the constraint that limits the rounding of a column, or clears x.unrounded if there is no limit.
func (p *parsedEndpoint) limitRounding(x *sinkColumn) {
	if r := p.timeRange; r != nil && r.Column == x.name && x.unrounded != "" && x.typeName != "date" { // Rounding must not move a row to the next partition.
		x.checks = roundingCheck(x.name, fmt.Sprintf("%s::%s < %s", quote(x.name), x.typeName, timeLiteral(r.To)))
		return
	}
	isCopied := slices.ContainsFunc(p.copied, func(c connector.Column) bool { return c.Name == x.name })
	if x.unrounded == "" || x.interval || p.rounds || !isCopied {
		x.unrounded = ""
		return
	}
	value := quote(x.name)
	if x.array {
		value = arrayText(x.name)
	}
	x.checks = roundingCheck(x.name, fitsType(value, x.unrounded, x.typeName))
}

// roundingConstraint starts the name of a constraint that limits rounding. The column's name follows.
const roundingConstraint = "no rounding of "

func roundingCheck(column, condition string) string {
	return " CONSTRAINT " + quote(roundingConstraint+column) + " CHECK (" + condition + ")"
}

// fitsType returns the condition that the type stored does not round a value. A real is not rounded if it has the same
// value or prints the same.
func fitsType(value, unrounded, stored string) string {
	wide := "(" + value + ")::" + unrounded
	narrow := wide + "::" + stored
	condition := fmt.Sprintf("%s = %s::%s", wide, narrow, unrounded)
	if strings.HasPrefix(unrounded, "float8") {
		condition += fmt.Sprintf(" OR %s = %s::text::%s", wide, narrow, unrounded)
	}
	return condition
}

// arrayText returns an expression that turns a staged array of numbers or times into PostgreSQL's text format.
func arrayText(column string) string {
	return fmt.Sprintf(`coalesce(%s ->> %s, CASE json_typeof(%[1]s) WHEN 'array' THEN translate(%[1]s::text, '[]', '{}') ELSE %[1]s #>> '{}' END)`, quote(column), exactText)
}
