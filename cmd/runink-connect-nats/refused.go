package main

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

// refusals are the rows of a publication that are too large for a message. The server has a limit, which its client
// knows, and a stream can have a smaller one.
type refusals struct {
	pub connector.Publication

	mu   sync.Mutex
	rows []connector.Refused
}

// id names the message of a row. The stream drops a message whose id it knows.
func (r *refusals) id(part int, row int64) string {
	return fmt.Sprintf("%s/%d/%d", r.pub.ID, part, row)
}

// take notes the row with that id if err says that it is too large, and the pipeline leaves such rows out.
func (r *refusals) take(id string, err error) bool {
	if r.pub.Refuse == nil || !tooLarge(err) {
		return false
	}
	place := strings.Split(strings.TrimPrefix(id, r.pub.ID+"/"), "/")
	if len(place) != 2 {
		return false
	}
	part, perr := strconv.Atoi(place[0])
	row, rerr := strconv.ParseInt(place[1], 10, 64)
	if perr != nil || rerr != nil {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rows = append(r.rows, connector.Refused{Part: part, Row: row, Reason: "too large for a message", Message: err.Error()})
	return true
}

// spared reports whether some row was not refused.
func (r *refusals) spared() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	rows := int64(0)
	for _, part := range r.pub.Parts {
		rows += part.Rows
	}
	return rows > int64(len(r.rows))
}

// report names the rows to the pipeline, in their order.
func (r *refusals) report() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.SortFunc(r.rows, func(a, b connector.Refused) int {
		return cmp.Or(cmp.Compare(a.Part, b.Part), cmp.Compare(a.Row, b.Row))
	})
	for _, x := range r.rows {
		if err := r.pub.Refuse(x); err != nil {
			return err
		}
	}
	return nil
}

// codeTooLarge is the code of JetStream for a message above the max_msg_size of its stream.
const codeTooLarge jetstream.ErrorCode = 10054

func tooLarge(err error) bool {
	e, ok := errors.AsType[*jetstream.APIError](err)
	return errors.Is(err, nats.ErrMaxPayload) || ok && e.ErrorCode == codeTooLarge
}
