package streaming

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
	"github.com/runink/runink/internal/wake"
)

// nodeStream is the state of one Attend call. It holds the newest unsent order for each of the node's slices.
type nodeStream struct {
	name string
	wake chan struct{}

	mu     sync.Mutex
	orders map[*apiv1.SliceKey]*apiv1.SliceOrder
}

func (n *nodeStream) send(o *apiv1.SliceOrder) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.orders[o.Key] = o
	wake.Up(n.wake)
}

// Attend receives checkpoint reports from a node's slices and sends orders to them. It returns when the call ends or
// the context term is done, which happens when this replica stops being the leader.
func (c *Coordinator) Attend(term context.Context, call grpc.BidiStreamingServer[apiv1.SliceNews, apiv1.SliceOrder], name string) error {
	n := &nodeStream{name: name, wake: make(chan struct{}, 1), orders: map[*apiv1.SliceKey]*apiv1.SliceOrder{}}
	ended := make(chan error, 1)
	go func() { // Recv unblocks when the handler returns.
		var err error
		for err == nil {
			var msg *apiv1.SliceNews
			if msg, err = call.Recv(); err == nil {
				err = c.handleReport(call.Context(), n, msg)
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
			return errs.E(errs.Unavailable, "attend", "this control node is no longer the leader").WithHint("try again")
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

// handleReport records the latest message from a slice. Messages from an attempt that has ended are dropped; the
// node learns of the end through its session.
func (c *Coordinator) handleReport(ctx context.Context, n *nodeStream, msg *apiv1.SliceNews) error {
	key := msg.GetKey()
	v, err := c.cfg.Barn.View(ctx, barn.Stale)
	if err != nil {
		return err
	}
	placed, ok, err := c.cfg.Tables.Slice(v, key.GetRun(), key.GetSlice())
	if !ok || placed.Node != n.name || placed.Epoch != key.GetEpoch() {
		return err
	}
	r, err := c.loadRun(ctx, v, key.Run)
	if r == nil {
		return err
	}
	attempt := &sliceAttempt{node: n, key: key, spec: r.spec.Slice(key.Slice), latest: msg}
	if sink := attempt.spec.Publish; sink != "" {
		attempt.sinks = r.plan.SinkGroup(sink)
	}
	if msg.Age != nil {
		attempt.storedAt = time.Now().Add(-msg.Age.AsDuration())
	}
	var decodeErrs [3]error
	attempt.status, decodeErrs[0] = checkpoint.Decode[checkpoint.Status](msg.Status)
	attempt.report, decodeErrs[1] = checkpoint.Decode[checkpoint.Report](msg.Report)
	attempt.receipt, decodeErrs[2] = checkpoint.Decode[checkpoint.Receipt](msg.Receipt)
	if err := errors.Join(decodeErrs[:]...); err != nil {
		return errs.E(errs.Invalid, "attend", "%w", err)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	switch old := r.attempts[key.Slice]; {
	case ctx.Err() != nil || old != nil && old.key.Epoch > key.Epoch: // A newer call has superseded this one.
		return ctx.Err()
	case old != nil && old.node == n && old.key.Epoch == key.Epoch:
		attempt.key = old.key
		if !msg.WantsStart {
			attempt.lastOrder = old.lastOrder
		}
	}
	r.attempts[key.Slice] = attempt
	c.markDirty(r)
	c.cfg.Changed(key.Run)
	return nil
}

// loadRun returns the coordinator's state for a run, creating it if necessary. It returns nil if the run is not a
// streaming run.
func (c *Coordinator) loadRun(ctx context.Context, v barn.View, id string) (*run, error) {
	c.mu.Lock()
	r := c.runs[id]
	c.mu.Unlock()
	if r != nil {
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
		c.runs[id] = &run{spec: spec, plan: p, attempts: map[string]*sliceAttempt{}}
	}
	return c.runs[id], nil
}
