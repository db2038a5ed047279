package postgres

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/sdk/connector"
)

// Stream implements connector.Streamer, using change data capture. The database's log is a single split, whatever the
// number of tables. It starts with a snapshot, and continues with the changes from logical replication.
func (d *database) Stream(ctx context.Context, e connector.Endpoint, feed *connector.Feed) error {
	f, err := d.newCDCReader(e, feed)
	if err != nil {
		return err
	}
	if feed.Copy > 0 {
		return feed.Idle(ctx)
	}
	if feed.Temporary && f.pos.lsn != 0 {
		return connector.Invalid("run the pipeline with --state DIR, which uses a persistent slot that survives lost connections",
			"capture changes: the connection was lost, and with it the temporary replication slot")
	}
	if f.conn, err = f.connect(ctx, false); err != nil {
		return err
	}
	defer closeNow(ctx, f.conn)
	return explain(f.run(ctx), "capture changes")
}

// Release implements connector.Releaser.
func (*database) Release(ctx context.Context, e connector.Endpoint, stream string) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	c, err := connect(ctx, &p, e.Auth)
	if err != nil {
		return err
	}
	defer closeNow(ctx, c)
	names, err := queryStrings(ctx, c, `SELECT name FROM (SELECT slot_name::text FROM pg_replication_slots WHERE database = current_database()
		UNION SELECT pubname::text FROM pg_publication) AS own(name) WHERE name = $1 OR name ~ $2`, string(slotOf(stream, e.Block)), "^"+slotPrefix(stream)+"[0-9a-f]{8}$")
	for _, name := range names {
		if err := slot(name).release(ctx, c); err != nil {
			return explain(err, "drop the replication slot and the publication %s", name)
		}
	}
	return explain(err, "list the replication slots")
}

// cdcReader sends the snapshots and the changes of the tables that share a slot.
type cdcReader struct {
	database *database
	feed     *connector.Feed
	split    string
	captures []*capture
	conn     *pgx.Conn // used for everything except replication
	pos      position  // the position after the data read so far

	// inconsistent is true if the rows read so far are not those of one point in the log, until a snapshot is read.
	inconsistent bool
	snapshot     *slotSnapshot // nil unless one is open

	// These fields describe the last check of the catalog.
	publication slotPublication
	checkedAt   time.Time
	checkedView visibility
	checkedLSN  pglogrepl.LSN

	relations map[uint32]*pglogrepl.RelationMessage // by leaf
	bindings  map[uint32][]*binding                 // a cache, by leaf
	queue     changeQueue
	changes   []connector.Changes // one for each capture
}

// hasRowStore is false for a plan of release 0.3, whose engine accepts only the JSON lines of one table.
func (f *cdcReader) hasRowStore() bool { return len(f.feed.Tables) > 0 }

func (d *database) newCDCReader(e connector.Endpoint, feed *connector.Feed) (_ *cdcReader, err error) {
	f := &cdcReader{database: d, feed: feed, split: "the log", relations: map[uint32]*pglogrepl.RelationMessage{}, bindings: map[uint32][]*binding{}}
	tables, name := feed.Tables, sharedSlotOf(feed.ID, e.Block)
	if !f.hasRowStore() {
		tables = []connector.Table{{Endpoint: e}}
	}
	f.changes = make([]connector.Changes, len(tables))
	for i, t := range tables {
		c := &capture{Table: t, reader: f, changes: &f.changes[i]}
		if c.endpoint, err = parseEndpoint(t.Endpoint); err != nil {
			return nil, err
		}
		f.captures = append(f.captures, c)
	}
	if own := f.captures[0].endpoint.SourceName(); !f.hasRowStore() || len(feed.From) > 0 && feed.From[f.split] == "" {
		f.split, name = own, slotOf(feed.ID, e.Block)
	}
	if text := feed.From[f.split]; text != "" {
		if f.pos, err = parsePosition(text); err != nil {
			return nil, err
		}
	}
	states := map[string]*tableState{}
	for _, c := range f.captures {
		if !c.New {
			c.state, states[c.Block] = f.pos.Tables[c.Block], f.pos.Tables[c.Block]
		}
	}
	f.pos.Slot, f.pos.Tables, f.pos.Initial = cmp.Or(f.pos.Slot, name), states, f.pos.Initial || f.pos.lsn == 0
	f.inconsistent = f.pos.Initial
	return f, nil
}

// cdcSettings disables timeouts, because both connections sit idle while the pipeline applies backpressure. It also
// turns row_security off, because the server would apply row security policies to the snapshot but not to the
// changes. With row_security off, the server returns an error instead of filtering rows. Compiling
// the catalog queries would take far longer than running them.
var cdcSettings = strings.ReplaceAll(readSettings, "SET LOCAL", "SET") + "; SET row_security = off; SET jit = off; " +
	disableTimeouts(false, "statement_timeout", "lock_timeout", "transaction_timeout", "idle_in_transaction_session_timeout", "idle_session_timeout")

func (f *cdcReader) connect(ctx context.Context, replication bool) (*pgx.Conn, error) {
	c, err := f.database.connectWatched(ctx, &f.captures[0].endpoint, f.captures[0].Auth, replication)
	if err != nil {
		return nil, err
	}
	if _, err := c.PgConn().Exec(ctx, cdcSettings).ReadAll(); err != nil {
		closeNow(ctx, c)
		return nil, err
	}
	return c, nil
}

func (f *cdcReader) run(ctx context.Context) error {
	// The application's writes come first, because the slot may be unusable too after an upgrade of the server. Without
	// the privilege, the run fails only if a table is blocked.
	if err := f.publishGeneratedColumns(ctx); err != nil && !hasCode(err, insufficientPrivilege) {
		return err
	}
	if err := f.unblockWrites(ctx); err != nil {
		return err
	}
	state, err := f.pos.Slot.awaitIdle(ctx, f.conn)
	if err == nil && f.pos.lsn != 0 {
		err = f.pos.Slot.check(state, f.pos.lsn)
	}
	if err != nil {
		return err
	}
	if err := f.checkCatalog(ctx); err != nil {
		return err
	}
	if err := f.warnOfUnusedTables(ctx); err != nil {
		return err
	}
	if err := f.releaseOwnSlots(ctx); err != nil {
		return err
	}
	replication, err := f.connect(ctx, true)
	if err != nil {
		return err
	}
	defer closeNow(ctx, replication)
	if err := f.feed.Splits([]string{f.split}); err != nil {
		return err
	}
	if f.pos.lsn == 0 {
		if err := f.start(ctx, replication.PgConn(), state); err != nil {
			return err
		}
		state.confirmed = f.pos.lsn
	} else if err := f.pos.Slot.enableFailover(ctx, replication.PgConn()); err != nil {
		return err
	}
	return f.replicate(ctx, replication.PgConn(), state.confirmed)
}

// releaseOwnSlots drops the separate slots that sources had before their state was dropped.
func (f *cdcReader) releaseOwnSlots(ctx context.Context) (err error) {
	for _, c := range f.captures {
		if c.New && err == nil {
			err = slotOf(f.feed.ID, c.Block).release(ctx, f.conn)
		}
	}
	return err
}

// start creates the slot, replacing any existing one, and sends the rows that precede its first change.
func (f *cdcReader) start(ctx context.Context, replication *pgconn.PgConn, state slotState) (err error) {
	if state.exists {
		if err := f.pos.Slot.drop(ctx, replication); err != nil {
			return err
		}
	}
	f.pos.lsn, err = f.createSlot(ctx, replication, f.pos.Slot, f.feed.Temporary)
	f.pos.LastCommit = commit{LSN: f.pos.lsn}
	if err != nil || f.snapshot == nil {
		return err
	}
	return f.readSnapshot(ctx)
}

// send completes p with the encoded changes and sends it. resumable adds the position.
func (f *cdcReader) send(p connector.Piece, resumable bool) (err error) {
	p.Split, p.Unordered, p.Consistent = f.split, f.inconsistent, resumable && !f.inconsistent
	if resumable {
		if p.Position, err = f.pos.encode(); err != nil {
			return err
		}
	}
	p.Data = f.captures[0].lines
	for _, c := range f.captures[1:] {
		if len(c.lines) > 0 {
			c.changes.Pass(c.lines)
		}
	}
	if f.hasRowStore() {
		p.Changes = f.changes
	}
	err = f.feed.Send(p)
	for _, c := range f.captures {
		c.lines = c.lines[:0]
		c.changes.Reset()
	}
	return err
}
