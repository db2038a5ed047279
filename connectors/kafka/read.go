package kafka

import (
	"context"
	"io"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/runink/runink/sdk/connector"
)

// flushSize is the number of bytes that are buffered before each write.
const flushSize = 64 << 10

// Read implements connector.Source.
func (*kafkaConnector) Read(ctx context.Context, e connector.Endpoint, split connector.Split, w io.Writer) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	offsets, err := parseOffsetRange(split.Version)
	if err != nil {
		return err
	}
	return p.readRange(ctx, e.Auth, offsets, w, nil)
}

// readRange connects and writes the messages of an offset range. onColumns is as in rowReader.
func (p *parsedEndpoint) readRange(ctx context.Context, auth string, offsets offsetRange, w io.Writer, onColumns func([]connector.Column)) error {
	if offsets.from >= offsets.to {
		return nil
	}
	s, ctx, err := open(ctx, p, auth)
	if err != nil {
		return err
	}
	defer s.Close()
	var schemas *registry
	if p.registryURLs != nil {
		if schemas, err = p.openRegistry(auth); err != nil {
			return err
		}
		defer schemas.close()
	}
	rows := p.newRowReader(schemas)
	rows.onColumns = onColumns
	return explain(ctx, s.copyRange(ctx, rows, offsets, w), "read %s", p.splitName(offsets.partition))
}

// copyRange writes the messages of an offset range.
func (s *session) copyRange(ctx context.Context, rows *rowReader, offsets offsetRange, w io.Writer) error {
	lines := make([]byte, 0, flushSize+4<<10)
	if err := s.eachInRange(ctx, rows.topic, offsets, func(m *kgo.Record) (err error) {
		if lines, err = rows.appendMessage(ctx, lines, m); err == nil && len(lines) >= flushSize {
			_, err = w.Write(lines)
			lines = lines[:0]
		}
		return err
	}); err != nil {
		return err
	}
	_, err := w.Write(lines)
	return err
}

// eachInRange visits the committed messages of an offset range.
func (s *session) eachInRange(ctx context.Context, topic string, offsets offsetRange, visit func(*kgo.Record) error) error {
	ctx, cancel := context.WithCancel(ctx)
	results := make(chan fetchResult)
	go (&fetcher{session: s, topic: topic, offsets: offsets}).fetchAll(ctx, results)
	defer func() {
		cancel()
		for range results { // wait for the fetcher to exit
		}
	}()
	messages := newBatchReader()
	for result := range results {
		if result.err != nil {
			return result.err
		}
		if err := messages.readResponse(result.FetchResponseTopicPartition, func(m *kgo.Record) error {
			if m.Offset < offsets.from || m.Offset >= offsets.to {
				return nil
			}
			return visit(m)
		}); err != nil {
			return err
		}
	}
	return nil
}
