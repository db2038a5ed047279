package simulation

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/anishathalye/porcupine"
	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// workload is the users and the operator, who keep working during the faults.
type workload struct {
	*cluster
	partitions []string
	bundles    []string
	input      *v1.RunInput
	stream     string
	stopping   atomic.Bool
	active     atomic.Int32 // the number of actions in progress

	mu         sync.Mutex
	jobs       []uint64
	runs       []string
	cancelled  map[string]bool // by work
	operations []porcupine.Operation
}

// newWorkload sets up the herds, the partitions and the bundles.
func (c *cluster) newWorkload() *workload {
	w := &workload{cluster: c, cancelled: map[string]bool{}}
	ctx := c.t.Context()
	for _, h := range []*v1.Herd{{Name: herd, Quota: &v1.Resources{MilliCpu: 10_000}}, {Name: registerHerd}} {
		_, err := v1.NewHerdServiceClient(c.api).Put(ctx, &v1.PutHerdRequest{Herd: h})
		c.must(err)
	}
	_, err := v1.NewSecretServiceClient(c.api).Put(ctx, &v1.PutSecretRequest{Herd: herd, Path: "password", Value: []byte("to be resealed")})
	c.must(err)
	w.putSite()
	w.uploadPipelines()
	return w
}

// start starts the users. If maintenance is set, the operator also moves the leadership.
func (w *workload) start(maintenance bool) {
	w.submitStream()
	w.startRegisterUsers()
	w.repeat(20*time.Second, w.submitRandomJob)
	w.repeat(20*time.Second, w.submitRandomRun)
	w.repeat(6*time.Second, w.checkAllocations)
	w.repeat(2*time.Minute, w.drainNode)
	w.repeat(3*time.Minute, w.rotateKey)
	if maintenance {
		w.repeat(2*time.Minute, w.transferLeadership)
	}
}

// repeat starts a user who waits for up to maxGap before each action.
func (w *workload) repeat(maxGap time.Duration, act func(context.Context, *rand.Rand) error) {
	ctx, r := w.t.Context(), w.newRandom()
	w.background.Go(func() {
		for retry.Sleep(ctx, upTo(r, maxGap)) == nil && !w.stopping.Load() {
			w.active.Add(1)
			if err := act(ctx, r); err != nil && ctx.Err() == nil {
				w.violation("a request failed: %v (%v)", err, errs.KindOf(err))
			}
			w.active.Add(-1)
		}
	})
}

// stop waits until every request has its answer.
func (w *workload) stop() {
	w.stopping.Store(true)
	w.await("the users' last requests", func(context.Context) error {
		time.Sleep(time.Millisecond) // lets a user who has just woken up begin
		if n := w.active.Load(); n > 0 {
			return fmt.Errorf("%d are unanswered", n)
		}
		return nil
	})
}

func (w *workload) record(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

// call repeats a request until it is answered. The request keeps its ID, so it must take effect once.
func call[Request, Response any](ctx context.Context, method func(context.Context, Request, ...grpc.CallOption) (Response, error), req Request) (Response, error) {
	return untilAnswered(ctx, func() (Response, error) { return method(ctx, req) })
}

// unlessConflict drops the error of a request that came at the wrong time, such as the cancellation of a finished run.
func unlessConflict(err error) error {
	if errors.Is(err, errs.Conflict) {
		return nil
	}
	return err
}

func (w *workload) drainNode(ctx context.Context, r *rand.Rand) error {
	nodes, name := v1.NewNodeServiceClient(w.api), pick(r, w.workers).name
	w.event("the operator drains %s", name)
	if _, err := call(ctx, nodes.Drain, &v1.DrainNodeRequest{Name: name, Reason: "maintenance"}); err != nil {
		return err
	}
	time.Sleep(upTo(r, 20*time.Second))
	_, err := call(ctx, nodes.Resume, &v1.ResumeNodeRequest{Name: name})
	return err
}

func (w *workload) rotateKey(ctx context.Context, _ *rand.Rand) error {
	w.event("the operator rotates the key of the secrets")
	_, err := call(ctx, v1.NewClusterServiceClient(w.api).RotateSecrets, &v1.RotateSecretsRequest{RequestId: apiclient.NewRequestID()})
	return unlessConflict(err)
}

func (w *workload) transferLeadership(ctx context.Context, _ *rand.Rand) error {
	defer w.oracle.disrupt()()
	w.event("the operator transfers the leadership")
	_, err := call(ctx, v1.NewClusterServiceClient(w.api).TransferLeadership, &v1.TransferLeadershipRequest{})
	return err
}

// checkAllocations checks that the allocations stay within each node's capacity and within the quota.
func (w *workload) checkAllocations(ctx context.Context, _ *rand.Rand) error {
	list, err := call(ctx, v1.NewNodeServiceClient(w.api).List, &v1.ListNodesRequest{})
	if err != nil {
		return err
	}
	for _, n := range list.Nodes {
		if n.Allocated.GetMilliCpu() > n.Capacity.GetMilliCpu() || n.Allocated.GetMemory() > n.Capacity.GetMemory() {
			w.violation("%s has %v allocated, of %v", n.Name, n.Allocated, n.Capacity)
		}
	}
	h, err := call(ctx, v1.NewHerdServiceClient(w.api).Get, &v1.GetHerdRequest{Name: herd})
	if h.GetUsed().GetMilliCpu() > h.GetQuota().GetMilliCpu() {
		w.violation("the herd uses %v, of %v", h.Used, h.Quota)
	}
	return err
}

// awaitIdle checks that finished work leaves no allocation and no slice behind.
func (w *workload) awaitIdle() {
	for _, worker := range w.workers {
		w.await(worker.name+" to be idle", func(ctx context.Context) error {
			n, err := v1.NewNodeServiceClient(w.api).Get(ctx, &v1.GetNodeRequest{Name: worker.name})
			left, listErr := keeperClient{worker.keeper, ctx}.List(ctx)
			if n.GetAllocated().GetMilliCpu() != 0 || len(left) > 0 {
				return fmt.Errorf("it has %v allocated, and the slices %v", n.GetAllocated(), left)
			}
			return errors.Join(err, listErr)
		})
	}
	h, err := call(w.t.Context(), v1.NewHerdServiceClient(w.api).Get, &v1.GetHerdRequest{Name: herd})
	w.must(err)
	if h.Used.GetMilliCpu() != 0 {
		w.violation("the idle herd uses %v", h.Used)
	}
}
