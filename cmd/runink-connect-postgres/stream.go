package main

import (
	"context"
	"fmt"
	"strings"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/runink/runink/sdk/connector"
)

// Stream implements connector.Streamer. The table is one split: first the rows that it had when the slot was made, then its
// changes by logical replication. A position is a place in the server's log between two transactions, and the table's shape.
func (d *database) Stream(ctx context.Context, e connector.Endpoint, feed *connector.Feed) error {
	p, err := locate(e)
	if err != nil {
		return err
	}
	if feed.Copy > 0 {
		return feed.Idle(ctx)
	}
	c, err := connect(ctx, &p, e.Auth)
	if err != nil {
		return err
	}
	defer closeNow(ctx, c)
	f := &follower{c: c, place: &p, feed: feed, slot: slotOf(feed.ID, e.Block)}
	return explain(f.follow(ctx, e.Auth), "follow %s", p.What())
}

// follower sends the rows of a table.
type follower struct {
	c       *pgx.Conn // for all but the replication
	place   *place
	feed    *connector.Feed
	slot    slot
	t       *followed
	columns []selected
}

// Both connections wait while the pipeline is behind. The server would apply policies for rows to the snapshot only: with
// row_security off, it refuses instead.
var followingSettings = strings.ReplaceAll(readingSettings, "SET LOCAL", "SET") +
	"; SET statement_timeout = 0; SET idle_in_transaction_session_timeout = 0; SET row_security = off"

func (f *follower) follow(ctx context.Context, auth string) (err error) {
	if _, err := f.c.Exec(ctx, followingSettings); err != nil {
		return err
	}
	if f.t, err = followable(ctx, f.c, f.place.Table); err != nil {
		return err
	}
	if f.columns, err = columnsOf(ctx, f.c, f.t.name()); err != nil {
		return err
	}
	replication, err := connectForReplication(ctx, f.place, auth)
	if err != nil {
		return err
	}
	defer closeNow(ctx, replication)
	if _, err := replication.Exec(ctx, followingSettings).ReadAll(); err != nil {
		return err
	}
	state, err := f.slot.idle(ctx, f.c)
	if err != nil {
		return err
	}
	if err := f.feed.Splits([]string{f.place.What()}); err != nil {
		return err
	}
	var from pglogrepl.LSN
	if position := f.feed.From[f.place.What()]; position != "" {
		from, err = f.resume(ctx, state, position)
	} else {
		from, err = f.begin(ctx, replication, state)
		state.confirmed = from
	}
	if err != nil {
		return err
	}
	if err = f.replicate(ctx, replication, from, state.confirmed); hasCode(err, noObject) {
		return f.errUnpublished()
	}
	return err
}

func (f *follower) position(at pglogrepl.LSN) string { return at.String() + " " + f.t.shape }

func parsePosition(position string) (at pglogrepl.LSN, shape string, err error) {
	text, shape, _ := strings.Cut(position, " ")
	if at, err = pglogrepl.ParseLSN(text); err != nil {
		return 0, "", fmt.Errorf("read the position %q: %w", position, err)
	}
	return at, shape, nil
}

// resume returns where to go on, if nothing is missing there.
func (f *follower) resume(ctx context.Context, state slotState, position string) (pglogrepl.LSN, error) {
	from, shape, err := parsePosition(position)
	if err != nil {
		return 0, err
	}
	if err := f.slot.check(state, from); err != nil {
		return 0, err
	}
	return from, f.unchanged(ctx, shape)
}

// unchanged refuses a table that has another shape, or that is not published. The changes do not tell of either.
func (f *follower) unchanged(ctx context.Context, shape string) error {
	now, err := followable(ctx, f.c, f.place.Table)
	if err != nil {
		return err
	}
	if now.shape != shape {
		return f.errChanged()
	}
	if _, all, err := f.slot.publishes(ctx, f.c, now.table); err != nil || all {
		return err
	}
	return f.errUnpublished()
}

func (f *follower) errUnpublished() error {
	return f.slot.broken("the publication %s was dropped or changed", f.slot)
}

func (f *follower) errChanged() error {
	return f.slot.broken("the columns of the table have changed since the stream began, or the table was made anew")
}

// begin makes the slot, and sends the rows that the table has before the slot's first change.
func (f *follower) begin(ctx context.Context, replication *pgconn.PgConn, state slotState) (pglogrepl.LSN, error) {
	// A slot keeps the server's log, so a user who cannot read the table must leave none behind.
	query := "SELECT " + selection(f.columns) + " FROM " + f.t.name()
	if _, err := f.c.Exec(ctx, query+" LIMIT 0"); err != nil {
		return 0, err
	}
	if err := f.slot.publish(ctx, f.c, f.t.table); err != nil {
		return 0, err
	}
	from, snapshot, err := f.slot.create(ctx, replication, state)
	if err != nil {
		return 0, err
	}
	if _, err := f.c.Exec(ctx, beginReading+"; SET TRANSACTION SNAPSHOT '"+snapshot+"'"); err != nil {
		return 0, err
	}
	if err := queryLines(ctx, f.c, query, lineFormOf(f.columns), func(lines []byte) error {
		return f.feed.Send(connector.Piece{Split: f.place.What(), Data: lines})
	}); err != nil {
		return 0, err
	}
	if _, err := f.c.Exec(ctx, "COMMIT"); err != nil {
		return 0, err
	}
	if err := f.unchanged(ctx, f.t.shape); err != nil {
		return 0, err
	}
	return from, f.feed.Send(connector.Piece{Split: f.place.What(), Position: f.position(from)})
}
