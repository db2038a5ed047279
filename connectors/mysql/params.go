package mysql

import (
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

var dialect = sqldb.Dialect{
	Tokens:  sqldb.TokensOf(`--\s[^\n]*|#[^\n]*|/\*.*?\*/`, `'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|`+"`[^`]*`"),
	Literal: paramLiteral,
}

// paramLiteral relies on the session's time zone, which is UTC.
func paramLiteral(p connector.Param, value any) (string, error) {
	typ, hasType := map[string]string{"string": "CHAR", "int": "SIGNED", "float": "DOUBLE", "bool": "SIGNED", "time": "DATETIME(6)"}[p.Type]
	if !hasType {
		return "", connector.InvalidField(sqldb.OptionQuery, "pass a number, and write INTERVAL ${n} SECOND", "parameter %s is a %s, which MySQL does not have", p.Name, p.Type)
	}
	switch v := value.(type) {
	case nil:
		return "CAST(NULL AS " + typ + ")", nil
	case string:
		return fmt.Sprintf("_utf8mb4 X'%x'", v), nil
	case time.Time:
		return "CAST('" + v.UTC().Format("2006-01-02T15:04:05.000000") + "' AS " + typ + ")", nil
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return "", connector.InvalidField(sqldb.OptionQuery, "pass a finite number", "parameter %s is %v, which MySQL does not have", p.Name, v)
		}
		return strconv.FormatFloat(v, 'e', -1, 64), nil
	}
	return fmt.Sprint(value), nil // LIMIT takes only a plain number.
}
