package connect

import (
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"time"

	"github.com/runink/runink/internal/errs"
)

// tries are the repetitions of one request.
type tries struct {
	repeated int
	began    time.Time // of the first failure
}

// again reports whether the block's @retry repeats a request that has failed, and waits for the time of that.
func (c *Client) again(ctx context.Context, t *tries, err error) bool {
	if !errors.Is(err, errs.Unavailable) || ctx.Err() != nil {
		return false
	}
	if t.repeated == 0 {
		t.began = time.Now()
	}
	wait, ok := c.retry.Wait(t.repeated, time.Since(t.began))
	if !ok {
		return false
	}
	if t.repeated++; c.log != nil {
		fmt.Fprintf(c.log, "%s: %v; retry %d of %d in %s\n", c.block, err, t.repeated, c.retry.Times, wait)
	}
	select {
	case <-time.After(wait):
		return true
	case <-ctx.Done():
		return false
	}
}

// retried makes a request that has the same effect however often it is made. Each try has a new process, with new connections.
func (c *Client) retried(ctx context.Context, request func() error) error {
	for t := (tries{}); ; {
		if err := request(); !c.again(ctx, &t, err) {
			return err
		}
		if err := c.Close(); err != nil {
			return err
		}
	}
}

// Read implements io.Reader. io.EOF says that the split was read to its end.
func (r *reading) Read(p []byte) (int, error) {
	n, _ := r.receive(p) // r.err has the error
	if r.c.retry == nil {
		return n, r.err
	}
	if n > 0 {
		r.got, r.tries = r.got+int64(n), tries{}
		_, _ = r.sum.Write(p[:n]) // it never fails
	}
	for r.c.again(r.ctx, &r.tries, r.err) {
		r.err = r.resume()
	}
	if n == 0 && r.err == nil && len(p) > 0 {
		return r.Read(p)
	}
	return n, r.err
}

// resume asks for the split again, and goes behind the bytes that were passed on. A connector without ranges begins again, and
// its rows may then be others or come in another order. So it must repeat exactly those bytes.
func (r *reading) resume() error {
	if err := r.c.kill(); err != nil {
		return err
	}
	request, skip, ranges := r.request, r.got, r.c.ranges.Load()
	if ranges && skip > 0 {
		place := [2]int64{0, -1}
		if request.Range != nil {
			place = *request.Range
		}
		skip = 1 // so the range is never empty, and the connector still sees whether the split has changed
		if place[0] += r.got - skip; place[1] >= 0 {
			place[1] -= r.got - skip
		}
		request.Range = &place
	}
	if err := r.c.request(request); err != nil {
		return err
	}
	r.done, r.err = false, nil
	r.under(r.ctx)
	var sum maphash.Hash
	sum.SetSeed(r.sum.Seed())
	n, err := io.CopyN(&sum, readerFunc(r.receive), skip)
	switch {
	case n < skip && !errors.Is(err, io.EOF):
		return err
	case n < skip || !ranges && sum.Sum64() != r.sum.Sum64():
		return errs.E(errs.Conflict, "read again", "the first %d bytes differ from those before the failure, so rows could be lost or doubled", r.got).
			WithHint("run the pipeline again; give a query an order, so that a retry gets the same rows")
	}
	return r.err
}

type readerFunc func([]byte) (int, error)

// Read implements io.Reader.
func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
