package sqlendpoint

import (
	"bufio"
	"encoding/binary"
	"fmt"
	"io"

	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/runink/runink/internal/units"
	"github.com/runink/runink/pipeline/sql/syntax"
)

// input reads a client's messages. It lets the decoder see only one at a time, so that it can skip one that is too large.
type input struct {
	*pgproto3.Backend
	buffered *bufio.Reader
	message  io.LimitedReader
}

const lengthSize = 4

func newInput(r io.Reader) *input {
	in := &input{buffered: bufio.NewReader(r)}
	in.message.R = in.buffered
	in.Backend = pgproto3.NewBackend(&in.message, nil)
	return in
}

// tooLarge is the error for a message that has been skipped.
type tooLarge struct {
	kind byte
	size int64
}

func (e *tooLarge) Error() string { return fmt.Sprintf("a message of %d bytes is too large", e.size) }

// refusal returns the error for a statement or parameters of that size.
func (e *tooLarge) refusal() error {
	return failure(codeTooLarge, "store long lists of values in a table, and join it",
		"the message has %d bytes, but the limit for a statement, and for its parameters, is %s", e.size, units.Size(syntax.MaxBytes))
}

func (in *input) receiveStartup() (pgproto3.FrontendMessage, error) {
	header, err := in.buffered.Peek(lengthSize)
	if err != nil {
		return nil, err
	}
	in.message.N = max(lengthSize, int64(binary.BigEndian.Uint32(header)))
	return in.ReceiveStartupMessage()
}

func (in *input) receive(limit int64) (pgproto3.FrontendMessage, error) {
	header, err := in.buffered.Peek(1 + lengthSize)
	if err != nil {
		return nil, err
	}
	kind, size := header[0], max(lengthSize, int64(binary.BigEndian.Uint32(header[1:])))
	in.message.N = 1 + size
	if size-lengthSize <= limit {
		return in.Receive()
	}
	if _, err := io.Copy(io.Discard, &in.message); err != nil {
		return nil, err
	}
	return nil, &tooLarge{kind, size}
}
