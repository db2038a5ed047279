package connector

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/runink/runink/sdk/connector/wire"
)

// Streamer is a Source that sends rows as they arrive, for follow=true. The rows are JSON lines. If a connector
// implements Resumer or Continuer but not Streamer, it is polled instead.
type Streamer interface {
	Source
	// Stream sends pieces until ctx is cancelled or an error occurs. After a non-permanent error, a new process
	// resumes from the positions that were sent.
	Stream(ctx context.Context, e Endpoint, f *Feed) error
}

// Feed receives the data that a Streamer reads. Its methods are safe for concurrent use.
type Feed struct {
	// ID identifies the stream. It stays the same across restarts and pipeline changes, and changes only when a run
	// starts over from the beginning.
	ID string
	// Temporary is true if the stream ends with this run, whatever the run's outcome. The external system should not
	// retain anything for it.
	Temporary bool
	// Copies is the number of parallel readers of the source, and Copy is this reader's zero-based index. Each split
	// must be read by exactly one reader.
	Copy, Copies int
	// From holds the position after the last row read from each split, including the splits of other copies. A split
	// without a position is read from its beginning. These positions may not be committed yet.
	From map[string]string
	// Committed delivers committed positions. Rows before a committed position are never requested again. Only the
	// most recent value is buffered.
	Committed <-chan map[string]string
	// Tables lists the source blocks that the feed serves, if the source has Facts.Keyed. The first is the endpoint
	// that Stream receives. There are several only with Facts.Log. They then share all splits and positions, and the
	// list may differ from run to run, so the name of a split must not depend on it. See also SourceSplit.
	Tables []Table

	mu  sync.Mutex
	w   *wire.Writer
	buf []byte // the data of the last piece with changes
}

// SourceSplit names a split that belongs to only one source block of a feed. The other sources do not receive its pieces,
// and their watermarks ignore it. A piece without a position still delays the checkpoint for all of them.
func SourceSplit(block, split string) string { return block + ": " + split }

// Piece is the next chunk of data from a split.
type Piece struct {
	Split string
	// Data holds complete lines, at most 32 MiB in total, and may be empty. Pieces of about 256 KiB are processed
	// fastest.
	Data []byte
	// Changes holds the changes of each table, in the order of Feed.Tables, and may be shorter than that list. They
	// count towards the size limit. If a piece also has Data, those lines belong to the first table and come first.
	Changes []Changes
	// Consistent reports that after this piece, the split's rows in all tables are those of one point in the log. It
	// ends the withholding of a snapshot (see Changes), and may be repeated. AtEnd implies it.
	Consistent bool
	// Position is the point at which reading resumes after this piece. It is empty if reading cannot resume here, for
	// example in the middle of a transaction. No checkpoint is taken at such a point.
	Position string
	// Lag is the number of rows or bytes that remain to be read after this piece, if known.
	Lag int64
	// AtEnd reports that the reader has caught up: the external system has just confirmed that it has no more rows.
	// While the split stays idle, a connector must repeat this report about twice a second, because only these
	// reports advance an idle split's watermark.
	AtEnd bool
	// Unordered is true if the rows are not in event time order, as in a table snapshot. The split's watermark does
	// not advance until an ordered piece follows.
	Unordered bool
	// Awaited asks for a checkpoint soon, because a sender is waiting for this position to be committed. It also
	// delays the end of the process by up to a few seconds: Feed.Committed receives the final checkpoint's positions
	// just before the context is cancelled, and Stream should act on them before it returns.
	Awaited bool
}

// PieceSize is the target size of a piece in bytes, while more data is available.
const PieceSize = 256 << 10

// AtEndEvery is the poll interval for an idle split. At this interval, a Streamer should check that the external
// system still has no more rows, and send a Piece with AtEnd set.
const AtEndEvery = 500 * time.Millisecond

// Splits declares all splits that this copy reads. Call it before sending the first piece, and again whenever splits
// are added.
func (f *Feed) Splits(names []string) error {
	return f.send(wire.PieceHead{Splits: &names}, nil)
}

// Idle implements Stream for a copy that can never be assigned a split. It returns when ctx is cancelled.
func (f *Feed) Idle(ctx context.Context) error {
	if err := f.Splits(nil); err != nil {
		return err
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// Send sends a piece to the pipeline. It blocks while the pipeline applies backpressure. It does not retain p.Data or
// p.Changes, and does not reset them.
func (f *Feed) Send(p Piece) error {
	head := wire.PieceHead{Split: p.Split, Position: p.Position, Lag: p.Lag, AtEnd: p.AtEnd, Unordered: p.Unordered, Consistent: p.Consistent, Awaited: p.Awaited}
	if len(p.Changes) == 0 {
		return f.send(head, p.Data)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.buf, head.Sections = f.buf[:0], &[]wire.Section{}
	for _, c := range p.Changes {
		*head.Sections = append(*head.Sections, wire.Section{Size: len(c.data), Count: c.count})
		f.buf = append(f.buf, c.data...)
	}
	f.buf = append(f.buf, p.Data...)
	return f.w.Piece(head, f.buf)
}

func (f *Feed) send(head wire.PieceHead, data []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.w.Piece(head, data)
}

// stream handles an OpStream request, which is the last request that a process serves. It stops when standard input
// is closed.
func (s *service) stream(ctx context.Context, e Endpoint, req *wire.Request) error {
	source, ok := s.c.(Streamer)
	if !ok || req.Stream == nil {
		return errUnsupported("support streaming")
	}
	tables, err := decodeTables(req.Stream.Tables)
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	committed := make(chan map[string]string, 1)
	go func() { stop(readAcks(s.requests, committed)) }()
	r := req.Stream
	err = source.Stream(ctx, e, &Feed{ID: r.ID, Temporary: r.Temporary, Copy: r.Copy, Copies: max(r.Copies, 1), From: r.From, Committed: committed, Tables: tables, w: s.w})
	if err == nil {
		err = errors.New("the connector ended the stream unexpectedly")
	}
	return err
}

func readAcks(requests *json.Decoder, committed chan map[string]string) error {
	for {
		var req wire.Request
		if err := requests.Decode(&req); err != nil {
			return err
		}
		if req.Op != wire.OpAck || req.Stream == nil {
			return fmt.Errorf("unexpected request %q during a stream", req.Op)
		}
		select {
		case <-committed:
		default:
		}
		committed <- req.Stream.From
	}
}
