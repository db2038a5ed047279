package agent

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"net"
	"os"
	"strings"
	"time"

	"github.com/fluent/fluent-logger-golang/fluent"
	"github.com/tinylib/msgp/msgp"

	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
)

// fluentPatience is how long a receiver may take to accept a connection, or to acknowledge a batch, before
// TimeScale.
const fluentPatience = 30 * time.Second

// fluentReceiver sends batches of lines in the Forward protocol, version 1. The messages are those of Fluent's own
// library; its Logger is not used, because it waits for an acknowledgement of each single line. It is for one
// goroutine.
type fluentReceiver struct {
	address string // fluent://host:port
	within  time.Duration
	dial    dialFunc
	conn    net.Conn

	// halved is how often the size of a batch was halved. A receiver that is too slow for a full batch would otherwise
	// get the same batch for ever.
	halved           int
	records, message []byte // buffers
}

// batchLinesLog2 makes a full batch 4,096 lines.
const batchLinesLog2 = 12

// dialReceiver connects to the receiver of logs. The node of `runink dev` reaches the outside only by its relay.
func (a *Agent) dialReceiver(ctx context.Context, network, address string) (net.Conn, error) {
	if a.cfg.Relay == nil {
		return (&net.Dialer{}).DialContext(ctx, network, address)
	}
	d := &egress.Dialer{Hosts: []string{address}, Rules: egress.Rules{egress.Rule(address)}, Through: a.cfg.Relay}
	return d.Dial(ctx, address)
}

// send sends one batch from the beginning of text, and returns its length in text once the receiver has acknowledged
// it. After an error the lines may have arrived or not.
func (r *fluentReceiver) send(ctx context.Context, tag string, when time.Time, e *lineEncoder, text []byte) (sent int, err error) {
	lines := min(bytes.Count(text, []byte("\n"))+1, 1<<(batchLinesLog2-r.halved))
	records, entries := make([]msgp.Raw, lines), make([]fluent.Entry, 0, lines)
	r.records = r.records[:0]
	for line := range bytes.Lines(text) {
		i, begin := len(entries), len(r.records)
		if i == lines {
			break
		}
		r.records = e.appendRecord(r.records, bytes.TrimRight(line, "\r\n"))
		records[i] = r.records[begin:]
		entries = append(entries, fluent.Entry{Time: when.Unix(), Record: &records[i]})
		sent += len(line)
	}
	begin := time.Now()
	if err := r.exchange(ctx, tag, entries); err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) {
			r.halved = min(r.halved+3, batchLinesLog2)
		}
		return 0, errs.E(errs.Unavailable, "send logs to "+r.address, "%w", errors.Join(err, r.close()))
	}
	if sent < len(text) && time.Since(begin) < r.within/4 {
		r.halved = max(r.halved-1, 0)
	}
	return sent, nil
}

func (r *fluentReceiver) exchange(ctx context.Context, tag string, entries []fluent.Entry) error {
	ctx, cancel := context.WithTimeout(ctx, r.within)
	defer cancel()
	if r.conn == nil {
		var err error
		if r.conn, err = r.dial(ctx, "tcp", strings.TrimPrefix(r.address, "fluent://")); err != nil {
			r.conn = nil
			return err
		}
	}
	conn := r.conn
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) }) // fails only once it is closed
	defer stop()
	id := rand.Text()
	m := &fluent.Forward{Tag: tag, Entries: entries, Option: map[string]string{"chunk": id}}
	var err error
	if r.message, err = m.MarshalMsg(r.message[:0]); err != nil {
		return err
	}
	if _, err := conn.Write(r.message); err != nil {
		return err
	}
	var answer fluent.AckResp
	if err := answer.DecodeMsg(msgp.NewReader(conn)); err != nil {
		return err
	}
	if answer.Ack != id {
		return errs.E(errs.Corrupt, "", "it acknowledged %.40q, and %q was sent", answer.Ack, id)
	}
	return nil
}

func (r *fluentReceiver) close() error {
	if r.conn == nil {
		return nil
	}
	err := r.conn.Close()
	r.conn = nil
	return err
}
