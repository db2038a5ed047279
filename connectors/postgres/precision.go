package postgres

import (
	"context"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/sdk/connector"
)

// innerTypes starts a query over the pg_attribute row a. It lists the column's type and, for domains and arrays, the
// types within it.
const innerTypes = `WITH RECURSIVE inner_type(id, modifier, suffix) AS (SELECT a.atttypid, a.atttypmod, ''::text
	UNION ALL SELECT CASE typtype WHEN 'd' THEN typbasetype ELSE typelem END, greatest(modifier, typtypmod), CASE typtype WHEN 'd' THEN suffix ELSE '[]' END
	FROM inner_type JOIN pg_type ON pg_type.oid = id WHERE typtype = 'd' OR typcategory = 'A') `

// columnPrecision is an SQL expression for the connector.Column.Precision of the pg_attribute row a. The modifier of a
// numeric has a signed scale of 11 bits. That of a time has its digits in the low 16 bits, which are all set by default.
const columnPrecision = `coalesce((` + innerTypes + `SELECT max(CASE
		WHEN typname = 'float4' THEN '` + connector.PrecisionReal + `'
		WHEN typname = 'date' THEN '` + connector.PrecisionDay + `'
		WHEN typname IN ('int2', 'int4', 'int8') THEN '0'
		WHEN typname = 'money' THEN scale(0::money::numeric)::text
		WHEN typname = 'numeric' AND modifier >= 0 THEN ((((modifier - 4) & 2047) # 1024) - 1024)::text
		WHEN typname IN ('timestamp', 'timestamptz', 'time', 'timetz', 'interval') THEN
			coalesce(substring(format_type(id, modifier) FROM '(year|month|day|hour|minute)$'), least(modifier & 65535, 6)::text)
	END) FROM inner_type JOIN pg_type ON pg_type.oid = id), '` + connector.PrecisionAny + `')`

// timeUnits lists the precisions that are coarser than a second, the coarsest first.
var timeUnits = []string{"year", "month", connector.PrecisionDay, "hour", "minute"}

// precisionsOf returns the precisions of a table's columns by name.
func precisionsOf(ctx context.Context, c *pgx.Conn, table uint32) (precisions map[string]string, err error) {
	err = c.QueryRow(ctx, "SELECT json_object_agg(attname, "+columnPrecision+") FROM pg_attribute a WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped", table).Scan(&precisions)
	return precisions, err
}

// holdsPrecision reports whether a column with the precision wide stores all values of the precision narrow unrounded.
func holdsPrecision(wide, narrow string) bool {
	wideDigits, wideErr := strconv.Atoi(wide)
	narrowDigits, narrowErr := strconv.Atoi(narrow)
	if unit := slices.Index(timeUnits, narrow); unit >= 0 && (wideErr == nil || slices.Index(timeUnits, wide) > unit) {
		return true
	}
	return wide == narrow || wide == connector.PrecisionAny || wideErr == nil && narrowErr == nil && wideDigits >= narrowDigits
}
