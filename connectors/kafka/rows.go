package kafka

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/runink/runink/pipeline/format/avro"
	"github.com/runink/runink/sdk/connector"
)

// forEachMessage calls f with the key, value and timestamp of each row's message. It rejects rows that are too
// large, that lack a required key, or that do not fit the schema.
func forEachMessage(ctx context.Context, p *parsedEndpoint, schema *encoder, pub connector.Publication, f func(key, value []byte, timestamp time.Time) error) error {
	keys := newKeyExtractor(p.keyColumn)
	split := func(line []byte) (key, row []byte, err error) {
		key, err = keys.extract(line)
		return key, line, err
	}
	if p.upsert != nil {
		split = p.upsert.split
	}
	for i, part := range pub.Parts {
		row := int64(0)
		if err := forEachLine(ctx, part, func(line []byte, timestamp time.Time) error {
			row++
			rejection := connector.Refused{Part: i, Row: row, Reason: reasonSchema}
			key, value, err := split(line)
			switch {
			case errors.Is(err, errOperation):
				rejection.Column, rejection.Reason = p.upsert.operation.column, "is not insert, update or delete"
			case err != nil:
				return err
			default:
				value, err = schema.encode(value)
			}
			if size := len(key) + len(value) + p.headerSize(); err == nil && size > p.maxMessageBytes {
				err = errTooLarge(size, p.maxMessageBytes)
				rejection.Reason = "too large for the topic"
			} else if err == nil && key == nil && p.compacted {
				err = errNoKey(p.keyColumn)
				rejection.Column, rejection.Reason = p.keyColumn, "is missing"
			}
			if err == nil {
				return f(key, value, timestamp)
			}
			rejection.Message = err.Error()
			if e, ok := errors.AsType[*avro.FieldError](err); ok {
				rejection.Column = e.Field
			}
			if pub.Refuse == nil {
				return rowError(rejection, err)
			}
			return pub.Refuse(rejection)
		}); err != nil {
			return err
		}
	}
	return nil
}

const reasonSchema = "does not fit the schema"

// rowError returns the error of an all-or-nothing sink. In a cluster, where viewers can read it, it omits the encoder's
// message, which may quote a value.
func rowError(r connector.Refused, cause error) error {
	place := fmt.Sprintf("row %d", r.Row)
	if r.Reason != reasonSchema || os.Getenv(connector.EgressEnv) == "" {
		return fmt.Errorf("%s: %w", place, cause)
	}
	if r.Column != "" {
		place += ", column " + r.Column
	}
	return connector.Invalid("use on_error=dlq to store the details with the row", "%s: %s", place, r.Reason)
}

// blockSize is the number of bytes read from a part at a time. A block stays in memory until the brokers have
// acknowledged all of its messages.
const blockSize = 256 << 10

// forEachLine calls f with each line of a part and the time at which the line's block was read. f may retain the
// line. The clock is read once per block, because reading it for every line would take 5% of the CPU time.
func forEachLine(ctx context.Context, part connector.Part, f func(line []byte, readAt time.Time) error) error {
	in := part.Reader(ctx)
	if _, err := io.CopyN(io.Discard, in, part.Header); err != nil {
		return err
	}
	size := blockSize
	if part.Size > 0 { // the size is known; streaming runs have many small parts
		size = int(min(blockSize, part.Size+1))
	}
	var partialLine []byte // the incomplete line at the end of the previous block
	for atEOF := false; !atEOF; {
		block := make([]byte, len(partialLine)+max(size, len(partialLine))) // doubling limits how often a long line is copied
		copy(block, partialLine)
		n, err := io.ReadFull(in, block[len(partialLine):])
		atEOF = errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
		if err != nil && !atEOF {
			return err
		}
		partialLine = block[:len(partialLine)+n]
		now := time.Now()
		for {
			i := bytes.IndexByte(partialLine, '\n')
			if i < 0 && (!atEOF || len(partialLine) == 0) {
				break
			}
			line := partialLine
			partialLine = nil
			if i >= 0 {
				line, partialLine = line[:i:i], line[i+1:]
			}
			if len(line) == 0 {
				continue
			}
			if err := f(line, now); err != nil {
				return err
			}
		}
	}
	return nil
}
