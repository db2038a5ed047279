package engine

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/format"
	"github.com/runink/runink/sdk/connector"
)

// Poller is a Source that can list what has come since a position.
type Poller interface {
	Source
	Poll(ctx context.Context, from connector.Position) (connector.Listing, error)
}

// polling follows a Poller. It reads one file after another, and all of them are one split.
type polling struct {
	*followed
	place    pollPlace
	listings chan connector.Listing
	from     connector.Position // at the start
	begun    bool

	cur     splitRoot
	over    bool // cur has no more chunks
	retryAt time.Time
	away    *outage
}

// pollPlace is the position of a polled source.
type pollPlace struct {
	// Next is the position behind Files, of which the first was read up to Offset.
	Next   connector.Position `json:"next"`
	Files  []connector.Split  `json:"files,omitempty"`
	Ranges bool               `json:"ranges,omitempty"`
	Offset int64              `json:"offset,omitempty"`
}

const polledSplit = "files"

func newPolling(f *followed) *polling {
	return &polling{followed: f, listings: make(chan connector.Listing, 1), away: f.outage()}
}

// cut writes the place into the split. When it is called for the state that was restored, it reads it from there.
func (p *polling) cut() {
	x := p.split(polledSplit)
	if !p.begun {
		p.owns(polledSplit)
		if x.Position != "" && json.Unmarshal([]byte(x.Position), &p.place) != nil {
			p.s.fail(errs.E(errs.Corrupt, "follow source", "the checkpoint has no position of files for %s", p.b.Name))
		}
		p.from, p.begun = p.place.Next, true
	} else if text, err := json.Marshal(&p.place); err != nil {
		p.s.fail(err)
	} else {
		x.Position = string(text)
	}
}

func (p *polling) committed() {}

// every is how often the source is listed. Listings of other systems may cost money.
func (p *polling) every() time.Duration {
	if p.b.Outside == nil {
		return min(p.s.pace.every, 250*time.Millisecond)
	}
	return p.s.pace.every
}

func (p *polling) listen(ctx context.Context) error {
	source, ok := p.s.r.job.Inputs[p.b.Name].(Poller)
	if !ok {
		return errs.E(errs.Unimplemented, "follow source", "its input cannot be listed again")
	}
	for away, every := p.outage(), p.every(); ; {
		l, err := source.Poll(ctx, p.from)
		if err != nil {
			if err := away.wait(ctx, p.s.Stream, err); err != nil {
				return err
			}
			continue
		}
		away.over()
		p.from = connector.Position{At: l.Position, Note: l.Note}
		select {
		case p.listings <- l:
			p.s.poke()
		case <-ctx.Done():
			return nil
		}
		select {
		case <-time.After(every):
		case <-ctx.Done():
			return nil
		}
	}
}

func (p *polling) atHand() bool {
	if len(p.place.Files) == 0 {
		return len(p.listings) > 0
	}
	return !p.over && time.Now().After(p.retryAt)
}

func (p *polling) atCut() bool { return true }

func (p *polling) next(ctx context.Context) (chunk, error) {
	x := p.split(polledSplit)
	for p.inRound() {
		if len(p.place.Files) == 0 {
			p.take(x, <-p.listings)
			continue
		}
		c, err := p.nextOfFile(ctx)
		switch file := p.place.Files[0]; {
		case err == nil:
			p.away.over()
			c.split, x.lag = x, p.unread()
			return c, nil
		case errors.Is(err, io.EOF) || errors.Is(err, format.ErrEmpty):
			p.over = true
		case errors.Is(err, errs.Unavailable) && ctx.Err() == nil:
			p.away.tell(file.Name + ": " + err.Error())
			p.away.pause, p.retryAt = time.Second, time.Now().Add(p.s.scaled(5*time.Second))
		default:
			return c, &errs.Error{Kind: errs.KindOf(err), Place: file.Name, Hint: errs.HintOf(err), Err: err}
		}
	}
	return chunk{}, io.EOF
}

func (p *polling) take(x *split, l connector.Listing) {
	next := connector.Position{At: l.Position, Note: l.Note}
	if len(l.Splits) == 0 {
		x.atEnd(max(2*p.every(), time.Second))
	}
	if len(l.Splits) > 0 || next != p.place.Next {
		p.place = pollPlace{Next: next, Files: l.Splits, Ranges: l.Ranges}
		p.read(x, 0)
	}
}

// unread returns the bytes that are left of the listing.
func (p *polling) unread() (n int64) {
	for _, file := range p.place.Files {
		n += max(file.Size, 0)
	}
	return max(n-p.place.Offset, 0)
}

// nextOfFile returns the next chunk of the first file. Chunks end at the same places whenever a file is read.
func (p *polling) nextOfFile(ctx context.Context) (c chunk, err error) {
	r := p.s.r
	if p.cur == nil {
		file := p.place.Files[0]
		split := []Split{{Name: file.Name, Path: file.Name, Size: file.Size, Version: file.Version, Parts: p.place.Ranges}}
		if local, ok := r.job.Inputs[p.b.Name].(*FileSource); ok {
			split[0].Path = below(local.Dir, file.Name)
		}
		nameSplits(split)
		if p.cur, err = r.openSplit(ctx, p.b, split[0], 0); err != nil {
			return c, err
		}
		r.files.add(p.b.Name, 0, split[0])
	}
	for r.partsEach = 1; ; {
		if c, err = p.cur.next(ctx); err != nil {
			return c, err
		}
		if end := p.cur.end(); end > p.place.Offset {
			bytes := end - p.place.Offset
			if c.data == nil { // Offsets count rows.
				bytes *= 64
			}
			p.place.Offset = end
			p.read(p.split(polledSplit), bytes)
			return c, nil
		}
		for _, part := range c.parts {
			part.Close()
		}
	}
}

func (p *polling) load(w *worker, c chunk) error {
	w.split = c.split
	return p.cur.load(w, c)
}

func (p *polling) close() error { return nil }

// rest closes a file that has ended or failed. None of its rows is on its way any more.
func (p *polling) rest() error {
	if !p.over && time.Now().After(p.retryAt) {
		return nil
	}
	if p.over {
		p.place.Files, p.place.Offset, p.over = p.place.Files[1:], 0, false
		x := p.split(polledSplit)
		x.lag = p.unread()
		p.read(x, 0)
	}
	p.s.r.files.forget(p.b.Name)
	return p.release()
}

func (p *polling) release() error {
	cur := p.cur
	if p.cur = nil; cur == nil {
		return nil
	}
	err := errors.Join(cur.close(), p.b.reread.close())
	p.b.reread.files, p.b.reread.kept, p.b.reread.cursors = nil, nil, nil
	return err
}

// Poll implements Poller. A position has the names of the files, and its note has them with their sizes.
func (s *FileSource) Poll(ctx context.Context, from connector.Position) (l connector.Listing, err error) {
	all, err := s.Splits(ctx)
	if errors.Is(err, errs.NotFound) && IsFolder(fixedPart(s.Path)) {
		return connector.Listing{Position: from.At, Note: from.Note}, nil
	}
	var named, sized []connector.Split
	for _, file := range all {
		if file.Name == "" {
			file.Name = s.Path
		}
		if file.Size >= 0 { // Otherwise it has gone meanwhile, or is no file.
			named = append(named, connector.Split{Name: file.Name, Size: file.Size})
			sized = append(sized, connector.Split{Name: file.Name, Version: strconv.FormatInt(file.Size, 10)})
		}
	}
	l.Splits, l.Position = connector.Unread(named, from.At)
	sized, l.Note = connector.Unread(sized, from.Note)
	for i := 0; i < len(sized) && len(sized) > len(l.Splits); i++ {
		if !slices.ContainsFunc(l.Splits, func(x connector.Split) bool { return x.Name == sized[i].Name }) {
			return l, errs.E(errs.Invalid, "follow source", "%s has changed since it was listed", sized[i].Name).
				WithHint("write each file under a name that begins with . or _, and rename it when it is complete; move this one away to go on")
		}
	}
	return l, err
}

// fixedPart returns the folder of a path up to its first wildcard.
func fixedPart(path string) string {
	for plan.HasWildcard(path) {
		path = filepath.Dir(path)
	}
	return path
}
