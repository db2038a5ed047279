// Package debezium reads Debezium's change events.
//
// It converts the encodings of Kafka Connect, such as decimals in base64 and dates as day numbers, to the text forms
// of the pipeline's column types. It never guesses an encoding: without a schema or a declaration, a value stays as
// it is. It keeps no rows.
package debezium

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/sdk/connector"
)

// Action is what an event does to its table.
type Action int

// The actions. Applying events again in their order has no lasting effect, so Debezium's duplicates are harmless.
const (
	Ignore Action = iota
	Put
	Patch // like Put, but the row lacks unchanged values
	Delete
	Truncate
)

// Event is a parsed change event.
type Event struct {
	Action      Action
	Row         []byte // for Put and Patch; valid until the next event is parsed
	Unavailable string // for Patch: a column that Row lacks
	Table       string // for Truncate
	Tagged      bool   // the event has transaction metadata
}

// Parser parses the events of one topic. It is not safe for concurrent use.
type Parser struct {
	// Omit, if set, reports whether to leave a column out of the rows.
	Omit func(column string) bool

	declared    Schema
	placeholder placeholder

	schemaText []byte // the last schema that a message contained, and its parsed form
	embedded   Schema
	current    Schema // of the last row
	row        []byte
}

// NewParser returns a Parser. declared applies to events without a schema. unavailable is Debezium's setting
// unavailable.value.placeholder, or empty for its default.
func NewParser(declared Schema, unavailable string) *Parser {
	return &Parser{declared: declared, placeholder: newPlaceholder(unavailable)}
}

// member returns a member of a JSON object, or nil.
func member(object []byte, name string) (found []byte) {
	rawjson.Members(object, func(quoted, value []byte) bool {
		if string(bytes.Trim(quoted, `"`)) == name {
			found = value
		}
		return found == nil
	})
	return found
}

// Unwrap separates a key or value from the schema that the JSON converter adds with schemas.enable=true.
func Unwrap(b []byte) (payload, schema []byte) {
	others := false
	rawjson.Members(b, func(name, value []byte) bool {
		switch {
		case string(name) == `"payload"`:
			payload = value
		case string(name) == `"schema"` && (isObject(value) || string(value) == "null"):
			schema = value
		default:
			others = true
		}
		return !others
	})
	if others || payload == nil || schema == nil {
		return b, nil
	}
	return payload, schema
}

func isObject(value []byte) bool { return len(value) > 0 && value[0] == '{' }

// UnavailableHint tells how to make Debezium send complete rows.
const UnavailableHint = "set REPLICA IDENTITY FULL on the table, or enable Debezium's ReselectColumnsPostProcessor; then take a new snapshot into a new topic"

// Parse parses an event, which must be valid JSON without surrounding white space. registered is its schema from a
// registry, or nil. All errors are permanent.
func (p *Parser) Parse(value []byte, registered Schema) (Event, error) {
	envelope, schemaText := Unwrap(value)
	e, err := p.parse(envelope, schemaText, registered)
	e.Tagged = tagOf(envelope).ID != ""
	return e, err
}

func (p *Parser) parse(envelope, schemaText []byte, registered Schema) (e Event, err error) {
	op, after := string(member(envelope, "op")), member(envelope, "after")
	switch {
	case op == `"d"` || string(envelope) == "null":
		return Event{Action: Delete}, nil
	case op == `"t"`:
		return Event{Action: Truncate, Table: unquote(member(member(envelope, "source"), "table"))}, nil
	case op == `"m"`: // a logical decoding message
		return Event{}, nil
	case op != `"c"` && op != `"r"` && op != `"u"`:
		return e, connector.Invalid("if the messages are plain rows, as after ExtractNewRecordState, use changes=upsert", "it is not a Debezium change event: op must be c, r, u, d, t or m")
	case !isObject(after):
		return e, connector.Invalid("the events of MongoDB are not supported; flatten them in Kafka Connect, and use changes=upsert", "its member after is not a row")
	}
	if err = p.chooseSchema(schemaText, registered); err == nil {
		e, err = p.convert(after)
	}
	switch {
	case err != nil:
		return e, connector.Invalid("check encodings= and the settings of Kafka Connect's converter", "%w", err)
	case e.Action == Patch && op != `"u"`:
		return e, connector.Invalid(UnavailableHint, "it inserts a row without the value of column %s, as Debezium does when a primary key changes", e.Unavailable)
	}
	return e, nil
}

func (p *Parser) chooseSchema(text []byte, registered Schema) error {
	switch {
	case registered != nil:
		p.current = registered
	case !isObject(text):
		p.current = p.declared
	case bytes.Equal(text, p.schemaText):
		p.current = p.embedded
	default:
		var envelope Field
		if err := json.Unmarshal(text, &envelope); err != nil {
			return fmt.Errorf("invalid schema: %w", err)
		}
		after := envelope.Fields.find("after", 1)
		if after == nil {
			return errors.New("its schema has no field after")
		}
		p.schemaText, p.embedded, p.current = bytes.Clone(text), after.Fields, after.Fields
	}
	return nil
}

func (p *Parser) convert(after []byte) (e Event, err error) {
	e.Action = Put
	p.row, err = p.current.appendObject(p.row[:0], after, func(name string, value []byte) bool {
		if p.Omit != nil && p.Omit(name) {
			return true
		}
		if !p.placeholder.matches(value) {
			return false
		}
		e.Action, e.Unavailable = Patch, name
		return true
	})
	e.Row = p.row
	return e, err
}

// Columns returns the known columns of the last row that was parsed.
func (p *Parser) Columns() (all []connector.Column) {
	for _, f := range p.current {
		all = append(all, f.column())
	}
	return all
}

// unquote returns the content of a JSON string, or "" for any other value.
func unquote(value []byte) string {
	if len(value) >= 2 && value[0] == '"' && bytes.IndexByte(value, '\\') < 0 {
		return string(value[1 : len(value)-1])
	}
	var text string
	if json.Unmarshal(value, &text) != nil {
		return ""
	}
	return text
}
