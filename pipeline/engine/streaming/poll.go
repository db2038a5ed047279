package streaming

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/sdk/connector"
)

// Poller is a Source that can list the data added since a position.
type Poller interface {
	files.Source
	Poll(ctx context.Context, from connector.Position) (connector.Listing, error)
}

// pollFollower is the follower for a Poller.
type pollFollower struct {
	fileFollower
	position pollPosition
	listings chan connector.Listing
	from     connector.Position // the position to poll from
	stale    bool               // position.Files comes from a checkpoint, and must be checked against a full listing
	listed   bool               // a listing has been applied
	retryAt  time.Time
	retry    *retrier
}

// pollPosition is the position of a polled source.
type pollPosition struct {
	// Next is the position after Files. The first of those files has been read up to Offset.
	Next   connector.Position     `json:"next"`
	Files  []connector.Split      `json:"files,omitempty"`
	Ranges bool                   `json:"ranges,omitempty"`
	Table  *connector.TableSchema `json:"table,omitempty"`
	Offset int64                  `json:"offset,omitempty"`
}

func newPollFollower(f *streamSource) *pollFollower {
	return &pollFollower{streamSource: f, listings: make(chan connector.Listing, 1), retry: f.newRetrier()}
}

func (p *pollFollower) snapshot() {
	restored := p.filesSplit == nil
	p.syncPosition(&p.position)
	if restored {
		// Check the restored files against a new listing only if connector.Unread created the position. For any
		// other position, the splits may not be files, and their names may change from one listing to the next.
		others, _ := connector.Unread(p.position.Files, p.position.Next.At)
		p.from, p.stale = p.position.Next, len(p.position.Files) > 0 && len(others) == 0
	}
}

func (p *pollFollower) listen(ctx context.Context) error {
	source, ok := p.input.Source.(Poller)
	if !ok {
		return errs.E(errs.Unimplemented, "follow source", "the source's input does not support polling")
	}
	for retry, fullListing := p.newRetrier(), p.stale; ; {
		from := p.from
		if fullListing {
			from = connector.Position{}
		}
		l, err := source.Poll(ctx, from)
		if err != nil {
			if err := retry.wait(ctx, p.s.Stream, err); err != nil {
				return err
			}
			continue
		}
		retry.reset()
		if !fullListing {
			p.from = connector.Position{At: l.Position, Note: l.Note}
		}
		fullListing = false
		select {
		case p.listings <- l:
			p.s.wakeUp()
		case <-ctx.Done():
			return nil
		}
		select {
		case <-time.After(p.s.pacer.interval):
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *pollFollower) hasData() bool {
	if len(p.position.Files) == 0 || p.stale {
		return len(p.listings) > 0
	}
	return !p.fileDone && time.Now().After(p.retryAt)
}

func (p *pollFollower) next(ctx context.Context) (files.Chunk, error) {
	for p.inRound() {
		if p.stale {
			p.dropMissing(<-p.listings)
			continue
		}
		if len(p.position.Files) == 0 {
			p.applyListing(<-p.listings)
			continue
		}
		c, err := p.nextOfFile(ctx)
		switch file := p.position.Files[0]; {
		case err == nil:
			p.retry.reset()
			p.filesSplit.lag = p.unreadBytes()
			return c, nil
		case errors.Is(err, io.EOF) || errors.Is(err, format.ErrEmpty):
			p.fileDone = true
		case errors.Is(err, errs.Unavailable) && ctx.Err() == nil:
			p.retry.report(file.Name + ": " + err.Error())
			p.retry.failing, p.retry.backoff = true, retry.Exponential(2*time.Second, maxBackoff)
			p.retryAt = time.Now().Add(p.s.TimeScale.Apply(5 * time.Second))
		default:
			return c, unreadableFileError(file.Name, err)
		}
	}
	return files.Chunk{}, io.EOF
}

// dropMissing drops the checkpoint's files that can no longer be read. A file that was replaced is listed again as a
// new file.
func (p *pollFollower) dropMissing(listing connector.Listing) {
	gone, _ := connector.Unread(p.position.Files, listing.Position)
	names := map[string]bool{}
	for _, file := range gone {
		msg := "a file was deleted or replaced before it was read"
		names[file.Name] = true
		if file == p.position.Files[0] && p.position.Offset > 0 {
			msg, p.position.Offset = "a file was deleted or replaced after it was partially read", 0
		}
		p.warn(msg, file.Name)
		p.recordProgress(p.filesSplit, 0)
	}
	p.position.Files, p.stale = slices.DeleteFunc(p.position.Files, func(file connector.Split) bool { return names[file.Name] }), false
}

func (p *pollFollower) applyListing(l connector.Listing) {
	next := connector.Position{At: l.Position, Note: l.Note}
	p.loaded = p.listed // The files of the previous listing have been read.
	p.listed = true
	if len(l.Splits) == 0 {
		p.filesSplit.markAtEnd(max(2*p.s.pacer.interval, time.Second))
	}
	if len(l.Splits) > 0 || next != p.position.Next {
		p.position = pollPosition{Next: next, Files: l.Splits, Ranges: l.Ranges, Table: l.Table}
		for i := range l.Splits {
			l.Splits[i].File = files.WithoutBounds(l.Splits[i].File)
		}
		p.recordProgress(p.filesSplit, 0)
	}
}

// unreadBytes returns the number of bytes in the listing that have not been read yet.
func (p *pollFollower) unreadBytes() (n int64) {
	for _, file := range p.position.Files {
		n += max(file.Size, 0)
	}
	return max(n-p.position.Offset, 0)
}

// nextOfFile returns the next chunk of the first file.
func (p *pollFollower) nextOfFile(ctx context.Context) (c files.Chunk, err error) {
	if file := p.position.Files[0]; p.cur == nil {
		err = p.open(ctx, files.SplitOf(file, p.position.Ranges, p.position.Table))
	}
	for err == nil {
		if c, err = p.cur.Next(ctx); err == nil && p.advance(&p.position.Offset, c) {
			break
		}
	}
	return c, err
}

// afterRound closes a file that has ended or failed. None of its rows are in flight at this point.
func (p *pollFollower) afterRound() error {
	if !p.fileDone && time.Now().After(p.retryAt) {
		return nil
	}
	if p.fileDone {
		p.position.Files, p.position.Offset, p.fileDone = p.position.Files[1:], 0, false
		p.filesSplit.lag = p.unreadBytes()
		p.recordProgress(p.filesSplit, 0)
	}
	return p.release()
}
