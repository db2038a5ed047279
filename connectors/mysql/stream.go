package mysql

import (
	"cmp"
	"context"
	"slices"
	"time"

	gomysql "github.com/go-mysql-org/go-mysql/mysql"

	"github.com/runink/runink/sdk/connector"
)

var _ connector.Streamer = database{}

const (
	// logSplit is the name of the only split, which all tables share.
	logSplit = "the binary log"
	// defaultTimeout limits how long a connection may be silent, and how long a snapshot is retried.
	defaultTimeout = time.Minute
	// maxPieceSize is the limit that connector.Piece documents.
	maxPieceSize = 32 << 20
)

// cdcReader sends the snapshots and the changes of all tables of a feed. It runs in a single goroutine.
type cdcReader struct {
	endpoint *parsedEndpoint
	auth     string
	feed     *connector.Feed
	server   *server
	log      *binlog
	tables   []*followedTable
	pos      position

	changes  []connector.Changes     // not sent yet, in the order of tables
	tx       *transaction            // nil between transactions
	prepared map[string]*transaction // XA transactions that await their outcome, by XID
	// torn is true if the pipeline has seen only a part of a transaction, and the rest is withheld. No position is
	// sent until the tables are consistent again.
	torn bool
}

// followedTable is a source block.
type followedTable struct {
	*tableState
	source    connector.Table
	changes   *connector.Changes
	inspected bool // no statement has changed the definition since it was read from the catalog
	restarts  int  // snapshots that unlogged rows have made necessary since the tables were last consistent
	decoders  map[tableName]*logDecoder
	// hasUnloggedCascades is true once a cascade that the log lacks has caused a snapshot.
	hasUnloggedCascades bool
}

// Stream implements connector.Streamer, using change data capture.
func (d database) Stream(ctx context.Context, e connector.Endpoint, feed *connector.Feed) error {
	p, err := parseEndpoint(e)
	if err != nil {
		return err
	}
	if feed.Copy > 0 {
		return feed.Idle(ctx)
	}
	p.idleTimeout = cmp.Or(d.timeout, defaultTimeout)
	r := &cdcReader{endpoint: &p, auth: e.Auth, feed: feed, prepared: map[string]*transaction{}}
	if r.server, err = connectServer(ctx, &p, e.Auth); err == nil {
		defer r.server.disconnect()
		err = r.run(ctx)
	}
	return explain(err, "capture changes")
}

func (r *cdcReader) run(ctx context.Context) (err error) {
	if err := r.findStart(ctx); err != nil {
		return err
	}
	if err := r.loadTables(ctx); err != nil {
		return err
	}
	if r.log, err = r.openLog(ctx, r.pos.gtids); err != nil {
		return err
	}
	defer r.log.close()
	err = r.feed.Splits([]string{logSplit})
	for err == nil {
		if r.pos.Withheld {
			err = r.snapshot(ctx)
		} else {
			err = r.follow(ctx)
		}
	}
	return err
}

// findStart restores the stored position, or starts at the end of the log.
func (r *cdcReader) findStart(ctx context.Context) (err error) {
	stored := r.feed.From[logSplit]
	if stored == "" || !slices.ContainsFunc(r.feed.Tables, func(t connector.Table) bool { return !t.New }) {
		r.pos.Flavour = r.server.flavour()
		r.pos.gtids, err = r.server.executed(ctx)
		return err
	}
	if r.pos, err = parsePosition(stored); err != nil {
		return err
	}
	return r.checkHistory(ctx)
}

// loadTables matches the feed's tables with the position. A table needs a snapshot if it is new, or if the pipeline
// now reads a column that the stored rows lack.
func (r *cdcReader) loadTables(ctx context.Context) error {
	stored := r.pos.Tables
	r.pos.Tables, r.changes = map[string]*tableState{}, make([]connector.Changes, len(r.feed.Tables))
	for i, source := range r.feed.Tables {
		p, err := parseEndpoint(source.Endpoint)
		if err != nil {
			return err
		}
		name := r.server.canonical(p.tableName())
		if err := r.server.checkLogged(ctx, name.Database); err != nil {
			return err
		}
		t := &followedTable{tableState: stored[source.Block], source: source, changes: &r.changes[i], decoders: map[tableName]*logDecoder{}}
		if source.New || t.tableState == nil || t.Name != name {
			t.tableState = &tableState{Name: name}
			r.markStale(t)
		} else if slices.ContainsFunc(source.Wanted, func(c string) bool { return !hasField(t.Columns, c) && !slices.Contains(t.Absent, c) }) {
			r.markStale(t)
		}
		r.tables, r.pos.Tables[source.Block] = append(r.tables, t), t.tableState
	}
	return nil
}

// follow reads the log for about connector.AtEndEvery, or until a table needs a snapshot. It reports AtEnd if it
// reaches the position that the server had at the start. A heartbeat would not prove that, because heartbeats queue up
// under backpressure.
func (r *cdcReader) follow(ctx context.Context) error {
	end, err := r.server.executed(ctx)
	for start := time.Now(); err == nil && !r.pos.Withheld && time.Since(start) < connector.AtEndEvery; {
		if end != nil && r.pos.gtids.Contain(end) {
			end, err = nil, r.send(connector.Piece{AtEnd: true})
		} else {
			err = r.readTransaction(ctx)
		}
	}
	if err != nil {
		return err
	}
	return r.send(connector.Piece{})
}

// readUntil reads the log until the position includes target.
func (r *cdcReader) readUntil(ctx context.Context, target gomysql.GTIDSet) (err error) {
	for err == nil && !r.pos.gtids.Contain(target) {
		err = r.readTransaction(ctx)
	}
	return err
}

// readTransaction handles one transaction, or one event between transactions.
func (r *cdcReader) readTransaction(ctx context.Context) error {
	for more := true; more; more = r.tx != nil {
		e, err := r.log.next()
		if hasNumber(err, erLogUnavailable) {
			return errRereadNeeded("the server cannot continue after %q, because its binary log was purged or has a different history: %w", r.pos.gtids, err)
		}
		if err != nil {
			return err
		}
		if err := r.handle(ctx, e); err != nil {
			return err
		}
	}
	// Sending before the piece is full leaves room for the next transaction, so that most pieces have a position.
	if size := r.unsent(); size >= connector.PieceSize/2 || size > 0 && r.log.drained() {
		return r.send(connector.Piece{})
	}
	return nil
}

func (r *cdcReader) unsent() (size int) {
	for i := range r.changes {
		size += r.changes[i].Size()
	}
	return size
}

// send sends the collected changes with the current position.
func (r *cdcReader) send(p connector.Piece) (err error) {
	if !r.torn {
		if p.Position, err = r.pos.encode(); err != nil {
			return err
		}
	}
	return r.flush(p)
}

// flushIfFull is called after each row of t. It sends the collected changes without a position if they fill a piece.
func (r *cdcReader) flushIfFull(t *followedTable) error {
	switch size := r.unsent(); {
	case size > maxPieceSize:
		return connector.Invalid("leave the largest columns out of the source's contract", "a row of table %s is larger than %d MiB as JSON", t.Name, maxPieceSize>>20)
	case size >= connector.PieceSize:
		return r.flush(connector.Piece{})
	}
	return nil
}

func (r *cdcReader) flush(p connector.Piece) error {
	p.Split, p.Changes, p.Unordered = logSplit, r.changes, r.pos.Withheld
	err := r.feed.Send(p)
	for i := range r.changes {
		r.changes[i].Reset()
	}
	return err
}
