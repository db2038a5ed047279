package connect

import (
	"cmp"
	"context"
	"errors"
	"io"
	"os"
	"sync"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// Prefetcher holds the sources that the compiler has sampled, for use by a run in the same process. The run continues
// reading where the compiler stopped, instead of fetching the same rows from the external system again.
type Prefetcher struct {
	mu   sync.Mutex
	open map[string]*openSplit // by endpoint
	// idle is the connector that planned the source identified by idleFor. FetchSample reuses it instead of starting
	// a new process.
	idle    *Client
	idleFor [2]string // block name and URI
	// idleTabular is true if idle is a connector.Tabular, which can also serve other sources. Starting a process for each
	// table would take about as long as a small query.
	idleTabular bool
	tables      *snapshots
}

// openSplit is a split that has been partly read.
type openSplit struct {
	client  *Client
	listing connector.Listing
	sample  *os.File         // the bytes read so far; unlinked once the compiler is done
	prefix  io.LimitedReader // the unread remainder of sample
	remote  *splitReader
}

type prefetcherKey struct{}

// Attach returns a context in which FetchSample leaves text sources open and stores them in k.
func (k *Prefetcher) Attach(ctx context.Context) context.Context {
	return context.WithValue(ctx, prefetcherKey{}, k)
}

// snapshots returns the tables that the compiler has listed. If take is set, later callers start afresh, because the
// run that takes the listings may write to those tables. k may be nil.
func (k *Prefetcher) snapshots(take bool) *snapshots {
	if k == nil {
		return &snapshots{}
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	tables := cmp.Or(k.tables, &snapshots{})
	k.tables = tables
	if take {
		k.tables = nil
	}
	return tables
}

// setIdle stores the connector of a source that was just planned, and closes the previous idle connector.
func (k *Prefetcher) setIdle(e connector.Endpoint, c *Client, tabular bool) (err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.idle != nil {
		err = k.idle.Close()
	}
	k.idle, k.idleFor, k.idleTabular = c, [2]string{e.Block, e.URI}, tabular
	return err
}

// adopt transfers the idle connector process to a new client, if that process can serve the same source.
func (k *Prefetcher) adopt(e connector.Endpoint, c *Client) {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.idle != nil && !e.Sink && (k.idleFor == [2]string{e.Block, e.URI} || k.idleTabular && k.idle.program == c.program) {
		c.cmd, c.in, c.out, k.idle = k.idle.cmd, k.idle.in, k.idle.out, nil
	}
}

// sampleAndKeep copies the first size bytes of the first split to w, and leaves the split open so that the run can
// continue reading it. If requireFull is true and the split is shorter than size, it closes the split instead and
// returns false.
func (k *Prefetcher) sampleAndKeep(ctx context.Context, c *Client, l connector.Listing, size int64, w *os.File, requireFull bool) (kept bool, err error) {
	r, err := c.read(ctx, l.Splits[0], 0, -1)
	if err != nil {
		return false, err
	}
	n, err := io.CopyBuffer(struct{ io.Writer }{w}, io.LimitReader(r, size), make([]byte, wire.MaxFrame))
	if err != nil || requireFull && n < size {
		return false, errors.Join(err, r.Close())
	}
	sample, err := os.Open(w.Name())
	if err != nil {
		return false, errors.Join(err, r.Close())
	}
	b := &openSplit{client: c, listing: l, sample: sample, prefix: io.LimitedReader{R: sample, N: n}, remote: r}
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.open[string(c.endpoint)]
	if k.open == nil {
		k.open = map[string]*openSplit{}
	}
	k.open[string(c.endpoint)] = b
	if old == nil {
		return true, nil
	}
	return true, old.closeWithClient()
}

// take removes and returns the open split for an endpoint, or nil if there is none.
func (k *Prefetcher) take(endpoint []byte) *openSplit {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	b := k.open[string(endpoint)]
	delete(k.open, string(endpoint))
	return b
}

// discard closes the samples of a block that the run reads with other options, because they may hold locks.
func (k *Prefetcher) discard(block string) (err error) {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for endpoint, b := range k.open {
		if b.client.block == block {
			delete(k.open, endpoint)
			err = errors.Join(err, b.closeWithClient())
		}
	}
	return err
}

// Close closes the connectors that no run has taken over.
func (k *Prefetcher) Close() error {
	closeErr := k.setIdle(connector.Endpoint{}, nil, false)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, b := range k.open {
		closeErr = errors.Join(closeErr, b.closeWithClient())
	}
	k.open, k.tables = nil, nil
	return closeErr
}

func (b *openSplit) closeWithClient() error { return errors.Join(b.Close(), b.client.Close()) }

// Read implements io.Reader.
func (b *openSplit) Read(p []byte) (int, error) {
	if b.prefix.N > 0 {
		return b.prefix.Read(p)
	}
	return b.remote.Read(p)
}

// Close implements io.Closer.
func (b *openSplit) Close() error { return errors.Join(b.sample.Close(), b.remote.Close()) }
