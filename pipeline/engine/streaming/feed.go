package streaming

import (
	"cmp"
	"context"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/state/rowstore"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// Feeder is a Source that pushes rows as they arrive.
type Feeder interface {
	// Feed calls emit for each chunk of rows until an error occurs. It also receives positions on committed and
	// acknowledges them to the external system. It returns nil if the stream ends.
	Feed(ctx context.Context, from wire.Stream, committed <-chan map[string]string, emit func(wire.PieceHead, []byte) error) error
}

// feedFollower is the follower for a Feeder.
type feedFollower struct {
	*streamSource
	lines      *lineFeed // nil for a connector
	conn       *feedConn
	queue      []feedChunk // distributed by conn, and not yet begun
	unfinished *feedChunk  // the chunk that the row store is working on
	feed       *files.Feed
	lastSplit  *Split // the split of the last chunk
	origin     string // the position before that chunk
}

// feedChunk is one source's part of a message from a Feeder: data, the end of the stream, or an error.
type feedChunk struct {
	wire.PieceHead
	data    []byte // JSON lines
	changes []byte // for the row store
	rows    int64
	end     bool
	err     error
}

func (p *feedChunk) size() int { return len(p.data) + len(p.changes) }

func newFeedFollower(source *streamSource) *feedFollower {
	f := &feedFollower{streamSource: source, feed: source.input.NewFeed()}
	if file, local := f.input.Source.(*files.FileSource); local {
		f.lines = &lineFeed{streamSource: source, source: file}
	}
	return f
}

func (f *feedFollower) positions() map[string]string {
	all := map[string]string{}
	for name, x := range f.splits {
		if x.Position != "" {
			all[name] = x.Position
		}
	}
	return all
}

// owns reports whether a split belongs to this source alone.
func (f *feedFollower) owns(split string) bool {
	return strings.HasPrefix(split, connector.SourceSplit(f.b.Name, ""))
}

// isForeign reports whether a split belongs to another member of the feedConn.
func (f *feedFollower) isForeign(split string) bool {
	return slices.ContainsFunc(f.conn.members, func(o *feedFollower) bool { return o != f && o.owns(split) })
}

// ownsConn reports whether this source acts for all members of its feedConn.
func (f *feedFollower) ownsConn() bool { return f.conn.members[0] == f }

func (f *feedFollower) snapshot() {
	if f.ownsConn() {
		f.conn.snapshotPositions = f.conn.positions()
	}
}

func (f *feedFollower) committed() {
	if f.ownsConn() {
		f.conn.acknowledge()
	}
}

func (f *feedFollower) listen(ctx context.Context) error {
	if !f.ownsConn() {
		return nil
	}
	return f.conn.listen(ctx)
}

func (f *feedFollower) hasWork() bool {
	return len(f.queue) > 0 || f.unfinished != nil || f.b.copied.hasRepeats()
}

func (f *feedFollower) hasData() bool {
	return f.hasWork() || len(f.conn.pieces) > 0 && f.conn.drained()
}

func (f *feedFollower) resumable() bool {
	return len(f.conn.midPosition) == 0 && f.conn.drained() && (f.rows == nil || !f.rows.hasForeignRows || f.ended)
}

func (f *feedFollower) next(context.Context) (_ files.Chunk, err error) {
	for f.inRound() {
		var lines []byte
		switch {
		case f.b.copied.hasRepeats():
			lines = f.b.copied.nextRepeat()
		case f.unfinished != nil && f.rows.Busy():
			lines, err = f.rows.Next()
		case f.unfinished != nil:
			f.finishChanges()
		default:
			lines, err = f.begin(f.dequeue())
		}
		if err != nil {
			return files.Chunk{}, err
		}
		if len(lines) > 0 {
			return f.chunkOf(lines)
		}
	}
	return files.Chunk{}, io.EOF
}

func (f *feedFollower) dequeue() *feedChunk {
	// The members of a shared feed take turns, so a turn should have enough pieces for all workers. Before a
	// checkpoint, that could skip every resumable position.
	if len(f.queue) == 0 {
		f.conn.distribute()
		for len(f.conn.members) > 1 && !f.pausing && f.s.pacer.hasRoom(queuedPieces*connector.PieceSize) && len(f.queue) < queuedPieces && len(f.conn.pieces) > 0 {
			f.conn.distribute()
		}
	}
	p := f.queue[0]
	f.queue = slices.Delete(f.queue, 0, 1)
	f.queued.Add(-p.rows)
	return &p
}

// maxAtEndGap is the most idle time that one report of a Feeder can add.
const maxAtEndGap = time.Second

// begin applies the header of a chunk, and returns its JSON lines.
func (f *feedFollower) begin(p *feedChunk) (lines []byte, err error) {
	switch {
	case p.err != nil:
		f.failLater(p.err)
		return nil, nil
	case p.end:
		f.ended, f.loaded = true, true
		return nil, nil
	case p.Splits != nil:
		f.assign(*p.Splits...)
		if f.rows != nil {
			err = f.assignRows(*p.Splits)
		}
		return nil, err
	case f.isForeign(p.Split):
		return nil, nil
	}
	x := f.split(p.Split)
	f.lastSplit, f.origin = x, x.Position
	if p.size() > 0 || p.Position != "" && p.Position != x.Position {
		f.recordProgress(x, int64(p.size()))
	}
	if p.Awaited {
		f.moved, f.s.pacer.awaited = true, true
	}
	x.lag, x.unordered, x.Position = p.Lag, p.Unordered, cmp.Or(p.Position, x.Position)
	if f.rows != nil {
		f.beginChanges(p)
	} else if p.AtEnd {
		x.markAtEnd(maxAtEndGap)
	} else if p.rows > 0 && p.Lag == 0 && !p.Unordered {
		x.loaded = true
	}
	if c := f.b.Flow.Changes; c != nil && !c.Keyed {
		return rowstore.DropUpdates(p.data, c.Operation), nil
	}
	return p.data, nil
}

// positionLabel returns the text before the first space of a position. That text tells a user where the rows came
// from. The rest of the position is meaningful only to the connector.
func positionLabel(position string) string {
	label, _, _ := strings.Cut(position, " ")
	return cmp.Or(label, "its beginning")
}

func (f *feedFollower) chunkOf(data []byte) (files.Chunk, error) {
	if name := f.lastSplit.name; f.lines == nil { // Standard input is a single text, so its offsets need no file name.
		f.feed.SetOrigin(name, name+" behind "+positionLabel(f.origin))
	}
	if !f.feed.Started() {
		var text *files.Text
		if f.lines != nil {
			text = f.lines.text
		}
		if err := f.feed.Start(text); err != nil {
			return files.Chunk{}, err
		}
	}
	if c := f.b.copied; c != nil {
		c.round = append(c.round, data)
	}
	return f.feed.Chunk(data), nil
}

func (f *feedFollower) current() *Split { return f.lastSplit }

func (f *feedFollower) afterRound() error {
	for _, x := range f.assigned {
		if !x.unordered {
			x.applyPendingWatermark()
		}
	}
	if c := f.b.copied; c != nil {
		c.afterRound(&f.s.held)
	}
	f.feed.Flush()
	return nil
}

func (f *feedFollower) release() error {
	if f.rows == nil {
		return nil
	}
	return f.rows.Close()
}
