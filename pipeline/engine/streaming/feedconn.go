package streaming

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/sdk/connector/wire"
)

// Sharer is a Feeder whose rows another source's feed can deliver.
type Sharer interface {
	// Share releases whatever the source has open, and returns its encoded connector.Endpoint.
	Share() (json.RawMessage, error)
}

// feedConn is one running Feeder and the sources that it serves. Every source receives every position, except those of
// another source's own splits. A snapshot is taken only when all of them have processed the same pieces, so a barrier
// never divides a transaction.
type feedConn struct {
	members []*feedFollower  // the first one's input is the Feeder
	pieces  chan []feedChunk // one chunk for each member
	acks    chan map[string]string

	// After the restore, only listen uses these two fields.
	startPositions map[string]string
	tables         []wire.Table

	snapshotPositions map[string]string
	midPosition       map[string]bool // the splits that have produced rows since they last reported a position
}

const queuedPieces = 8

// connectFeeds gives each pushed source its feedConn, once the positions are restored. A source stays in the feed that
// its position belongs to, and a source that is new or has its own splits joins the first feed of its log.
func (s *Runner) connectFeeds() error {
	var resumed, added []*feedFollower
	for _, source := range s.sources {
		if f, ok := source.reader.(*feedFollower); ok && len(f.positions()) > 0 {
			resumed = append(resumed, f)
		} else if ok {
			added = append(added, f)
		}
	}
	all := slices.Concat(resumed, added)
	for i, f := range all {
		isNew := i >= len(resumed)
		canJoin := isNew || slices.ContainsFunc(slices.Collect(maps.Keys(f.splits)), f.owns)
		sameLog := func(o *feedFollower) bool { return o.feedName != "" && o.b.SharedLog() == f.b.SharedLog() }
		if at := slices.IndexFunc(all[:i], func(o *feedFollower) bool { return sameLog(o) && (canJoin || o.feedName == f.feedName) }); at >= 0 {
			f.conn, f.feedName = all[at].conn, all[at].feedName
		} else {
			f.conn = &feedConn{pieces: make(chan []feedChunk, queuedPieces), acks: make(chan map[string]string, 1), midPosition: map[string]bool{}}
			if isNew && f.b.SharedLog() != "" {
				f.feedName = f.b.Name
			}
		}
		if f.b.Flow.Changelog && slices.ContainsFunc(all[:i], func(o *feedFollower) bool { return sameLog(o) && o.b.Flow.Changelog && o.conn != f.conn }) {
			return s.blockError(f.b, errs.E(errs.Invalid, "restore checkpoint", "the sources of this database have separate positions, so their transactions would be divided").
				WithHint("start from scratch with --reread"))
		}
		f.conn.members = append(f.conn.members, f)
		f.conn.startPositions, f.conn.snapshotPositions = f.conn.positions(), f.conn.positions()
		f.conn.acknowledge()
		if f.rows != nil {
			f.conn.tables = append(f.conn.tables, wire.Table{Wanted: f.rows.wanted, Changelog: f.b.Flow.Changelog, New: isNew, Cascades: true})
		}
	}
	return nil
}

func (c *feedConn) positions() map[string]string {
	all := map[string]string{}
	for _, f := range slices.Backward(c.members) {
		maps.Copy(all, f.positions())
	}
	return all
}

// acknowledge reports the positions of the last snapshot to the Feeder.
func (c *feedConn) acknowledge() {
	select {
	case <-c.acks:
	default:
	}
	if len(c.snapshotPositions) > 0 {
		c.acks <- c.snapshotPositions
	}
}

// open prepares the members' inputs, and returns the Feeder.
func (c *feedConn) open(ctx context.Context) (_ Feeder, err error) {
	for i, f := range c.members {
		if err := f.releaseReplaced(ctx); err != nil {
			return nil, err
		}
		if source, ok := f.input.Source.(Sharer); ok && f.rows != nil {
			if c.tables[i].Endpoint, err = source.Share(); err != nil {
				return nil, err
			}
		}
	}
	f := c.members[0]
	if f.lines != nil {
		return f.lines, nil
	}
	if source, ok := f.input.Source.(Feeder); ok {
		return source, nil
	}
	return nil, errs.E(errs.Unimplemented, "follow source", "the source's input does not support streaming")
}

func (c *feedConn) listen(ctx context.Context) error {
	source, err := c.open(ctx)
	if err != nil {
		return err
	}
	s, retry, midPosition := c.members[0].s, c.members[0].newRetrier(), map[string]bool{}
	if s.Start.ReleaseOnly {
		return c.enqueue(ctx, feedChunk{end: true}, nil)
	}
	for {
		from := wire.Stream{
			ID: s.Start.ID, Temporary: s.Temporary, Copy: s.slice.Copy, Copies: s.slice.Copies,
			From: maps.Clone(c.startPositions), Tables: slices.Clone(c.tables),
		}
		err := source.Feed(ctx, from, c.acks, func(head wire.PieceHead, data []byte) error {
			if head.Splits == nil {
				retry.reset()
			}
			updateMidPosition(midPosition, &head, len(data) > 0)
			if head.Position != "" {
				c.startPositions[head.Split] = head.Position
				for i := range c.tables {
					c.tables[i].New = false
				}
			}
			return c.enqueue(ctx, feedChunk{PieceHead: head}, data)
		})
		if err == nil {
			return c.enqueue(ctx, feedChunk{end: true}, nil)
		}
		if len(midPosition) > 0 && errors.Is(err, errs.Unavailable) {
			return fmt.Errorf("%w: %w", ErrInterrupted, err)
		} else if len(midPosition) > 0 {
			return err
		}
		if err := retry.wait(ctx, s.Stream, err); err != nil {
			return c.enqueue(ctx, feedChunk{err: err}, nil)
		}
	}
}

// enqueue queues a copy of p for each member, with that member's part of data.
func (c *feedConn) enqueue(ctx context.Context, p feedChunk, data []byte) error {
	lines, changes, err := p.CutSections(data)
	if err != nil {
		return err
	}
	if len(changes) > len(c.tables) {
		return errs.E(errs.Internal, "follow source", "the connector sent changes of %d tables, but was asked for %d", len(changes), len(c.tables))
	}
	chunks := slices.Repeat([]feedChunk{p}, len(c.members))
	chunks[0].data, chunks[0].rows = lines, int64(bytes.Count(lines, []byte{'\n'}))
	for i := range changes {
		chunks[i].changes = changes[i]
		chunks[i].rows += int64((*p.Sections)[i].Count)
	}
	for i, f := range c.members {
		f.queued.Add(chunks[i].rows)
		if p.Splits != nil {
			chunks[i].Splits = new(slicesx.Without(*p.Splits, f.isForeign))
		}
	}
	select {
	case c.pieces <- chunks:
		c.members[0].s.wakeUp()
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// drained reports whether the members have processed everything that was distributed to them.
func (c *feedConn) drained() bool { return !slices.ContainsFunc(c.members, (*feedFollower).hasWork) }

// distribute hands the next piece to the members.
func (c *feedConn) distribute() {
	for i, p := range <-c.pieces {
		updateMidPosition(c.midPosition, &p.PieceHead, p.size() > 0)
		c.members[i].queue = append(c.members[i].queue, p)
	}
}

// ErrInterrupted means that a feed broke off after it had sent rows, but before it reported the position that
// follows them. Those rows have already been processed, and reconnecting would deliver them again. The run can
// therefore resume only from the last checkpoint.
var ErrInterrupted = errors.New("interrupted")

// updateMidPosition maintains the set of splits that have produced rows since their last position.
func updateMidPosition(midPosition map[string]bool, head *wire.PieceHead, hasRows bool) {
	if head.Position != "" {
		delete(midPosition, head.Split)
	} else if hasRows {
		midPosition[head.Split] = true
	}
}
