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

// Streamer is a Source that sends rows as they come, for follow=true. Its rows are JSON lines. A Resumer or Continuer
// that is no Streamer is followed by polling.
type Streamer interface {
	Source
	// Stream sends pieces until ctx ends or something fails. After an error that is not permanent, a new process goes on
	// from the positions that were sent.
	Stream(ctx context.Context, e Endpoint, f *Feed) error
}

// Feed takes what a Streamer reads. Its methods are safe for concurrent use.
type Feed struct {
	// ID names the stream. It stays the same through restarts and changes of the pipeline, until a run starts afresh.
	ID string
	// Temporary says that the stream ends with this run, however that ends. The other system should keep nothing for it.
	Temporary bool
	// The source has Copies readers, and this is number Copy, from 0. Each split must have exactly one of them.
	Copy, Copies int
	// From has the position behind the last row that was read of each split, also of those of other copies. A split without
	// one is read from its beginning. These positions may not be committed yet.
	From map[string]string
	// Committed delivers positions whose rows no run will ask for again. Only the newest are kept.
	Committed <-chan map[string]string

	mu sync.Mutex
	w  *wire.Writer
}

// Piece is the next part of a split.
type Piece struct {
	Split string
	// Data are whole lines, at most 32 MiB. Pieces of about 256 KiB are read fastest. It may be empty.
	Data []byte
	// Position is where reading goes on behind the piece. It is empty where reading cannot go on, such as inside a
	// transaction. No checkpoint is taken then.
	Position string
	// Lag is how many rows or bytes are left to read behind the piece, as far as that is known.
	Lag int64
	// AtEnd says that the other system has just confirmed that it has no more rows. While that holds, a connector repeats
	// it about twice a second, because the time of a quiet split passes only by these reports.
	AtEnd bool
	// Unordered says that the rows are not in the order of their times, as those of a table's snapshot are not. The split's
	// watermark waits until a piece without it follows. Such a piece has no Position.
	Unordered bool
}

// PieceSize is how many bytes a Streamer gathers in a piece while more are at hand, about.
const PieceSize = 256 << 10

// AtEndEvery is how often a Streamer asks the other system whether a quiet split is still at its end.
const AtEndEvery = 500 * time.Millisecond

// Splits names all splits that this copy reads. It is called before the first piece, and whenever there are more.
func (f *Feed) Splits(names []string) error {
	return f.send(wire.PieceHead{Splits: &names}, nil)
}

// Idle is the whole Stream of a copy that can never have a split. It returns when ctx ends.
func (f *Feed) Idle(ctx context.Context) error {
	if err := f.Splits(nil); err != nil {
		return err
	}
	<-ctx.Done()
	return context.Cause(ctx)
}

// Send passes a piece on. It blocks while the pipeline is behind, and does not keep p.Data.
func (f *Feed) Send(p Piece) error {
	return f.send(wire.PieceHead{Split: p.Split, Position: p.Position, Lag: p.Lag, AtEnd: p.AtEnd, Unordered: p.Unordered}, p.Data)
}

func (f *Feed) send(head wire.PieceHead, data []byte) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.w.Piece(head, data)
}

// stream answers the last request of a process. It ends when standard input does.
func (s *service) stream(ctx context.Context, e Endpoint, req *wire.Request) error {
	source, ok := s.c.(Streamer)
	if !ok || req.Stream == nil {
		return errCannot("send rows as they come")
	}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	committed := make(chan map[string]string, 1)
	go func() { stop(readAcks(s.requests, committed)) }()
	r := req.Stream
	err := source.Stream(ctx, e, &Feed{ID: r.ID, Temporary: r.Temporary, Copy: r.Copy, Copies: max(r.Copies, 1), From: r.From, Committed: committed, w: s.w})
	if err == nil {
		err = errors.New("the connector has ended a stream without a reason")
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
			return fmt.Errorf("%q follows a request for a stream", req.Op)
		}
		select {
		case <-committed:
		default:
		}
		committed <- req.Stream.From
	}
}
