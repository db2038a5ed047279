package mysql

import (
	"context"
	"regexp"
	"slices"
	"strings"

	"github.com/runink/runink/connectors/coltype"
	"github.com/runink/runink/internal/types"
)

// scalarTypes maps the driver's names of types to Runink's types. All others except DECIMAL are text.
var scalarTypes = map[string]types.Type{
	"TINYINT": types.Int(8), "SMALLINT": types.Int(16), "MEDIUMINT": types.Int(32), "INT": types.Int(32), "BIGINT": types.Int64,
	"UNSIGNED TINYINT": types.Uint(8), "UNSIGNED SMALLINT": types.Uint(16), "UNSIGNED MEDIUMINT": types.Uint(32),
	"UNSIGNED INT": types.Uint(32), "UNSIGNED BIGINT": types.Uint(64), "BIT": types.Uint(64), "YEAR": types.Int(16),
	"FLOAT": types.Float32, "DOUBLE": types.Float64, "JSON": types.JSON,
	"DATE": types.Date, "DATETIME": types.Timestamp, "TIMESTAMP": types.TimestampTZ,
	"BINARY": types.Binary, "VARBINARY": types.Binary, "GEOMETRY": types.Binary, "VECTOR": types.Binary,
	"TINYBLOB": types.Binary, "BLOB": types.Binary, "MEDIUMBLOB": types.Binary, "LONGBLOB": types.Binary,
}

// logicalType returns types.Null for text, and for a decimal with too many digits.
func (x column) logicalType() types.Type {
	if x.typeName == "DECIMAL" {
		return coltype.Decimal(x.digits, x.scale)
	}
	return scalarTypes[x.typeName]
}

var enumLabel = regexp.MustCompile(`'((?:[^']|'')*)'`)

// declaredType refines logicalType by the column's entry in columnDefinitions.
func (x column) declaredType(definition string, streaming bool) types.Type {
	switch {
	case definition == "uuid":
		return types.UUID
	// A stream must accept the labels that are added later. The catalog escapes some characters, and replaces others by ?.
	case strings.HasPrefix(definition, "enum(") && !streaming && !strings.ContainsAny(definition, `\?`):
		var labels []string
		for _, match := range enumLabel.FindAllStringSubmatch(definition, -1) {
			labels = append(labels, strings.ReplaceAll(match[1], "''", "'"))
		}
		return types.Enum(labels...)
	}
	return x.logicalType()
}

// columnDefinitions returns the types of a table's columns by name, as in CREATE TABLE. A query has none.
func (c *connection) columnDefinitions(ctx context.Context, p *parsedEndpoint) (map[string]string, error) {
	definitions := map[string]string{}
	if p.Table == "" {
		return definitions, nil
	}
	cells, err := c.queryStrings(ctx, "SELECT column_name, column_type FROM information_schema.columns WHERE "+p.tableName().condition())
	for row := range slices.Chunk(cells, 2) {
		definitions[row[0]] = row[1]
	}
	return definitions, err
}
