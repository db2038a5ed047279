package kafka

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/runink/runink/internal/types/rawjson"
)

// keyExtractor extracts message keys from a column.
type keyExtractor struct {
	column string // empty if messages have no keys
	quoted []byte
}

func newKeyExtractor(column string) keyExtractor {
	return keyExtractor{column, appendText(nil, column)}
}

// extract returns the key for a row: the column's value if it is a string, or otherwise its JSON. It returns nil if
// the column is missing or null.
func (k *keyExtractor) extract(line []byte) ([]byte, error) {
	if k.column == "" {
		return nil, nil
	}
	value, err := k.rawValue(line)
	if err != nil {
		return nil, fmt.Errorf("read column %s: %w", k.column, err)
	}
	if len(value) == 0 || string(value) == "null" {
		return nil, nil
	}
	if value[0] != '"' {
		return value, nil
	}
	if bytes.IndexByte(value, '\\') < 0 {
		return value[1 : len(value)-1], nil
	}
	var text string
	err = json.Unmarshal(value, &text)
	return []byte(text), err
}

var errNotObject = errors.New("the row is not a JSON object")

// rawValue returns the column's raw JSON. Package json would parse the whole line, which costs more than sending it.
func (k *keyExtractor) rawValue(line []byte) (value []byte, err error) {
	if !rawjson.Members(line, func(name, v []byte) bool {
		if !k.matchesName(name) {
			return true
		}
		value = v
		return false
	}) {
		return nil, errNotObject
	}
	return value, nil
}

// matchesName reports whether a raw JSON member name is the column's name.
func (k *keyExtractor) matchesName(raw []byte) bool {
	if bytes.IndexByte(raw, '\\') < 0 {
		return bytes.Equal(raw, k.quoted)
	}
	var name string
	return json.Unmarshal(raw, &name) == nil && name == k.column
}
