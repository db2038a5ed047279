package postgres

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/sdk/connector"
)

// PostgreSQL silently rounds a value to its column's precision. A copy would then differ from a source whose column
// is wider. Copied values are therefore staged with all their digits, and a constraint rejects those that would change.
// If the pipeline allows a column to be narrower than its source, the constraint also accepts the values that the source
// could hold when the stream started.

// unroundedType is an SQL expression over the pg_attribute row a. It gives the type that holds the column's input
// without rounding, or "" if the column never rounds. It looks through domains and arrays.
const unroundedType = `coalesce((` + innerTypes + `
	SELECT CASE typname WHEN 'float4' THEN 'float8' WHEN 'date' THEN 'timestamp' ELSE typname::text END || suffix
	FROM inner_type JOIN pg_type ON pg_type.oid = id
	WHERE typname IN ('float4', 'date') OR modifier >= 0 AND typname IN ('numeric', 'timestamp', 'timestamptz', 'time', 'timetz', 'interval')), '')`

// allowedPrecision returns the precision up to which a column's values may be rounded, or "" if none may.
func (p *parsedEndpoint) allowedPrecision(column string) (precision string, isCopied bool) {
	for _, c := range p.copied { // After a union, a column has several sources.
		switch {
		case c.Name != column:
		case !isCopied || holdsPrecision(c.Precision, precision):
			precision, isCopied = c.Precision, true
		case !holdsPrecision(precision, c.Precision):
			precision = connector.PrecisionAny
		}
	}
	return precision, isCopied
}

// limitRounding sets the constraint that limits the rounding of a column, or clears x.unrounded if there is no limit.
func (p *parsedEndpoint) limitRounding(x *sinkColumn) {
	if r := p.timeRange; r != nil && r.Column == x.name && x.unrounded != "" && x.typeName != "date" { // Rounding must not move a row to the next partition.
		x.checks = roundingCheck(x.name, fmt.Sprintf("%s::%s < %s", quote(x.name), x.typeName, timeLiteral(r.To)))
		return
	}
	allowed, isCopied := p.allowedPrecision(x.name)
	if x.unrounded == "" || x.interval || p.rounds || !isCopied {
		x.unrounded = ""
		return
	}
	value := quote(x.name)
	if x.array {
		value = arrayText(x.name)
	}
	condition := fitsType(value, x.unrounded, x.typeName)
	if allowed != "" && !holdsPrecision(x.precision, allowed) {
		x.narrowerThan = allowed
		fitsSource := fitsPrecision(value, x.unrounded, allowed)
		if fitsSource == "" {
			x.unrounded = ""
			return
		}
		condition += " OR " + fitsSource
	}
	x.checks = roundingCheck(x.name, condition)
}

// warnOfConversions names the columns of a copy that round or respell their values. Only stored plans allow that.
func (w *writer) warnOfConversions() {
	for _, x := range w.columns {
		switch {
		case x.narrowerThan == connector.PrecisionUnknown:
			w.warnOfColumn(x.name, x.typeName, `and may round the values of its source, whose type the compiler could not read; `+
				`start the stream again with --reread to stop instead, or confirm it with round=true on the sink`)
		case x.narrowerThan != "":
			w.warnOfColumn(x.name, x.typeName, mayRound)
		}
	}
	for _, c := range w.endpoint.copied {
		typeName := columnType(w.columns, c.Name)
		isText := typeName == "text" || strings.HasPrefix(typeName, "character")
		if isText && c.Type == "time" && c.Layout == "" && w.endpoint.declared[c.Name] != "" {
			w.warnOfColumn(c.Name, typeName, "and gets timestamps in PostgreSQL's format; give the source a @contract to get RFC 3339")
		}
	}
}

const mayRound = "so it may round the values of its source; widen it, or confirm that with round=true on the sink"

// warnOfColumn warns once for each column.
func (w *writer) warnOfColumn(name, typeName, consequence string) {
	if !slices.Contains(w.warned, name) {
		w.warned = append(w.warned, name)
		fmt.Fprintf(os.Stderr, "warning: column %s of table %s is %s, %s\n", name, w.table.name(), typeName, consequence)
	}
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

// fitsPrecision is like fitsType for a connector.Column.Precision. It returns "" if the precision sets no limit.
func fitsPrecision(value, unrounded, precision string) string {
	element := strings.TrimSuffix(unrounded, "[]")
	brackets, isNumber := unrounded[len(element):], element == "numeric" || element == "float8"
	text := "(" + value + ")::text" // A cast from a float to numeric keeps only 15 digits.
	switch digits, err := strconv.Atoi(precision); {
	case isNumber && precision == connector.PrecisionReal:
		return fitsType(text, "float8"+brackets, "real"+brackets)
	case isNumber && err == nil:
		return fitsType(text, "numeric"+brackets, fmt.Sprintf("numeric(1000,%d)%s", max(digits, 0), brackets))
	case err == nil && digits < 6:
		return fitsType(value, unrounded, fmt.Sprintf("%s(%d)%s", element, max(digits, 0), brackets))
	case element == "interval" && slices.Contains(timeUnits, precision):
		return fitsType(value, unrounded, "interval "+precision+brackets)
	}
	return ""
}

// arrayText returns an expression that turns a staged array of numbers or times into PostgreSQL's text format.
func arrayText(column string) string {
	return fmt.Sprintf(`coalesce(%s ->> %s, CASE json_typeof(%[1]s) WHEN 'array' THEN translate(%[1]s::text, '[]', '{}') ELSE %[1]s #>> '{}' END)`, quote(column), exactText)
}
