package postgres

import (
	"fmt"
	"strings"
	"time"
	"unicode"

	"github.com/runink/runink/internal/sqldb"
	"github.com/runink/runink/sdk/connector"
)

var dialect = sqldb.Dialect{
	Tokens:  sqldb.TokensOf(`--[^\n]*|/\*.*?\*/`, `\b[eE]'(?:[^'\\]|\\.|'')*'|'[^']*'|"[^"]*"|\$\$.*?\$\$|\B\$[a-zA-Z_]\w*\$.*?\$[a-zA-Z_]\w*\$`),
	Literal: paramLiteral,
}

func paramLiteral(p connector.Param, value any) (string, error) {
	typ := map[string]string{"string": "text", "int": "bigint", "float": "float8", "bool": "boolean", "duration": "interval", "time": "timestamptz"}[p.Type]
	if p.IsLocal {
		typ = "timestamp"
	}
	switch v := value.(type) {
	case nil:
		return "(NULL::" + typ + ")", nil
	case time.Time:
		value = v.UTC().Format(time.RFC3339Nano)
	case time.Duration:
		value = fmt.Sprint(v.Microseconds(), " microseconds")
	}
	var text strings.Builder
	for _, r := range fmt.Sprint(value) {
		if r > unicode.MaxASCII || unicode.IsLetter(r) || unicode.IsDigit(r) {
			text.WriteRune(r)
		} else {
			fmt.Fprintf(&text, `\x%02x`, r)
		}
	}
	return "(E'" + text.String() + "'::" + typ + ")", nil
}
