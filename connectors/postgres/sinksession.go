package postgres

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk/connector"
)

// sinkSession is the connection on which one or more sinks of a database are written.
type sinkSession struct {
	conn    *pgx.Conn
	group   string             // see parsedEndpoint.sinkGroup
	writers map[string]*writer // by block

	takeoverDelay time.Duration
}

// newSession connects to a sink's database. The caller must close the connection.
func (d *database) newSession(ctx context.Context, e connector.Endpoint) (*sinkSession, error) {
	endpoint, err := parseEndpoint(e)
	if err != nil {
		return nil, err
	}
	s := &sinkSession{group: endpoint.sinkGroup(), writers: map[string]*writer{}, takeoverDelay: cmp.Or(d.takeoverDelay, takeoverDelay)}
	if e.Follow {
		s.conn, err = d.connectWatched(context.WithoutCancel(ctx), &endpoint, e.Auth, false) // The connection is reused for the next publication.
	} else {
		s.conn, err = connect(ctx, &endpoint, e.Auth)
	}
	return s, err
}

// writerFor returns the writer of a sink. On first use it creates the ledger, so no transaction may be open.
func (s *sinkSession) writerFor(ctx context.Context, e connector.Endpoint, p *connector.Publication) (*writer, error) {
	if w := s.writers[e.Block]; w != nil {
		return w, nil
	}
	w, err := s.newWriter(ctx, e)
	if err == nil && !p.AtLeastOnce {
		err = w.explain(ledgerOf(p).ensure(ctx, s.conn, w.table))
	}
	if err == nil {
		err = w.explain(w.startClaims(ctx, p))
	}
	if err == nil {
		s.writers[e.Block] = w
	}
	return w, err
}

// beginWriting starts a transaction in which values parse the same way regardless of the server's configuration. Its
// keepalive settings let the server detect a dead client machine within a minute. Until then, the dead client's
// transaction blocks other writers of the table.
const beginWriting = `BEGIN ISOLATION LEVEL READ COMMITTED; SET LOCAL TimeZone = 'UTC'; SET LOCAL DateStyle = 'ISO'; SET LOCAL IntervalStyle = 'postgres';
	SET LOCAL tcp_keepalives_idle = 30; SET LOCAL tcp_keepalives_interval = 10; SET LOCAL tcp_keepalives_count = 3`

// begin opens the transaction for a group of publications.
func (s *sinkSession) begin(ctx context.Context, group []connector.SinkPublication) (writes []*tableWrite, err error) {
	if len(s.writers) == 0 { // An earlier publisher's locks could keep this one from inspecting the tables.
		if err := s.lockPublications(ctx, group); err != nil {
			return nil, err
		}
	}
	for _, member := range group {
		w, err := s.writerFor(ctx, member.Endpoint, &member.Publication)
		if err != nil {
			return nil, err
		}
		writes = append(writes, &tableWrite{writer: w, Publication: &member.Publication})
	}
	if _, err := s.conn.Exec(ctx, beginWriting); err != nil {
		return nil, explainWrites(err, writes)
	}
	if err := s.lockPublications(ctx, group); err != nil {
		return nil, err
	}
	return writes, eachWrite(writes, func(w *tableWrite) error { return w.checkUnaltered(ctx) })
}

// publish writes and records the publications that the ledger does not have yet, and commits.
func (s *sinkSession) publish(ctx context.Context, writes []*tableWrite) error {
	var pending []*tableWrite
	err := eachWrite(writes, func(w *tableWrite) error {
		if !w.AtLeastOnce {
			if rejected, done, err := findPublication(ctx, s.conn, w.table, w.Publication); done || err != nil {
				w.rejected = rejected
				return err
			}
		}
		pending = append(pending, w)
		if err := w.addCarriedColumns(ctx); err != nil {
			return err
		}
		if err := w.findTruncate(ctx); err != nil {
			return err
		}
		if err := w.saveDoubtfulKeys(ctx); err != nil {
			return err
		}
		return w.warnAboutEarlierRows(ctx)
	})
	if err != nil {
		return err
	}
	if err := s.write(ctx, pending); err != nil {
		return err
	}
	tag, err := s.conn.Exec(ctx, "COMMIT")
	if err == nil && tag.String() != "COMMIT" {
		err = pgx.ErrTxCommitRollback
	}
	return explainWrites(err, writes)
}

// warnAboutEarlierRows warns if a new stream of changes starts on a table that has rows, as after its state was lost.
func (w *tableWrite) warnAboutEarlierRows(ctx context.Context) error {
	if w.Series == "" || w.Follows || w.AtLeastOnce || w.endpoint.operation == "" || w.isComplete() {
		return nil
	}
	var hasRows bool
	err := w.conn.QueryRow(ctx, "SELECT EXISTS (SELECT FROM "+w.table.name()+")").Scan(&hasRows)
	if hasRows {
		fmt.Fprintf(os.Stderr, "warning: table %s has rows from before this stream, which stay even if the source has deleted them; --reread deletes those that this pipeline wrote\n", w.endpoint.Table)
	}
	return err
}

func (s *sinkSession) write(ctx context.Context, writes []*tableWrite) error {
	linked, independent, err := findLinked(ctx, s.conn, writes)
	if err != nil {
		return explainWrites(err, writes)
	}
	if err := linked.write(ctx); err != nil {
		return err
	}
	if err := eachWrite(independent, func(w *tableWrite) error { return w.write(ctx) }); err != nil {
		return err
	}
	return eachWrite(writes, func(w *tableWrite) error {
		if err := w.checkSomeWritten(); err != nil {
			return err
		}
		if err := w.settleClaims(ctx); err != nil || w.AtLeastOnce {
			return err
		}
		return recordPublication(ctx, s.conn, w.table, w.Publication, w.rejected)
	})
}

// eachWrite calls fn for each write until it fails, and adds the table's name to the error.
func eachWrite(writes []*tableWrite, fn func(*tableWrite) error) error {
	for _, w := range writes {
		if err := fn(w); err != nil {
			return w.explain(err)
		}
	}
	return nil
}

// explainWrites is like writer.explain for an error that concerns all of the writes.
func explainWrites(err error, writes []*tableWrite) error {
	if len(writes) == 1 {
		return writes[0].explain(err)
	}
	names := slicesx.Map(writes, func(w *tableWrite) string { return w.endpoint.Table })
	return explain(err, "write tables %s", strings.Join(names, ", "))
}
