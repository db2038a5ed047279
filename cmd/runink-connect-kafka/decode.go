package main

import (
	"context"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"os"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/runink/runink/pipeline/format/avro"
	"github.com/runink/runink/sdk/connector"
)

// headSize is the size of what stands before a message with a schema: a byte 0, and the schema's id in four.
// https://docs.confluent.io/platform/current/schema-registry/fundamentals/serdes-develop/index.html#wire-format
const headSize = 5

// decoder turns messages with a schema into JSON.
type decoder struct {
	*registry
	schemas    map[int]schema // by id
	key, value []byte         // the last ones
	told       bool
}

// schema is what the registry has said of an id.
type schema struct {
	message *avro.Message // nil: messages are JSON
	err     error         // there is none
}

func newDecoder(r *registry) *decoder { return &decoder{registry: r, schemas: map[int]schema{}} }

var errShort = errors.New("it is too short for the id of a schema")

// message replaces the value of a message by its JSON, and returns that of its key if the key has a schema, too. A value
// that does not fit its schema becomes a text, which whoever reads the line rejects.
func (d *decoder) message(ctx context.Context, m *kgo.Record, withKey bool) (key []byte, err error) {
	if withKey && len(m.Key) > headSize && m.Key[0] == 0 {
		out, err := d.json(ctx, d.key[:0], m.Key)
		switch {
		case err == nil:
			d.key, key = out, out
		case !foreign(err) && !d.rejects(err): // keys without a schema can begin with a zero, too, such as numbers
			return nil, fmt.Errorf("the key of the message at offset %d: %w", m.Offset, err)
		}
	}
	if len(m.Value) == 0 || m.Value[0] != 0 { // its writer uses no registry
		return key, nil
	}
	out, err := d.json(ctx, d.value[:0], m.Value)
	if e, ok := errors.AsType[*connector.Error](err); ok && !d.rejects(err) {
		if unusable(err) {
			err = connector.Invalid(e.Hint+"; to go on without such messages, give the source "+optionUnknown+"=reject", "%w", e.Err)
		}
		return nil, fmt.Errorf("the message at offset %d: %w", m.Offset, err)
	}
	if err != nil {
		if !d.told {
			fmt.Fprintf(os.Stderr, "partition %d: the message at offset %d is rejected: %v; so are others like it\n", m.Partition, m.Offset, err)
			d.told = true
		}
		out = hex.AppendEncode(append(d.value[:0], `\x`...), m.Value)
	}
	d.value, m.Value = out, out
	return key, nil
}

var errUnreadable = errors.New("cannot be read")

// unusable reports whether the registry has answered, and has no schema of an id that this connector can read.
func unusable(err error) bool { return missing(err) || errors.Is(err, errUnreadable) }

func (d *decoder) rejects(err error) bool { return d.rejectsUnknown && unusable(err) }

// foreign reports whether bytes are none that a writer with this registry has made.
func foreign(err error) bool {
	_, of := errors.AsType[*connector.Error](err)
	return !of || missing(err)
}

// json appends the JSON of a key or value. A *connector.Error says that the registry, and not the bytes, are the fault.
func (d *decoder) json(ctx context.Context, dst, b []byte) ([]byte, error) {
	if len(b) < headSize {
		return dst, errShort
	}
	id := int(binary.BigEndian.Uint32(b[1:]))
	s, known := d.schemas[id]
	if !known {
		if s.message, s.err = d.schema(ctx, id); s.err == nil || unusable(s.err) {
			d.schemas[id] = s
		}
	}
	switch {
	case s.err != nil:
		return dst, s.err
	case s.message == nil:
		return append(dst, b[headSize:]...), nil
	}
	out, err := s.message.AppendJSON(dst, b[headSize:])
	if err != nil {
		return dst, fmt.Errorf("it does not fit its schema %d: %w", id, err)
	}
	return out, nil
}

// schema asks the registry for a schema.
func (d *decoder) schema(ctx context.Context, id int) (*avro.Message, error) {
	s, err := d.SchemaByID(ctx, id)
	if err != nil {
		return nil, explainRegistry(err, "look up schema %d", id)
	}
	switch s.Type {
	case sr.TypeJSON:
		return nil, nil
	case sr.TypeAvro:
	default:
		return nil, connector.InvalidField(optionRegistry, "have it written as Avro or JSON", "schema %d is one of %s, which %w", id, s.Type, errUnreadable)
	}
	references, err := d.references(ctx, s)
	if err != nil {
		return nil, err
	}
	m, err := avro.NewMessage(s.Schema, references...)
	if err != nil {
		return nil, connector.Invalid("register a schema that follows Avro's specification", "schema %d %w: %w", id, errUnreadable, err)
	}
	return m, nil
}
