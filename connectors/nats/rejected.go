package nats

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/runink/runink/sdk/connector"
)

// rejectedRows collects the rows of a publication that are too large for a message. The client knows the server's
// size limit, but a stream can have a lower limit.
type rejectedRows struct {
	pub connector.Publication

	mu   sync.Mutex
	rows []connector.Refused
}

// messageID returns the message ID for a row. The stream drops a message whose ID it has already seen.
func (r *rejectedRows) messageID(part int, row int64) string {
	return fmt.Sprintf("%s/%d/%d", r.pub.ID, part, row)
}

// record adds the row with the given message ID if err means that the row is too large and the pipeline skips
// rejected rows. It reports whether it added the row.
func (r *rejectedRows) record(id string, err error) bool {
	if r.pub.Refuse == nil || !isTooLarge(err) {
		return false
	}
	fields := strings.Split(strings.TrimPrefix(id, r.pub.ID+"/"), "/")
	if len(fields) != 2 {
		return false
	}
	part, partErr := strconv.Atoi(fields[0])
	row, rowErr := strconv.ParseInt(fields[1], 10, 64)
	if partErr != nil || rowErr != nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rows = append(r.rows, connector.Refused{Part: part, Row: row, Reason: "too large for a message", Message: err.Error()})
	return true
}

// anyAccepted reports whether at least one row was not rejected.
func (r *rejectedRows) anyAccepted() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	rows := int64(0)
	for _, part := range r.pub.Parts {
		rows += part.Rows
	}
	return rows > int64(len(r.rows))
}

// report passes the rejected rows to the pipeline, in order.
func (r *rejectedRows) report() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.SortFunc(r.rows, func(a, b connector.Refused) int {
		return cmp.Or(cmp.Compare(a.Part, b.Part), cmp.Compare(a.Row, b.Row))
	})
	for _, row := range r.rows {
		if err := r.pub.Refuse(row); err != nil {
			return err
		}
	}
	return nil
}

// codeTooLarge is JetStream's error code for a message that exceeds the stream's max_msg_size.
const codeTooLarge jetstream.ErrorCode = 10054

func isTooLarge(err error) bool {
	e, ok := errors.AsType[*jetstream.APIError](err)
	return errors.Is(err, nats.ErrMaxPayload) || ok && e.ErrorCode == codeTooLarge
}
