package connect

import (
	"context"
	"errors"
	"io"
	"sync"
	"sync/atomic"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/sdk/connector"
)

// Source is an engine source that reads through a connector.
type Source struct {
	client      *Client
	list        *sharedListing
	prefetched  atomic.Pointer[openSplit] // the partly read first split, which blocks the client while it is open
	lastDeleted atomic.Pointer[deletedRows]
}

var _ files.RangeSource = (*Source)(nil)

// sharedListing is the listing of a source's splits. It is requested once per run and shared by all slices that read
// the source.
type sharedListing struct {
	mu        sync.Mutex
	known     bool
	listing   connector.Listing
	active    map[*Source]bool // false for sources that are idle; see Source.ReleaseResources
	snapshots *snapshots       // nil in a stream, which may list a table again
}

func (l *sharedListing) newSource(c *Client) *Source {
	l.mu.Lock()
	defer l.mu.Unlock()
	s := &Source{client: c, list: l}
	l.active[s] = true
	return s
}

func (l *sharedListing) get(ctx context.Context, c *Client) (connector.Listing, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.known {
		return l.listing, nil
	}
	listing, err := l.snapshots.list(ctx, c)
	if err == nil && len(listing.Splits) == 0 && listing.Table == nil {
		err = errs.E(errs.NotFound, "open source", "the source has no data to read").WithHint("check that the URI is correct")
	}
	if err == nil && c.spareKey != "" {
		err = c.release()
	}
	l.listing, l.known = listing, err == nil
	return listing, err
}

func (l *sharedListing) set(listing connector.Listing) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.listing, l.known = listing, true
}

// closePrefetched closes the partly read first split if the engine never opened it. Otherwise that split would block
// closing the client.
func (s *Source) closePrefetched() error {
	if b := s.prefetched.Swap(nil); b != nil {
		return b.Close()
	}
	return nil
}

// Splits implements files.Source.
func (s *Source) Splits(ctx context.Context) ([]files.Split, error) {
	l, err := s.list.get(ctx, s.client)
	if err != nil {
		return nil, err
	}
	s.client.ranges.Store(l.Ranges) // set this here too, because the shared listing may have been fetched by another slice's client
	out := make([]files.Split, 0, len(l.Splits))
	for i, x := range l.Splits {
		out = append(out, files.SplitOf(x, l.Ranges, l.Table))
		out[i].Index = i
	}
	return out, nil
}

// Open implements files.Source.
func (s *Source) Open(ctx context.Context, split files.Split, position int64) (files.Reader, error) {
	if split.Index == 0 && position == 0 {
		if b := s.prefetched.Swap(nil); b != nil {
			b.remote.setContext(ctx)
			return reader{b}, nil
		}
	}
	if err := s.closePrefetched(); err != nil {
		return nil, err
	}
	if split.Seekable {
		s.client.ranges.Store(true) // a task gets its splits from the coordinator, not from Splits
	}
	if split.Seekable && split.To > 0 && split.Size >= 0 {
		return reader{newPartReader(ctx, s, split, position)}, nil
	}
	r, err := s.client.Read(ctx, splitOf(split), position, -1)
	if err != nil {
		return nil, err
	}
	return reader{r}, nil
}

// Range implements files.RangeSource.
func (s *Source) Range(ctx context.Context, split files.Split, from, length int64) (io.ReadCloser, error) {
	s.client.ranges.Store(true)
	return s.client.Read(ctx, splitOf(split), from, length)
}

// Suspend implements files.Suspender.
func (s *Source) Suspend() error { return errors.Join(s.closePrefetched(), s.client.release()) }

func splitOf(s files.Split) connector.Split {
	return connector.Split{Name: s.Name, Size: s.Size, Version: s.Version, File: s.File}
}

type reader struct{ io.ReadCloser }

// Verify implements files.Reader. It does nothing, because the connector itself reports at the end of a split
// whether the split has changed.
func (reader) Verify() error { return nil }
