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
	// maxCopiesPerHerd is the number of masked copies that a control node keeps open for one herd. Previews have a
	// separate limit of the same size. Each copy is a separate process.
	maxCopiesPerHerd = 2
	// maxActiveCopies is the number of copies, across all herds, that produce data concurrently. A copy that is
	// blocked on its reader is not active.
	maxActiveCopies = 4
	// maxPreviewRows is the largest row limit for which a download counts as a preview.
	maxPreviewRows = 1000
	// readerStallTimeout is how long a copy stays open while its reader consumes nothing.
	readerStallTimeout = 30 * time.Second
)

// MaskedCopies limits the masked copies that a control node produces for viewers, so that a slow reader cannot block
// other herds.
type MaskedCopies struct{ full, preview copyLimits }

type copyLimits struct{ open, active *bounded.Slots }

// NewMaskedCopies returns the limits of one service.
func NewMaskedCopies() MaskedCopies {
	newLimits := func() copyLimits {
		return copyLimits{bounded.NewSlots(0, maxCopiesPerHerd), bounded.NewSlots(maxActiveCopies, maxCopiesPerHerd)}
	}
	return MaskedCopies{newLimits(), newLimits()}
}

var errReaderStalled = errors.New("the reader has stalled")

// send streams the output of write, starting at the request's offset. If the reader stalls, the copy is cancelled.
// When the reader resumes, the copy is regenerated and sent from the same position. This works because masking a
// blob always produces the same bytes.
func (m MaskedCopies) send(ctx context.Context, herd string, req *v1.DownloadBlobRequest, write func(context.Context, io.Writer) error, send func([]byte) error) error {
	c := &maskedCopy{limits: m.full, herd: herd, send: send, nextOffset: req.Offset}
	if isPreview(req) {
		c.limits = m.preview
	}
	err := errReaderStalled
	for errors.Is(err, errReaderStalled) {
		err = c.attempt(ctx, write)
	}
	if err != nil {
		return err
	}
	return send(nil) // even if the copy is empty, the caller must learn that it is masked
}

type maskedCopy struct {
	limits     copyLimits
	herd       string
	send       func([]byte) error
	nextOffset int64 // offset of the first byte that has not been sent yet
}

func (c *maskedCopy) attempt(ctx context.Context, write func(context.Context, io.Writer) error) error {
	releaseOpen, err := c.limits.open.Take(ctx, c.herd)
	if err != nil {
		return err
	}
	defer releaseOpen()
	releaseActive, err := c.limits.active.Take(ctx, c.herd)
	if err != nil {
		return err
	}
	defer func() { releaseActive() }()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	skip := c.nextOffset
	w := bufio.NewWriterSize(writerFunc(func(p []byte) (int, error) {
		skipped := min(skip, int64(len(p)))
		skip -= skipped
		for chunk := range slices.Chunk(p[skipped:], artifacts.ChunkSize) {
			releaseActive()
			stallTimer := time.AfterFunc(readerStallTimeout, func() { cancel(errReaderStalled); releaseOpen() })
			err := c.send(chunk)
			inTime := stallTimer.Stop()
			if err != nil {
				cancel(err)
				return 0, err
			}
			c.nextOffset += int64(len(chunk))
			if !inTime {
				cancel(errReaderStalled)
				return 0, errReaderStalled
			}
			release, err := c.limits.active.Take(ctx, c.herd)
			if err != nil {
				return 0, err
			}
			releaseActive = release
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

func isPreview(req *v1.DownloadBlobRequest) bool {
	return req.MaxRows > 0 && req.MaxRows <= maxPreviewRows
}
