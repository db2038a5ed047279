package main

import (
	"context"
	"errors"
	"io"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"
)

// silenceCheck is how often a watchdog looks at its connection. It closes a silent one at the third look.
const silenceCheck = 10 * time.Second

var errSilent = errors.New("the connection is silent: nothing has arrived on it, and the server is not working for it")

// watchdog closes a connection of a streaming run that a proxy or a firewall has stopped forwarding. A deadline cannot do that,
// because a statement may wait for a lock or for other transactions for any time. So the watchdog asks the server, over another
// connection, whether the session is still working.
type watchdog struct {
	probe *pgconn.Config
	every time.Duration

	r       io.Reader
	w       io.Writer
	waiting atomic.Int32 // reads and writes in progress
	done    atomic.Int64 // counts those that have ended
	silent  atomic.Bool
}

// newWatchdog prepares a configuration. The watchdog sees the traffic above TLS and above the driver's background reads, so a
// read in progress means that somebody waits for an answer.
func newWatchdog(cfg *pgconn.Config, every time.Duration) *watchdog {
	d := &watchdog{probe: cfg.Copy(), every: every}
	delete(d.probe.RuntimeParams, "replication")
	cfg.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		d.r, d.w = r, w
		return pgproto3.NewFrontend(d, d)
	}
	return d
}

// Read implements io.Reader.
func (d *watchdog) Read(p []byte) (int, error) { return d.watched(d.r.Read, p) }

// Write implements io.Writer.
func (d *watchdog) Write(p []byte) (int, error) { return d.watched(d.w.Write, p) }

func (d *watchdog) watched(move func([]byte) (int, error), p []byte) (int, error) {
	d.waiting.Add(1)
	n, err := move(p)
	d.done.Add(1)
	if d.waiting.Add(-1); err != nil && d.silent.Load() {
		err = errSilent
	}
	return n, err
}

// start watches a connection until it is closed or ctx ends.
func (d *watchdog) start(ctx context.Context, c *pgconn.PgConn) error {
	asking, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	// Behind a pooler the number of the session is another one, and its statements go to any session.
	results, err := c.Exec(asking, "SELECT pid, extract(epoch FROM backend_start) FROM pg_stat_activity WHERE pid = pg_backend_pid()").ReadAll()
	var session [][]byte
	switch _, refused := errors.AsType[*pgconn.PgError](err); {
	case refused: // The server does not show its sessions to this user.
	case err != nil:
		return err
	case len(results[0].Rows) == 1 && string(results[0].Rows[0][0]) == strconv.FormatUint(uint64(c.PID()), 10):
		session = results[0].Rows[0]
	}
	go d.run(ctx, c.Conn(), c.CleanupDone(), session)
	return nil
}

func (d *watchdog) run(ctx context.Context, conn io.Closer, closed <-chan struct{}, session [][]byte) {
	const firstProbe, lastProbe = 2, 3 // two, because an answer may be on its way during one
	for looks, done := 0, int64(-1); ; {
		select {
		case <-time.After(d.every):
		case <-closed:
			return
		case <-ctx.Done():
			return
		}
		if now := d.done.Load(); now != done || d.waiting.Load() == 0 {
			looks, done = 0, now
		}
		if d.waiting.Load() == 0 {
			continue
		}
		if looks++; looks >= firstProbe && d.working(ctx, session, looks == lastProbe) {
			looks = firstProbe - 1
		}
		if looks == lastProbe {
			d.silent.Store(true)
			_ = conn.Close() // Whoever waits gets errSilent, which says more.
			return
		}
	}
}

// working reports whether the server may be working for a session, which is nil if it is not known. With end, it ends a
// session that is not working, so that its slot and its locks are free for the next connection.
func (d *watchdog) working(ctx context.Context, session [][]byte, end bool) bool {
	ctx, cancel := context.WithTimeout(ctx, max(d.every, time.Second))
	defer cancel()
	c, err := pgconn.ConnectConfig(ctx, d.probe)
	if err != nil {
		_, answered := errors.AsType[*pgconn.PgError](err)
		return answered
	}
	defer closeNow(ctx, c)
	if session == nil {
		return true
	}
	result := c.ExecParams(ctx, `SELECT CASE WHEN state NOT LIKE 'idle%' AND coalesce(wait_event_type, '') NOT IN ('Client', 'Activity') THEN 'working'
			WHEN $3 THEN pg_terminate_backend(pid)::text END
		FROM pg_stat_activity WHERE pid = $1 AND extract(epoch FROM backend_start)::text = $2`, [][]byte{session[0], session[1], strconv.AppendBool(nil, end)}, nil, nil, nil).Read()
	return result.Err == nil && len(result.Rows) == 1 && string(result.Rows[0][0]) == "working"
}
