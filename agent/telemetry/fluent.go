package telemetry

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"strings"
	"time"

	"github.com/fluent/fluent-logger-golang/fluent"
	"github.com/tinylib/msgp/msgp"

	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/authorities"
)

// fluentTimeout is how long a receiver may take to accept a connection or acknowledge a batch. It is multiplied by
// TimeScale.
const fluentTimeout = 30 * time.Second

// Receiver is where logs are forwarded to.
type Receiver struct {
	Address string // fluent+tls://host:port or fluent://host:port; empty for none
	CA      string // PEM; if empty, the public roots verify a receiver with TLS
}

// fluentClient sends batches of lines using version 1 of the Fluent Forward protocol. It uses the message types of
// Fluent's own library, but not its Logger, which waits for an acknowledgement after every line. It is not safe for
// concurrent use.
type fluentClient struct {
	receiver Receiver
	timeout  time.Duration
	dial     dialFunc
	conn     net.Conn

	// halvings is the number of times that the batch size has been halved. Without halving, a receiver that is too
	// slow for a full batch would be sent the same batch forever.
	halvings         int
	records, message []byte // reused buffers
}

// batchLinesLog2 is the base-2 logarithm of the size of a full batch, 4,096 lines.
const batchLinesLog2 = 12

// dialReceiver connects to the log receiver. A `runink dev` node can reach the outside only through its relay.
func (ls *Logs) dialReceiver(ctx context.Context, network, address string) (net.Conn, error) {
	if ls.cfg.Relay == nil {
		return (&net.Dialer{}).DialContext(ctx, network, address)
	}
	d := &egress.Dialer{Hosts: []string{address}, Rules: egress.Rules{egress.Rule(address)}, Relay: ls.cfg.Relay}
	return d.Dial(ctx, address)
}

// send sends one batch of lines from the start of text, waits for the acknowledgement, and returns the number of
// bytes of text that it consumed. After an error, the lines may or may not have been delivered.
func (r *fluentClient) send(ctx context.Context, tag string, timestamp time.Time, e *lineEncoder, text []byte) (sent int, err error) {
	lines := min(bytes.Count(text, []byte("\n"))+1, 1<<(batchLinesLog2-r.halvings))
	records, entries := make([]msgp.Raw, lines), make([]fluent.Entry, 0, lines)
	r.records = r.records[:0]
	for line := range bytes.Lines(text) {
		i, begin := len(entries), len(r.records)
		if i == lines {
			break
		}
		r.records = e.appendRecord(r.records, bytes.TrimRight(line, "\r\n"))
		records[i] = r.records[begin:]
		entries = append(entries, fluent.Entry{Time: timestamp.Unix(), Record: &records[i]})
		sent += len(line)
	}
	begin := time.Now()
	if err := r.exchange(ctx, tag, entries); err != nil {
		if errors.Is(err, os.ErrDeadlineExceeded) {
			r.halvings = min(r.halvings+3, batchLinesLog2)
		}
		return 0, errs.E(errs.Unavailable, "send logs to "+r.receiver.Address, "%w", errors.Join(err, r.close()))
	}
	if sent < len(text) && time.Since(begin) < r.timeout/4 {
		r.halvings = max(r.halvings-1, 0)
	}
	return sent, nil
}

func (r *fluentClient) exchange(ctx context.Context, tag string, entries []fluent.Entry) error {
	ctx, cancel := context.WithTimeout(ctx, r.timeout)
	defer cancel()
	if r.conn == nil {
		var err error
		if r.conn, err = r.connect(ctx); err != nil {
			r.conn = nil
			return err
		}
	}
	conn := r.conn
	if err := conn.SetDeadline(time.Time{}); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Unix(1, 0)) }) // fails only if conn is already closed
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
	var ack fluent.AckResp
	if err := ack.DecodeMsg(msgp.NewReader(conn)); err != nil {
		return err
	}
	if ack.Ack != id {
		return errs.E(errs.Corrupt, "", "the receiver acknowledged chunk %.40q instead of %q", ack.Ack, id)
	}
	return nil
}

func (r *fluentClient) connect(ctx context.Context) (net.Conn, error) {
	scheme, address, _ := strings.Cut(r.receiver.Address, "://")
	conn, err := r.dial(ctx, "tcp", address)
	if err != nil || scheme == "fluent" {
		return conn, err
	}
	host, _, hostErr := net.SplitHostPort(address)
	roots, err := authorities.Pool(r.receiver.CA)
	if err := cmp.Or(hostErr, err); err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return tls.Client(conn, &tls.Config{ServerName: host, RootCAs: roots, MinVersion: tls.VersionTLS12}), nil // The first write does the handshake.
}

func (r *fluentClient) close() error {
	if r.conn == nil {
		return nil
	}
	err := r.conn.Close()
	r.conn = nil
	return err
}
