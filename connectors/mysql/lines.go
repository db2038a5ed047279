package mysql

import (
	"database/sql/driver"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/pipeline/format/jsonl"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// notation specifies how a value that the driver returns as bytes is written in JSON.
type notation byte

const (
	asString notation = iota
	asNumber
	asBits
	asHex
	asJSON
)

// columnTypes lists the types that change data capture supports. ranges is true if comparisons with a literal follow
// the order of an index.
var columnTypes = map[string]struct {
	notation notation
	ranges   bool
}{
	"tinyint": {asNumber, true}, "smallint": {asNumber, true}, "mediumint": {asNumber, true}, "int": {asNumber, true}, "bigint": {asNumber, true},
	"decimal": {asNumber, true}, "float": {asNumber, false}, "double": {asNumber, false}, "year": {asNumber, false}, "bit": {asBits, false},
	"date": {asString, true}, "datetime": {asString, true}, "timestamp": {asString, true}, "time": {},
	"char": {asString, true}, "varchar": {asString, true}, "tinytext": {}, "text": {}, "mediumtext": {}, "longtext": {},
	"enum": {}, "set": {}, "json": {asJSON, false}, "uuid": {asString, true}, "inet4": {}, "inet6": {},
	"binary": {asHex, true}, "varbinary": {asHex, true}, "vector": {asHex, false},
	"tinyblob": {asHex, false}, "blob": {asHex, false}, "mediumblob": {asHex, false}, "longblob": {asHex, false},
	"geometry": {asHex, false}, "point": {asHex, false}, "linestring": {asHex, false}, "polygon": {asHex, false},
	"multipoint": {asHex, false}, "multilinestring": {asHex, false}, "multipolygon": {asHex, false},
	"geometrycollection": {asHex, false}, "geomcollection": {asHex, false},
}

// rowEncoder encodes the rows of both the snapshot and the log. Values have the same text as in the CSV of a batch
// run.
type rowEncoder struct {
	names     [][]byte   // of the columns, JSON-encoded and followed by a colon
	notations []notation // of the columns, and then of the key
	notNull   []bool     // by column, from connector.Usage
	table     *definition
	scratch   []byte
}

// encodedRow is a row as the engine's row store takes it.
type encodedRow struct {
	key, object []byte
	inexact     bool // see link.id
}

func newRowEncoder(d *definition, notNull []string) *rowEncoder {
	e := &rowEncoder{table: d}
	for _, f := range d.Columns {
		e.names = append(e.names, append(rawjson.AppendString(nil, f.Name), ':'))
		e.notNull = append(e.notNull, slices.Contains(notNull, f.Name))
		e.notations = append(e.notations, columnTypes[f.Type].notation)
	}
	for _, f := range d.Key {
		n := columnTypes[f.Type].notation
		if f.Charset != "" {
			n = asHex
		}
		e.notations = append(e.notations, n)
	}
	return e
}

// encode overwrites row. values corresponds to definition.selected.
func (e *rowEncoder) encode(row *encodedRow, values []driver.Value) (err error) {
	row.key, row.object = row.key[:0], append(row.object[:0], '{')
	if err := e.encodeLinks(row, values[len(e.notations):]); err != nil {
		return fmt.Errorf("foreign key: %w", err)
	}
	for i, name := range e.names {
		if values[i] == nil && e.notNull[i] {
			return connector.Invalid("give the source a @contract in which the column is not required, and make the steps and sinks accept nulls",
				"column %s the value is null, but the pipeline was compiled for a NOT NULL column", name)
		}
		if row.object, err = appendJSON(append(appendSeparator(row.object), name...), values[i], e.notations[i]); err != nil {
			return fmt.Errorf("column %s %w", name, err)
		}
	}
	row.object = append(row.object, '}')
	for i := len(e.names); i < len(e.notations); i++ {
		if e.scratch, err = appendJSON(e.scratch[:0], values[i], e.notations[i]); err != nil {
			return fmt.Errorf("primary key: %w", err)
		}
		row.key = connector.AppendKey(row.key, e.scratch)
	}
	return nil
}

func (e *rowEncoder) encodeLinks(row *encodedRow, values []driver.Value) error {
	row.inexact = false
	if e.table.Hidden { // The name is not JSON, so it tells these keys from those of the followed table.
		row.key = connector.AppendKey(row.key, []byte(e.table.Name.quoted()))
		row.object = append(row.object, `"`+wire.LinkHidden+`":true`...)
	}
	for _, l := range e.table.Links {
		id, exact, err := l.id(values)
		if err != nil {
			return err
		}
		row.object = l.appendMember(row.object, id)
		row.inexact = row.inexact || !exact
		values = values[len(l.Fields):]
	}
	return nil
}

func appendJSON(out []byte, value driver.Value, n notation) ([]byte, error) {
	switch v := value.(type) {
	case nil:
		return append(out, "null"...), nil
	case uint64:
		return strconv.AppendUint(out, v, 10), nil
	case []byte:
		return n.append(out, string(v)), nil
	case string:
		return n.append(out, v), nil
	}
	return appendValue(out, value, encodePlain)
}

// In JSON, line breaks can occur only between tokens.
var lineBreaks = strings.NewReplacer("\r", " ", "\n", " ")

func (n notation) append(out []byte, value string) []byte {
	switch n {
	case asNumber:
		for len(value) > 1 && value[0] == '0' && value[1] != '.' { // ZEROFILL
			value = value[1:]
		}
		return append(out, value...)
	case asBits:
		return strconv.AppendUint(out, bigEndian([]byte(value)), 10)
	case asHex:
		return append(hex.AppendEncode(append(out, `"\\x`...), []byte(value)), '"')
	case asJSON:
		if json.Valid([]byte(value)) { // MariaDB's check is lenient, and can be turned off
			return append(out, jsonl.EscapeDocument(lineBreaks.Replace(value))...)
		}
	}
	return rawjson.AppendString(out, value)
}
