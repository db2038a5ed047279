package kafka

import (
	"context"
	"io"
	"slices"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/connectors/kafka/debezium"
	"github.com/runink/runink/sdk/connector"
)

// rowReader converts a source's messages to rows. It is not safe for concurrent use.
type rowReader struct {
	*parsedEndpoint
	schemas   *decoder         // nil without a registry
	envelopes *debezium.Parser // nil without changes=debezium
	row       []byte
	omit      func(column string) bool // nil if a table keeps all columns
	// onColumns, if set, receives the columns that each message's schema declares.
	onColumns func([]connector.Column)
}

// newRowReader returns a rowReader. schemas is nil if messages are plain JSON.
func (p *parsedEndpoint) newRowReader(schemas *registry) *rowReader {
	r := &rowReader{parsedEndpoint: p}
	if schemas != nil {
		r.schemas = newDecoder(schemas)
	}
	if p.table != nil && p.table.isDebezium {
		r.envelopes = debezium.NewParser(p.table.encodings, p.table.unavailable)
	}
	return r
}

// decode is like decoder.decodeMessage, but also returns the value's schema, and works without a registry.
func (r *rowReader) decode(ctx context.Context, m *kgo.Record, withKey bool) (key []byte, s schema, err error) {
	if r.schemas == nil {
		return nil, s, nil
	}
	value, hasSchema := frameOf(m.Value, m.Headers, valueSchemaHeader)
	key, err = r.schemas.decodeMessage(ctx, m, withKey)
	if hasSchema && value.err == nil {
		s = r.schemas.schemas[value.id]
	}
	switch {
	case r.onColumns == nil || r.envelopes != nil:
	case s.proto != nil:
		r.onColumns(s.proto.Columns(value.body))
	default:
		r.onColumns(s.columns)
	}
	return key, s, err
}

// appendMessage appends a message as a JSON line.
func (r *rowReader) appendMessage(ctx context.Context, lines []byte, m *kgo.Record) ([]byte, error) {
	if r.table != nil {
		lines, err := r.appendSample(ctx, lines, m)
		if r.onColumns != nil && r.envelopes != nil {
			r.onColumns(r.envelopes.Columns())
		}
		return lines, err
	}
	key, _, err := r.decode(ctx, m, r.columns.key != "")
	if err != nil {
		return lines, err
	}
	return r.columns.appendLine(lines, m, key), nil
}

// Types inspects the last typedOffsets offsets of at most typedPartitions partitions.
const typedPartitions, typedOffsets = 4, 100

// Types implements connector.Typed. It returns the columns that the Avro, Protobuf or Debezium schemas of the newest
// messages declare. All other columns are inferred from their values.
func (k *kafkaConnector) Types(ctx context.Context, e connector.Endpoint) (columns []connector.Column, err error) {
	p, err := parseEndpoint(e)
	if err != nil || p.registryURLs == nil && (p.table == nil || !p.table.isDebezium) {
		return nil, err
	}
	splits, err := k.Splits(ctx, e)
	if err != nil {
		return nil, err
	}
	add := func(declared []connector.Column) {
		for _, c := range declared {
			if i := slices.IndexFunc(columns, func(known connector.Column) bool { return known.Name == c.Name }); i >= 0 {
				columns[i] = c
			} else {
				columns = append(columns, c)
			}
		}
	}
	for _, split := range splits[:min(len(splits), typedPartitions)] {
		offsets, err := parseOffsetRange(split.Version)
		if err != nil {
			return nil, err
		}
		offsets.from = max(offsets.from, offsets.to-typedOffsets)
		if err := p.readRange(ctx, e.Auth, offsets, io.Discard, add); err != nil {
			return nil, err
		}
	}
	return columns, nil
}
