package main

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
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

// mayRound reports whether the sink lets PostgreSQL round the values of a column.
func (p *parsedEndpoint) mayRound(x sinkColumn) bool {
	return p.rounds || !slices.ContainsFunc(p.copied, func(c connector.Column) bool { return c.Name == x.name && !isNarrower(x.typeName, c) })
}

// isNarrower reports whether a type is known to be narrower than a source column was when the stream started. The
// table's owner has then chosen to round. The engine's types do not tell real from double precision, or give the digits
// of a time's fraction. Such a source column may have been widened since, so the result is false.
func isNarrower(typeName string, source connector.Column) bool {
	sourceScale, isDecimal := plan.Scale(source.Type)
	var precision, scale int
	if _, err := fmt.Sscanf(typeName, "numeric(%d,%d)", &precision, &scale); err == nil {
		return isDecimal && sourceScale > scale || source.Type == "float64"
	}
	switch {
	case typeName == "real":
		return isDecimal || source.Type == "int64"
	case typeName == "date":
		return source.Type == "time" && source.Layout != sqldb.DateLayout
	}
	return strings.HasPrefix(typeName, "timestamp(0)") && source.Layout == sqldb.TimeLayout
}

// warnOfConversions names the columns of a copy that round their values, or spell them differently than release 0.3.
func (w *writer) warnOfConversions() {
	for _, c := range w.endpoint.copied {
		typeName := columnType(w.columns, c.Name)
		isText := typeName == "text" || strings.HasPrefix(typeName, "character")
		subject := fmt.Sprintf("warning: column %s of table %s is %s", c.Name, w.table.name(), typeName)
		if isNarrower(typeName, c) && !w.endpoint.rounds {
			fmt.Fprintln(os.Stderr, subject+", so it rounds the values of its source; widen it, or confirm that with round=true on the sink")
		} else if isText && c.Type == "time" && c.Layout == "" && w.endpoint.declared[c.Name] != "" {
			fmt.Fprintln(os.Stderr, subject+", and gets timestamps in PostgreSQL's format; give the source a @contract to get RFC 3339")
		}
	}
}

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
