package blobs

import (
	"bufio"
	"context"
	"errors"
	"io"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/internal/bounded"
)

const (
	// herdCopies is how many masked copies a control node has open for one herd, and as many of first rows. Each is a process.
	herdCopies = 2
	// workingCopies is how many copies of all herds work at once. One that waits for its reader does not work.
	workingCopies = 4
	// fewRows is the most that counts as first rows.
	fewRows = 1000
	// readerPause is how long a copy stays open while its reader takes nothing.
	readerPause = 30 * time.Second
)

// maskedCopies shares a control node among the copies that viewers wait for, so that a slow reader holds up no other herd.
type maskedCopies struct{ whole, firstRows copyPlaces }

type copyPlaces struct{ open, working *bounded.Places }

func newMaskedCopies() maskedCopies {
	places := func() copyPlaces {
		return copyPlaces{bounded.NewPlaces(0, herdCopies), bounded.NewPlaces(workingCopies, herdCopies)}
	}
	return maskedCopies{places(), places()}
}

var errPaused = errors.New("the reader has paused")

// send sends what write writes, from the request's offset on. When the reader pauses, the copy is ended. When the reader
// goes on, it is made again and sent from where it stopped, which works because the copies of a blob are equal.
func (m maskedCopies) send(ctx context.Context, herd string, req *v1.DownloadBlobRequest, write func(context.Context, io.Writer) error, send func([]byte) error) error {
	c := &maskedCopy{places: m.whole, herd: herd, send: send, next: req.Offset}
	if req.MaxRows > 0 && req.MaxRows <= fewRows {
		c.places = m.firstRows
	}
	err := errPaused
	for errors.Is(err, errPaused) {
		err = c.attempt(ctx, write)
	}
	if err != nil {
		return err
	}
	return send(nil) // the copy may be empty, and the caller must learn that it is one
}

type maskedCopy struct {
	places copyPlaces
	herd   string
	send   func([]byte) error
	next   int64 // the offset of the first byte that the reader lacks
}

func (c *maskedCopy) attempt(ctx context.Context, write func(context.Context, io.Writer) error) error {
	leave, err := c.places.open.Take(ctx, c.herd)
	if err != nil {
		return err
	}
	defer leave()
	rest, err := c.places.working.Take(ctx, c.herd)
	if err != nil {
		return err
	}
	defer func() { rest() }()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	skip := c.next
	w := bufio.NewWriterSize(writerFunc(func(p []byte) (int, error) {
		skipped := min(skip, int64(len(p)))
		skip -= skipped
		for chunk := range slices.Chunk(p[skipped:], artifacts.ChunkSize) {
			rest()
			paused := time.AfterFunc(readerPause, func() { end(errPaused); leave() })
			err := c.send(chunk)
			inTime := paused.Stop()
			if err != nil {
				end(err)
				return 0, err
			}
			if c.next += int64(len(chunk)); !inTime {
				end(errPaused)
				return 0, errPaused
			}
			again, err := c.places.working.Take(ctx, c.herd)
			if err != nil {
				return 0, err
			}
			rest = again
		}
		return len(p), nil
	}), artifacts.ChunkSize)
	if err := write(ctx, w); err != nil {
		return err
	}
	return w.Flush()
}

type writerFunc func([]byte) (int, error)

// Write implements io.Writer.
func (f writerFunc) Write(p []byte) (int, error) { return f(p) }
