package avro

import (
	"fmt"

	"github.com/hamba/avro/v2"

	"github.com/runink/runink/internal/plan"
)

// Message converts standalone Avro values, such as queue messages, to JSON. It is not safe for concurrent use.
type Message struct {
	Schema avro.Schema

	node *node
	in   input
}

// NewMessage returns a Message for values of schema. references lists the schemas that schema refers to, each after
// its own dependencies.
func NewMessage(schema string, references ...string) (*Message, error) {
	s, err := parse(schema, references)
	if err != nil {
		return nil, err
	}
	return &Message{Schema: s, node: namedNodes{}.node(s)}, nil
}

// Shape returns the shape of the values.
func (m *Message) Shape() plan.Shape { return m.node.withUUIDs(m.node.Shape("")) }

// parse parses a schema. It uses a private cache, because type names are local to one schema.
func parse(schema string, references []string) (avro.Schema, error) {
	cache := &avro.SchemaCache{}
	for _, r := range references {
		if _, err := avro.ParseWithCache(r, "", cache); err != nil {
			return nil, fmt.Errorf("parse referenced schema: %w", err)
		}
	}
	s, err := avro.ParseWithCache(schema, "", cache)
	if err != nil {
		return nil, fmt.Errorf("parse schema: %w", err)
	}
	return s, nil
}

// AppendJSON decodes b, which must hold exactly one value, and appends the value to dst as JSON. Fields are
// formatted in the same way as the columns of an Avro file.
func (m *Message) AppendJSON(dst, b []byte) ([]byte, error) {
	m.in = input{b: b, scalar: m.in.scalar}
	out, _ := m.node.appendJSON(&m.in, dst)
	if m.in.err == nil && len(m.in.b) > 0 {
		m.in.err = errInvalidValue
	}
	if m.in.err != nil {
		return dst, m.in.err
	}
	return out, nil
}
