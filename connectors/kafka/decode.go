package kafka

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"os"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sr"

	"github.com/runink/runink/connectors/kafka/debezium"
	"github.com/runink/runink/connectors/kafka/protobuf"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/expr/stored"
	"github.com/runink/runink/pipeline/format/avro"
	"github.com/runink/runink/sdk/connector"
)

// decoder converts messages with a schema to JSON.
type decoder struct {
	*registry
	schemas    map[schemaID]schema
	key, value []byte // the most recently decoded key and value
	warned     bool
}

// schema is the cached result of looking up a schema ID in the registry.
type schema struct {
	appendJSON func(dst, b []byte) ([]byte, error) // nil if messages are JSON
	proto      *protobuf.Schema                    // nil unless messages are Protobuf
	envelope   debezium.Schema                     // nil unless messages are Debezium's events in Avro
	columns    []connector.Column                  // nil unless messages are Avro records
	err        error                               // set if there is no usable schema
}

func newDecoder(r *registry) *decoder { return &decoder{registry: r, schemas: map[schemaID]schema{}} }

// decodeMessage replaces a message's value with its JSON form. If the key also has a schema, it returns the key as
// JSON. If the value does not match its schema, it is replaced with a hexadecimal string, so that the JSON lines
// reader rejects the row.
func (d *decoder) decodeMessage(ctx context.Context, m *kgo.Record, withKey bool) (key []byte, err error) {
	if withKey {
		if key, err = d.decodeKey(ctx, m); err != nil {
			return nil, fmt.Errorf("the key of the message at offset %d: %w", m.Offset, err)
		}
	}
	value, ok := frameOf(m.Value, m.Headers, valueSchemaHeader)
	if !ok { // the producer does not use a registry
		return key, nil
	}
	out, err := d.appendJSON(ctx, d.value[:0], value)
	if e, ok := errors.AsType[*connector.Error](err); ok && !d.shouldReject(err) {
		if isUnusableSchema(err) {
			err = connector.Invalid(e.Hint+"; to skip such messages, set the source option "+optionUnknown+"=reject", "%w", e.Err)
		}
		return nil, fmt.Errorf("the message at offset %d: %w", m.Offset, err)
	}
	if err != nil {
		if !d.warned {
			fmt.Fprintf(os.Stderr, "partition %d: rejecting the message at offset %d: %v; similar messages will also be rejected\n", m.Partition, m.Offset, err)
			d.warned = true
		}
		out = hex.AppendEncode(append(d.value[:0], `\x`...), m.Value)
	}
	d.value, m.Value = out, out
	return key, nil
}

// decodeKey returns nil if the key must be taken as it is.
func (d *decoder) decodeKey(ctx context.Context, m *kgo.Record) ([]byte, error) {
	key, ok := frameOf(m.Key, m.Headers, keySchemaHeader)
	if !ok || !key.inHeader && len(key.body) == 0 {
		return nil, nil
	}
	out, err := d.appendJSON(ctx, d.key[:0], key)
	switch {
	case err == nil:
		d.key = out
		return out, nil
	case d.shouldReject(err):
		return nil, nil
	case isForeignData(err) && !(key.inHeader && isNotFound(err)): // keys without a schema, such as integers, can also start with a zero byte
		return nil, nil
	}
	return nil, err
}

var errUnreadable = errors.New("cannot be read")

// isUnusableSchema reports whether the registry responded, but the schema does not exist or this connector cannot
// read it.
func isUnusableSchema(err error) bool { return isNotFound(err) || errors.Is(err, errUnreadable) }

func (d *decoder) shouldReject(err error) bool { return d.rejectsUnknown && isUnusableSchema(err) }

// isForeignData reports whether err shows that the bytes were not encoded with a schema from this registry.
func isForeignData(err error) bool {
	_, fromRegistry := errors.AsType[*connector.Error](err)
	return !fromRegistry || isNotFound(err)
}

// appendJSON appends the JSON form of a key or value. A *connector.Error means that the problem is with the
// registry, not with the bytes.
func (d *decoder) appendJSON(ctx context.Context, dst []byte, f framed) ([]byte, error) {
	if f.err != nil {
		return dst, f.err
	}
	id := f.id
	s, known := d.schemas[id]
	if !known {
		if s = d.fetchSchema(ctx, id); s.err == nil || isUnusableSchema(s.err) {
			d.schemas[id] = s
		}
	}
	switch {
	case s.err != nil:
		return dst, s.err
	case s.appendJSON == nil:
		return append(dst, f.body...), nil
	}
	out, err := s.appendJSON(dst, f.body)
	if err != nil {
		return dst, fmt.Errorf("it does not match schema %s: %w", id, err)
	}
	return out, nil
}

// fetchSchema fetches a schema from the registry.
func (d *decoder) fetchSchema(ctx context.Context, id schemaID) schema {
	s, err := d.lookUp(ctx, id)
	switch {
	case err != nil:
		return schema{err: explainRegistry(err, "look up schema %s", id)}
	case s.Type == sr.TypeJSON:
		return schema{}
	case s.Type == sr.TypeProtobuf:
		compiled, err := d.compileProtobuf(ctx, id, s)
		return schema{appendJSON: compiled.AppendJSON, proto: compiled, err: err}
	}
	references, err := d.references(ctx, s)
	if err != nil {
		return schema{err: err}
	}
	m, err := avro.NewMessage(s.Schema, references...)
	if err != nil {
		return schema{err: connector.Invalid("register a schema that conforms to the Avro specification", "schema %s %w: %w", id, errUnreadable, err)}
	}
	return schema{appendJSON: m.AppendJSON, envelope: debezium.FromAvro(m.Schema), columns: avroColumns(m.Shape())}
}

func (d *decoder) lookUp(ctx context.Context, id schemaID) (sr.Schema, error) {
	if id.guid == uuid.Nil {
		return d.SchemaByID(ctx, id.number)
	}
	found, err := d.SchemaByGUID(ctx, id.guid.String())
	return found.Schema, err
}

// avroColumns returns the columns of a record. They have only a declared type.
// They are nullable, because another version of the schema may lack them.
func avroColumns(record plan.Shape) (columns []connector.Column) {
	if record.Type != plan.Struct {
		return nil
	}
	for _, m := range stored.TypeOf(record).Parts {
		columns = append(columns, connector.Column{Name: m.Name, Declared: m.Type.String(), Nullable: true})
	}
	return columns
}
