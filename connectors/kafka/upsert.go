package kafka

import (
	"errors"
	"strings"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/sdk/connector"
)

// upsert converts the rows of a sink with mode=upsert to messages. A key is always a JSON object, because only that
// form distinguishes a null from every text.
type upsert struct {
	key       []keyExtractor
	operation keyExtractor // has no column if every row is an upsert
}

// parseSinkOptions parses mode=, key= and operation=.
func (p *parsedEndpoint) parseSinkOptions(e connector.Endpoint) error {
	p.keyColumn = e.Options[optionKey]
	mode, operation := e.Options[optionMode], e.Options[optionOperation]
	switch {
	case mode != "" && mode != "append" && mode != "upsert":
		return connector.InvalidField(optionMode, "use append or upsert", "invalid mode %q", mode)
	case mode != "upsert" && operation != "":
		return connector.InvalidField(optionOperation, "add mode=upsert and key=", "operation= requires mode=upsert")
	case mode != "upsert":
		return e.CheckColumns(optionKey, p.keyColumn)
	}
	p.upsert = &upsert{operation: newKeyExtractor(operation)}
	for name := range strings.SplitSeq(p.keyColumn, ",") {
		name = strings.TrimSpace(name)
		if name == "" || name == operation {
			return connector.InvalidField(optionKey, "set key= to the columns that identify a row", "mode=upsert needs a key, which cannot include the operation")
		}
		if err := e.CheckColumns(optionKey, name); err != nil {
			return err
		}
		p.upsert.key = append(p.upsert.key, newKeyExtractor(name))
	}
	return e.CheckColumns(optionOperation, operation)
}

// storedColumns returns the columns that the messages contain. u may be nil.
func (u *upsert) storedColumns(all []connector.Column) []connector.Column {
	return slicesx.Without(all, func(c connector.Column) bool { return u != nil && c.Name == u.operation.column })
}

var errOperation = connector.Invalid("derive the column that operation= names, or send such rows to a @dlq", "the operation is not insert, update or delete")

// split returns a row's key, and the row without its operation. The row is nil for a tombstone.
func (u *upsert) split(line []byte) (key, row []byte, err error) {
	key = []byte{'{'}
	for _, column := range u.key {
		value, valueErr := column.rawValue(line)
		if value == nil {
			value = []byte("null")
		}
		key, err = appendMember(key, column.quoted, value), errors.Join(err, valueErr)
	}
	key = append(key, '}')
	if err != nil || u.operation.column == "" {
		return key, line, err
	}
	var operation []byte
	row = append(make([]byte, 0, len(line)), '{')
	rawjson.Members(line, func(name, value []byte) bool {
		if u.operation.matchesName(name) {
			operation = value
		} else {
			row = appendMember(row, name, value)
		}
		return true
	})
	switch string(operation) {
	case `"insert"`, `"update"`:
		return key, append(row, '}'), nil
	case `"delete"`:
		return key, nil, nil
	}
	return key, nil, errOperation
}

// appendMember appends a member to a JSON object that has no closing brace yet.
func appendMember(object, name, value []byte) []byte {
	if object[len(object)-1] != '{' {
		object = append(object, ',')
	}
	return append(append(append(object, name...), ':'), value...)
}
