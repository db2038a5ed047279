package connect

import (
	"context"
	"io"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/sdk/connector"
)

// Source is what an engine reads through a connector.
type Source struct {
	client *Client
	list   *list
	begun  atomic.Pointer[begun] // the first split, read in part; it keeps the client busy
}

var _ engine.Ranger = (*Source)(nil)

// list is what there is to read of a source, asked for once in a run: slices that read a source together share it.
type list struct {
	mu      sync.Mutex
	known   bool
	found   connector.Listing
	reading map[*Source]bool // false for those that rest
}

func (l *list) newSource(c *Client) *Source {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &Source{client: c, list: l}
	l.reading[s] = true
	return s
}

func (l *list) get(ctx context.Context, c *Client) (connector.Listing, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.known {
		return l.found, nil
	}
	found, err := c.Splits(ctx)
	if err == nil && len(found.Splits) == 0 {
		err = errs.E(errs.NotFound, "open source", "there is nothing to read").WithHint("see whether the URI is right")
	}
	l.found, l.known = found, err == nil
	return found, err
}

func (l *list) set(found connector.Listing) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.found, l.known = found, true
}

// release ends what was begun and that nobody has opened: it would keep the client from being closed.
func (s *Source) release() error {
	if b := s.begun.Swap(nil); b != nil {
		return b.Close()
	}
	return nil
}

// Splits implements engine.Source.
func (s *Source) Splits(ctx context.Context) ([]engine.Split, error) {
	l, err := s.list.get(ctx, s.client)
	if err != nil {
		return nil, err
	}
	s.client.ranges.Store(l.Ranges) // another slice may have made the list
	var out []engine.Split
	for i, x := range l.Splits {
		out = append(out, engine.Split{Index: i, Size: x.Size, Name: x.Name, Path: x.Name, Version: x.Version, Parts: l.Ranges})
	}
	return out, nil
}

// Open implements engine.Source.
func (s *Source) Open(ctx context.Context, split engine.Split, position int64) (engine.Reader, error) {
	if split.Index == 0 && position == 0 {
		if b := s.begun.Swap(nil); b != nil {
			b.rest.under(ctx)
			return reader{b}, nil
		}
	}
	if err := s.release(); err != nil {
		return nil, err
	}
	if split.Parts && split.To > 0 && split.Size >= 0 {
		return reader{newPartReader(ctx, s, split, position)}, nil
	}
	r, err := s.client.Read(ctx, splitOf(split), position, -1)
	if err != nil {
		return nil, err
	}
	return reader{r}, nil
}

// Range implements engine.Ranger.
func (s *Source) Range(ctx context.Context, split engine.Split, from, length int64) (io.ReadCloser, error) {
	return s.client.Read(ctx, splitOf(split), from, length)
}

func splitOf(s engine.Split) connector.Split {
	return connector.Split{Name: s.Name, Size: s.Size, Version: s.Version}
}

type reader struct{ io.ReadCloser }

// Verify implements engine.Reader: a connector says at the end of a split whether it has changed.
func (reader) Verify() error { return nil }
