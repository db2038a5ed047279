package postgres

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

// watchdogInterval is how often a watchdog checks its connection. The connection is closed if three consecutive
// checks find no progress.
const watchdogInterval = 10 * time.Second

var errStalled = errors.New("the connection has stalled: no data has arrived, and the server is not running a statement for it")

// watchdog closes a streaming run's connection if a proxy or firewall has stopped forwarding its traffic. A deadline
// would not work, because a statement may wait indefinitely for a lock or for other transactions. Instead, the
// watchdog opens a second connection and asks the server whether the session is still active.
type watchdog struct {
	probe    *pgconn.Config
	interval time.Duration

	r         io.Reader
	w         io.Writer
	waiting   atomic.Int32 // reads and writes in progress
	completed atomic.Int64 // number of completed reads and writes
	stalled   atomic.Bool
}

// newWatchdog installs a watchdog in cfg. The watchdog intercepts traffic above TLS and above the driver's
// background reads, so a read in progress means that a caller is waiting for a response.
func newWatchdog(cfg *pgconn.Config, interval time.Duration) *watchdog {
	d := &watchdog{probe: cfg.Copy(), interval: interval}
	delete(d.probe.RuntimeParams, "replication")
	cfg.BuildFrontend = func(r io.Reader, w io.Writer) *pgproto3.Frontend {
		d.r, d.w = r, w
		return pgproto3.NewFrontend(d, d)
	}
	return d
}

// Read implements io.Reader.
func (d *watchdog) Read(p []byte) (int, error) { return d.track(d.r.Read, p) }

// Write implements io.Writer.
func (d *watchdog) Write(p []byte) (int, error) { return d.track(d.w.Write, p) }

func (d *watchdog) track(op func([]byte) (int, error), p []byte) (int, error) {
	d.waiting.Add(1)
	n, err := op(p)
	d.completed.Add(1)
	d.waiting.Add(-1)
	if err != nil && d.stalled.Load() {
		err = errStalled
	}
	return n, err
}

// start monitors a connection until it is closed or ctx is done.
func (d *watchdog) start(ctx context.Context, c *pgconn.PgConn) error {
	queryCtx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	// Identify this connection's server session. Behind a connection pooler, the backend PID differs from the one
	// reported at login, and statements may run in any session. In that case, session stays nil.
	results, err := c.Exec(queryCtx, "SELECT pid, extract(epoch FROM backend_start) FROM pg_stat_activity WHERE pid = pg_backend_pid()").ReadAll()
	var session [][]byte
	switch _, refused := errors.AsType[*pgconn.PgError](err); {
	case refused: // This user is not allowed to see the server's sessions.
	case err != nil:
		return err
	case len(results[0].Rows) == 1 && string(results[0].Rows[0][0]) == strconv.FormatUint(uint64(c.PID()), 10):
		session = results[0].Rows[0]
	}
	go d.run(ctx, c.Conn(), c.CleanupDone(), session)
	return nil
}

func (d *watchdog) run(ctx context.Context, conn io.Closer, closed <-chan struct{}, session [][]byte) {
	const firstProbe, lastProbe = 2, 3 // probe twice, because a response may be in flight during one probe
	for checks, lastCompleted := 0, int64(-1); ; {
		select {
		case <-time.After(d.interval):
		case <-closed:
			return
		case <-ctx.Done():
			return
		}
		if completed := d.completed.Load(); completed != lastCompleted || d.waiting.Load() == 0 {
			checks, lastCompleted = 0, completed
		}
		if d.waiting.Load() == 0 {
			continue
		}
		checks++
		if checks >= firstProbe && d.mayBeActive(ctx, session, checks == lastProbe) {
			checks = firstProbe - 1
		}
		if checks == lastProbe {
			d.stalled.Store(true)
			_ = conn.Close() // The blocked caller gets errStalled, which is more informative.
			return
		}
	}
}

// mayBeActive reports whether the server may still be running a statement for session. session is nil if the backend
// is unknown. If terminate is true, an inactive session is terminated, to free its replication slot and locks for
// the next connection.
func (d *watchdog) mayBeActive(ctx context.Context, session [][]byte, terminate bool) bool {
	ctx, cancel := context.WithTimeout(ctx, max(d.interval, time.Second))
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
		FROM pg_stat_activity WHERE pid = $1 AND extract(epoch FROM backend_start)::text = $2`, [][]byte{session[0], session[1], strconv.AppendBool(nil, terminate)}, nil, nil, nil).Read()
	return result.Err == nil && len(result.Rows) == 1 && string(result.Rows[0][0]) == "working"
}
