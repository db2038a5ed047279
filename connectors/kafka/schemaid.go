package kafka

import (
	"encoding/binary"
	"errors"
	"slices"
	"strconv"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kgo"
)

// wireHeaderSize is the size of the prefix of a message with a schema: a zero byte followed by the four-byte schema
// ID. https://docs.confluent.io/platform/current/schema-registry/fundamentals/serdes-develop/index.html#wire-format
const wireHeaderSize = 5

// A producer can move the prefix to these headers. There it usually has the byte 1, followed by the schema's GUID. As
// in Confluent's DualSchemaIdDeserializer, the last such header takes precedence over the payload.
const (
	keySchemaHeader   = "__key_schema_id"
	valueSchemaHeader = "__value_schema_id"
	guidPrefixSize    = 1 + len(uuid.UUID{})
)

// schemaID identifies a schema by its GUID, or by its number if that is zero.
type schemaID struct {
	number int
	guid   uuid.UUID
}

func (id schemaID) String() string {
	if id.guid != uuid.Nil {
		return id.guid.String()
	}
	return strconv.Itoa(id.number)
}

// framed is a key or value with a schema.
type framed struct {
	id       schemaID
	body     []byte // for Protobuf, it starts with the indexes of the message type
	inHeader bool
	err      error // set if the ID is malformed
}

var (
	errTooShort     = errors.New("it is too short to contain a schema ID")
	errSchemaHeader = errors.New("its schema ID header is malformed")
)

// frameOf returns false if the payload has no schema.
func frameOf(payload []byte, headers []kgo.RecordHeader, name string) (framed, bool) {
	for _, h := range slices.Backward(headers) {
		if h.Key == name && payload != nil { // An empty payload is a valid message, but a null one is a tombstone.
			return frameInHeader(h.Value, payload), true
		}
	}
	switch {
	case len(payload) == 0 || payload[0] != 0:
		return framed{}, false
	case len(payload) < wireHeaderSize:
		return framed{err: errTooShort}, true
	}
	return framed{id: schemaID{number: int(binary.BigEndian.Uint32(payload[1:]))}, body: payload[wireHeaderSize:]}, true
}

func frameInHeader(header, payload []byte) framed {
	f := framed{body: payload, inHeader: true}
	var indexes []byte
	switch {
	case len(header) >= wireHeaderSize && header[0] == 0:
		f.id.number, indexes = int(binary.BigEndian.Uint32(header[1:])), header[wireHeaderSize:]
	case len(header) >= guidPrefixSize && header[0] == 1:
		f.id.guid, indexes = uuid.UUID(header[1:guidPrefixSize]), header[guidPrefixSize:]
	default:
		f.err = errSchemaHeader
	}
	if len(indexes) > 0 {
		f.body = slices.Concat(indexes, payload)
	}
	return f
}
