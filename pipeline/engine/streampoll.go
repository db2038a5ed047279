package engine

import (
	"context"
	"errors"
	"io"
	"slices"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/sdk/connector"
)

// Poller is a Source that can list what has come since a position.
type Poller interface {
	Source
	Poll(ctx context.Context, from connector.Position) (connector.Listing, error)
}

// polling follows a Poller.
type polling struct {
	fileFollower
	place    pollPlace
	listings chan connector.Listing
	from     connector.Position // at the start
	stale    bool               // the files of the place are those of a checkpoint, and the first listing has all files
	retryAt  time.Time
	away     *outage
}

// pollPlace is the position of a polled source.
type pollPlace struct {
	// Next is the position behind Files, of which the first was read up to Offset.
	Next   connector.Position `json:"next"`
	Files  []connector.Split  `json:"files,omitempty"`
	Ranges bool               `json:"ranges,omitempty"`
	Offset int64              `json:"offset,omitempty"`
}

func newPolling(f *followed) *polling {
	return &polling{fileFollower: fileFollower{followed: f}, listings: make(chan connector.Listing, 1), away: f.outage()}
}

func (p *polling) cut() {
	restored := p.x == nil
	if p.keep(&p.place); restored {
		// Only a position of connector.Unread says that the splits are files, which each listing names alike.
		others, _ := connector.Unread(p.place.Files, p.place.Next.At)
		p.from, p.stale = p.place.Next, len(p.place.Files) > 0 && len(others) == 0
	}
}

func (p *polling) listen(ctx context.Context) error {
	source, ok := p.s.r.job.Inputs[p.b.Name].(Poller)
	if !ok {
		return errs.E(errs.Unimplemented, "follow source", "its input cannot be listed again")
	}
	for away, all := p.outage(), p.stale; ; {
		from := p.from
		if all {
			from = connector.Position{}
		}
		l, err := source.Poll(ctx, from)
		if err != nil {
			if err := away.wait(ctx, p.s.Stream, err); err != nil {
				return err
			}
			continue
		}
		if away.over(); !all {
			p.from = connector.Position{At: l.Position, Note: l.Note}
		}
		all = false
		select {
		case p.listings <- l:
			p.s.poke()
		case <-ctx.Done():
			return nil
		}
		select {
		case <-time.After(p.s.pace.every):
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *polling) atHand() bool {
	if len(p.place.Files) == 0 || p.stale {
		return len(p.listings) > 0
	}
	return !p.over && time.Now().After(p.retryAt)
}

func (p *polling) next(ctx context.Context) (chunk, error) {
	for p.inRound() {
		if p.stale {
			p.dropGone(<-p.listings)
			continue
		}
		if len(p.place.Files) == 0 {
			p.take(<-p.listings)
			continue
		}
		c, err := p.nextOfFile(ctx)
		switch file := p.place.Files[0]; {
		case err == nil:
			p.away.over()
			p.x.lag = p.unread()
			return c, nil
		case errors.Is(err, io.EOF) || errors.Is(err, format.ErrEmpty):
			p.over = true
		case errors.Is(err, errs.Unavailable) && ctx.Err() == nil:
			p.away.tell(file.Name + ": " + err.Error())
			p.away.pause, p.retryAt = time.Second, time.Now().Add(p.s.scaled(5*time.Second))
		default:
			return c, unreadable(file.Name, err)
		}
	}
	return chunk{}, io.EOF
}

// dropGone gives up the files of a checkpoint that cannot be read any more. One that was replaced comes as a new file.
func (p *polling) dropGone(all connector.Listing) {
	gone, _ := connector.Unread(p.place.Files, all.Position)
	names := map[string]bool{}
	for _, file := range gone {
		what := "a file was deleted or replaced before it was read"
		if names[file.Name] = true; file == p.place.Files[0] && p.place.Offset > 0 {
			what, p.place.Offset = "a file was deleted or replaced after a part of it was read", 0
		}
		p.warn(what, file.Name)
		p.read(p.x, 0)
	}
	p.place.Files, p.stale = slices.DeleteFunc(p.place.Files, func(file connector.Split) bool { return names[file.Name] }), false
}

func (p *polling) take(l connector.Listing) {
	next := connector.Position{At: l.Position, Note: l.Note}
	if len(l.Splits) == 0 {
		p.x.atEnd(max(2*p.s.pace.every, time.Second))
	}
	if len(l.Splits) > 0 || next != p.place.Next {
		p.place = pollPlace{Next: next, Files: l.Splits, Ranges: l.Ranges}
		p.read(p.x, 0)
	}
}

// unread returns the bytes that are left of the listing.
func (p *polling) unread() (n int64) {
	for _, file := range p.place.Files {
		n += max(file.Size, 0)
	}
	return max(n-p.place.Offset, 0)
}

// nextOfFile returns the next chunk of the first file.
func (p *polling) nextOfFile(ctx context.Context) (c chunk, err error) {
	if file := p.place.Files[0]; p.cur == nil {
		err = p.open(ctx, Split{Name: file.Name, Path: file.Name, Size: file.Size, Version: file.Version, Parts: p.place.Ranges})
	}
	for err == nil {
		if c, err = p.chunk(ctx); err == nil && p.advance(&p.place.Offset, c) {
			break
		}
	}
	return c, err
}

// rest closes a file that has ended or failed. None of its rows is on its way any more.
func (p *polling) rest() error {
	if !p.over && time.Now().After(p.retryAt) {
		return nil
	}
	if p.over {
		p.place.Files, p.place.Offset, p.over = p.place.Files[1:], 0, false
		p.x.lag = p.unread()
		p.read(p.x, 0)
	}
	return p.release()
}
