package kafka

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/connectors/kafka/debezium"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/types/rawjson"
	"github.com/runink/runink/sdk/connector"
)

// tableOptions holds the options of a source with changes=, which reads a topic as a table with one row per key.
type tableOptions struct {
	isDebezium         bool
	operation          keyExtractor // the column that the engine adds
	encodings          debezium.Schema
	unavailable        string
	splitsTransactions bool
	transactionTopic   string
	sendsTimes         bool
}

// parseTableOptions returns nil for a source without changes=.
func parseTableOptions(e connector.Endpoint) (t *tableOptions, err error) {
	changes := e.Options[optionChanges]
	t = &tableOptions{sendsTimes: e.Usage.CommitTimes, isDebezium: changes == "debezium", operation: newKeyExtractor(cmp.Or(e.Options[optionOperation], "op")), unavailable: e.Options[optionUnavailable]}
	for _, name := range []string{optionEncodings, optionUnavailable, optionTransactionTopic} {
		if e.Options[name] != "" && !t.isDebezium {
			return nil, connector.InvalidField(name, "add changes=debezium, or remove this option", "%s= applies only to Debezium's events", name)
		}
	}
	t.transactionTopic, t.splitsTransactions = e.Options[optionTransactionTopic], e.Options[optionTransactions] == "split"
	switch {
	case e.Options[optionTransactions] != "" && (changes == "" || !t.splitsTransactions):
		return nil, connector.InvalidField(optionTransactions, "write transactions=split together with changes=, or remove this option", "invalid use of transactions=")
	case changes == "" && e.Options[optionOperation] != "":
		return nil, connector.InvalidField(optionOperation, "add changes=upsert, or remove this option", "a source has operations only with changes=")
	case changes == "":
		return nil, nil
	case changes != "upsert" && !t.isDebezium:
		return nil, connector.InvalidField(optionChanges, "use upsert or debezium", "invalid value %q for changes=", changes)
	case !e.Follow:
		return nil, connector.InvalidField(optionChanges, "add follow=true", "only a streaming run can read a topic as a table")
	case cmp.Or(e.Options[optionFrom], earliest) != earliest:
		return nil, connector.InvalidField(optionFrom, "remove from=", "a table needs all messages of its topic")
	case strings.HasPrefix(t.unavailable, "hex:"):
		return nil, connector.InvalidField(optionUnavailable, "configure Debezium with a text as the placeholder", "a hexadecimal placeholder is not supported")
	}
	if text := e.Options[optionEncodings]; text != "" {
		if t.encodings, err = debezium.Declare(text); err != nil {
			return nil, connector.InvalidField(optionEncodings, `write encodings=["price=Decimal(2)", "created=MicroTimestamp"]`, "%w", err)
		}
	}
	return t, nil
}

// change returns the key of a message and its effect on the table. Both are valid until the next call. A value that
// cannot be decoded becomes the key's row, which the pipeline then rejects.
func (r *rowReader) change(ctx context.Context, m *kgo.Record) (key []byte, e debezium.Event, err error) {
	jsonKey, valueSchema, err := r.decode(ctx, m, true)
	if err != nil {
		return nil, e, err
	}
	if r.envelopes != nil && jsonKey == nil && json.Valid(m.Key) {
		jsonKey, _ = debezium.Unwrap(oneLine(m.Key))
	}
	key = m.Key
	if jsonKey != nil {
		key = jsonKey
	}
	if e, err = r.event(m.Value, valueSchema); err == nil && e.Row != nil {
		m.Value = e.Row
		r.row = r.columns.appendLine(r.row[:0], m, jsonKey)
		e.Row = r.row[:len(r.row)-1]
		err = r.checkNoOperation(e.Row)
	}
	if err == nil && (key == nil || string(jsonKey) == "null") && e.Action != debezium.Truncate && e.Action != debezium.Ignore {
		err = connector.Invalid("produce every message with a key; for a table without a primary key, set Debezium's message.key.columns", "it has no key")
	}
	if err != nil {
		err = fmt.Errorf("the message at offset %d: %w", m.Offset, err)
	}
	return key, e, err
}

func (r *rowReader) event(value []byte, s schema) (debezium.Event, error) {
	switch line := oneLine(value); {
	case value == nil:
		return debezium.Event{Action: debezium.Delete}, nil
	case len(line) == 0 || r.envelopes != nil && (line[0] == '"' || !json.Valid(line)):
		return debezium.Event{Action: debezium.Put, Row: appendBytes(nil, value)}, nil
	case r.envelopes == nil:
		return debezium.Event{Action: debezium.Put, Row: r.project(line)}, nil
	default:
		return r.envelopes.Parse(line, s.envelope)
	}
}

// keepOnly leaves the columns that the pipeline does not read out of a table's rows, and so out of its checkpoints.
func (r *rowReader) keepOnly(wanted []string) {
	const maxCached = 4096
	cache := map[string]bool{}
	r.omit = func(column string) bool {
		omit, known := cache[column]
		if !known {
			omit = !plan.MatchesColumn(column, wanted)
		}
		if !known && len(cache) < maxCached {
			cache[column] = omit
		}
		return omit
	}
	if r.envelopes != nil {
		r.envelopes.Omit = r.omit
	}
}

func (r *rowReader) project(row []byte) []byte {
	if r.omit == nil || row[0] != '{' || !json.Valid(row) {
		return row
	}
	kept := append(make([]byte, 0, len(row)), '{')
	rawjson.Members(row, func(name, value []byte) bool {
		if bytes.IndexByte(name, '\\') >= 0 || !r.omit(string(name[1:len(name)-1])) {
			kept = appendMember(kept, name, value)
		}
		return true
	})
	return append(kept, '}')
}

func (r *rowReader) checkNoOperation(row []byte) error {
	operation := &r.table.operation
	if !bytes.Contains(row, operation.quoted) {
		return nil
	}
	if value, err := operation.rawValue(row); err == nil && value != nil { // the pipeline rejects a malformed row
		return connector.InvalidField(optionOperation, "name the source's own column with operation=NAME, or use changes=debezium for Debezium's events", "its row already has a column %s", operation.column)
	}
	return nil
}

// appendSample appends the row that a message inserts, if any, for the compiler to infer the columns from.
func (r *rowReader) appendSample(ctx context.Context, lines []byte, m *kgo.Record) ([]byte, error) {
	_, e, err := r.change(ctx, m)
	if err != nil || !json.Valid(e.Row) || e.Row[0] != '{' {
		return lines, err
	}
	lines = append(lines, bytes.TrimSpace(e.Row[:len(e.Row)-1])...)
	return append(appendMember(lines, r.table.operation.quoted, []byte(`"insert"`)), '}', '\n'), nil
}

// addChange adds a message to the changes of the next piece.
func (r *brokerReader) addChange(ctx context.Context, t *partitionTail, m *kgo.Record) error {
	key, e, err := r.rows.change(ctx, m)
	if err != nil || !t.table.needsApplying(m, key) {
		return err
	}
	if e.Tagged && r.watchesForTransactions() {
		return errTransactional
	}
	t.table.checkPlacement(r.endpoint.topic, m, r.origin.partitions)
	if e.Action != debezium.Ignore && e.Action != debezium.Truncate {
		if err := r.checkKeySchema(t.table, m); err != nil {
			return err
		}
	}
	if r.endpoint.table.sendsTimes {
		r.changes.SetTime(m.Timestamp)
	}
	switch e.Action {
	case debezium.Ignore:
	case debezium.Put:
		r.changes.Put(key, e.Row)
	case debezium.Delete:
		r.changes.Delete(key)
	case debezium.Patch:
		if t.table.incomplete {
			return connector.Invalid(debezium.UnavailableHint, "the message at offset %d lacks the unchanged value of column %s, and Kafka has removed unread messages that may have held it", m.Offset, e.Unavailable)
		}
		r.changes.Patch(key, key, e.Row)
	case debezium.Truncate:
		const hint = "give the table a topic of its own with one partition, and take a new snapshot"
		if r.origin.partitions > 1 {
			return connector.Invalid(hint, "the message at offset %d truncates the table, but its order relative to the other partitions is unknown", m.Offset)
		}
		if !strings.HasSuffix(r.endpoint.topic, e.Table) {
			return connector.Invalid(hint, "the message at offset %d truncates table %s, but the topic has another name, and may also hold other tables", m.Offset, e.Table)
		}
		r.changes.Truncate()
	}
	return nil
}
