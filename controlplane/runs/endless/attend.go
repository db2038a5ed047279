package endless

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"google.golang.org/grpc"

	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
)

// node is one call of Attend. It keeps the newest order of each slice until that is sent.
type node struct {
	name string
	wake chan struct{}

	mu     sync.Mutex
	orders map[*apiv1.SliceKey]*apiv1.SliceOrder
}

func (n *node) send(o *apiv1.SliceOrder) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.orders[o.Key] = o
	signal(n.wake)
}

// Attend serves the slices of a node until the call or term, the leadership's context, ends.
func (c *Coordinator) Attend(term context.Context, call grpc.BidiStreamingServer[apiv1.SliceNews, apiv1.SliceOrder], name string) error {
	n := &node{name: name, wake: make(chan struct{}, 1), orders: map[*apiv1.SliceKey]*apiv1.SliceOrder{}}
	ended := make(chan error, 1)
	go func() { // Recv returns when the handler has.
		var err error
		for err == nil {
			var news *apiv1.SliceNews
			if news, err = call.Recv(); err == nil {
				err = c.hear(call.Context(), n, news)
			}
		}
		ended <- err
	}()
	for {
		select {
		case err := <-ended:
			if errors.Is(err, io.EOF) {
				return nil
			}
			return err
		case <-term.Done():
			return errs.E(errs.Unavailable, "attend", "this control node does not lead any more").WithHint("try again")
		case <-n.wake:
		}
		n.mu.Lock()
		orders := n.orders
		n.orders = map[*apiv1.SliceKey]*apiv1.SliceOrder{}
		n.mu.Unlock()
		for _, o := range orders {
			if err := call.Send(o); err != nil {
				return err
			}
		}
	}
}

// hear takes the news of a slice. Those of an attempt that is over are dropped: its node is told so in its session.
func (c *Coordinator) hear(ctx context.Context, n *node, news *apiv1.SliceNews) error {
	key := news.GetKey()
	v, err := c.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	placed, ok, err := c.cfg.Tables.Slice(v, key.GetRun(), key.GetSlice())
	if !ok || placed.Node != n.name || placed.Epoch != key.GetEpoch() {
		return err
	}
	r, err := c.open(ctx, v, key.Run)
	if r == nil {
		return err
	}
	l := &link{node: n, key: key, spec: r.spec.Slice(key.Slice), news: news}
	if news.Age != nil {
		l.stored = time.Now().Add(-news.Age.AsDuration())
	}
	var failed [3]error
	l.status, failed[0] = checkpoint.Decode[checkpoint.Status](news.Status)
	l.report, failed[1] = checkpoint.Decode[checkpoint.Report](news.Report)
	l.receipt, failed[2] = checkpoint.Decode[checkpoint.Receipt](news.Receipt)
	if err := errors.Join(failed[:]...); err != nil {
		return errs.E(errs.Invalid, "attend", "%w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch old := r.links[key.Slice]; {
	case ctx.Err() != nil || old != nil && old.key.Epoch > key.Epoch: // A later call has spoken.
		return ctx.Err()
	case old != nil && old.node == n && old.key.Epoch == key.Epoch:
		if l.key = old.key; !news.WantsStart {
			l.ordered = old.ordered
		}
	}
	r.links[key.Slice] = l
	c.touch(r)
	c.cfg.Changed(key.Run)
	return nil
}

// open returns a run, or nil if it is none that never ends.
func (c *Coordinator) open(ctx context.Context, v barn.View, id string) (*run, error) {
	c.mu.Lock()
	r := c.runs[id]
	if c.mu.Unlock(); r != nil {
		return r, nil
	}
	spec, err := c.cfg.Tables.Spec(v, id)
	if err != nil || spec.Stream == nil {
		return nil, err
	}
	p, err := c.cfg.Plan(ctx, spec.BundleDigest)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.runs[id] == nil {
		c.runs[id] = &run{spec: spec, plan: p, links: map[string]*link{}}
	}
	return c.runs[id], nil
}
