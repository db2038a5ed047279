package connect

import (
	"context"
	"errors"
	"io"
	"os"
	"sync"

	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// Kept are sources that a compiler has looked at, for a run in the same process: it reads on where the compiler has
// stopped, instead of asking the other system for the same rows again.
type Kept struct {
	mu  sync.Mutex
	all map[string]*begun // by endpoint
	// idle is the connector that planned the source named by idleFor. Look uses it instead of starting another.
	idle    *Client
	idleFor [2]string // block and URI
}

// begun is a split that was read in part.
type begun struct {
	client *Client
	found  connector.Listing
	sample *os.File         // what was read; it has no name once the compiler is done
	begin  io.LimitedReader // what is left of sample
	rest   *reading
}

type keptKey struct{}

// Keep returns a context in which Look leaves texts open for k.
func (k *Kept) Keep(ctx context.Context) context.Context { return context.WithValue(ctx, keptKey{}, k) }

// spare keeps the connector of a source that was just planned, and ends the one that was kept before.
func (k *Kept) spare(e connector.Endpoint, c *Client) (err error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.idle != nil {
		err = k.idle.Close()
	}
	k.idle, k.idleFor = c, [2]string{e.Block, e.URI}
	return err
}

// adopt gives a new client the process that planned its source, if that was kept.
func (k *Kept) adopt(e connector.Endpoint, c *Client) {
	if k == nil {
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.idle != nil && k.idleFor == [2]string{e.Block, e.URI} {
		c.cmd, c.in, c.out, k.idle = k.idle.cmd, k.idle.in, k.idle.out, nil
	}
}

// look reads the beginning of the first split into w, and leaves the rest open. If all of that size is wanted and there is less,
// it keeps nothing.
func (k *Kept) look(ctx context.Context, c *Client, l connector.Listing, size int64, w *os.File, all bool) (kept bool, err error) {
	r, err := c.read(ctx, l.Splits[0], 0, -1)
	if err != nil {
		return false, err
	}
	n, err := io.CopyBuffer(struct{ io.Writer }{w}, io.LimitReader(r, size), make([]byte, wire.MaxFrame))
	if err != nil || all && n < size {
		return false, errors.Join(err, r.Close())
	}
	sample, err := os.Open(w.Name())
	if err != nil {
		return false, errors.Join(err, r.Close())
	}
	b := &begun{client: c, found: l, sample: sample, begin: io.LimitedReader{R: sample, N: n}, rest: r}
	k.mu.Lock()
	defer k.mu.Unlock()
	old := k.all[string(c.endpoint)]
	if k.all == nil {
		k.all = map[string]*begun{}
	}
	k.all[string(c.endpoint)] = b
	if old == nil {
		return true, nil
	}
	return true, old.end()
}

// take returns what was kept of an endpoint, nil if there is nothing.
func (k *Kept) take(endpoint []byte) *begun {
	if k == nil {
		return nil
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	b := k.all[string(endpoint)]
	delete(k.all, string(endpoint))
	return b
}

// Close ends the connectors that no run has taken.
func (k *Kept) Close() error {
	all := k.spare(connector.Endpoint{}, nil)
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, b := range k.all {
		all = errors.Join(all, b.end())
	}
	k.all = nil
	return all
}

func (b *begun) end() error { return errors.Join(b.Close(), b.client.Close()) }

// Read implements io.Reader.
func (b *begun) Read(p []byte) (int, error) {
	if b.begin.N > 0 {
		return b.begin.Read(p)
	}
	return b.rest.Read(p)
}

// Close implements io.Closer.
func (b *begun) Close() error { return errors.Join(b.sample.Close(), b.rest.Close()) }
