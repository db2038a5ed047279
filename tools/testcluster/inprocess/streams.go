package inprocess

import (
	"context"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// StreamPlan returns a plan with a streaming source and a step that scales from one to maxSlices slices.
func StreamPlan(name string, maxSlices int) *plan.Plan {
	needs := plan.Requires{MilliCPU: 50, Memory: 16 << 20}
	p := SlicesPlan(2, needs, plan.Affinity{})
	p.Name, p.Stream = name, &plan.Stream{CheckpointInterval: time.Second, QualityPeriod: time.Hour, Scales: map[string]plan.Scaling{"b1": {Min: 1, Max: maxSlices}}}
	p.Blocks[0].URI, p.Blocks[0].Connector = "nats://broker/in", &plan.ConnectorInfo{}
	for i := range p.Blocks {
		p.Blocks[i].Flow = &plan.Flow{}
	}
	step := p.Slices[1]
	p.Slices, p.Edges[0].Spread, p.Regions[0].Slices = p.Slices[:1], plan.SpreadEven, []string{"s0"}
	for i := range maxSlices {
		step.Name, step.Copy, step.Copies = plan.CopyName("s1", i, maxSlices), i, maxSlices
		p.Slices, p.Regions[0].Slices = append(p.Slices, step), append(p.Regions[0].Slices, step.Name)
	}
	return p
}

// Stream configures the behaviour of the simulated slices of streaming runs. A slice sends its status and requests a
// checkpoint at the interval Every. If Report is not nil, it is called before each checkpoint report is sent. It may
// modify the report, or return an error to fail the slice.
type Stream struct {
	Every  time.Duration
	Status func(as *v1.SliceAssignment, age time.Duration) checkpoint.Status // nil means an empty status
	Report func(as *v1.SliceAssignment, news *v1.SliceNews, r *checkpoint.Report) error
}

// StreamCluster returns a single-node cluster with the default leases, and a function that returns a current view of
// the cluster's Barn state.
func StreamCluster(t *testing.T) (*Cluster, func() barn.View) {
	c := New(t)
	hs := c.TrackHosts()
	c.Timeout = 3 * time.Minute
	c.Bootstrap()
	c.PutHerd("analytics", &v1.Resources{})
	leader := hs.WaitLeader(c)
	return c, func() barn.View {
		v, err := leader.Barn.View(c.Context(), barn.Linearizable)
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// SubmitStream submits a streaming plan. change may be nil.
func (c *Cluster) SubmitStream(p *plan.Plan, change *v1.StreamChange) (*v1.Run, error) {
	req := c.Request(p)
	req.Inputs, req.Stream = nil, change
	return c.Runs().Submit(c.Context(), req)
}

// Install makes the agent run streaming slices that behave as configured in s. It returns the agent.
func (s Stream) Install(a *Agent) *Agent {
	a.Capacity.MilliCpu = 1000
	a.Work = func(ctx context.Context, as *v1.SliceAssignment) Exit {
		g, ctx := errgroup.WithContext(ctx)
		g.Go(func() error { return s.runSlice(ctx, a.API, as) })
		for i := 1; i < len(as.Members); i++ {
			member := proto.CloneOf(as)
			member.Key.Slice = as.Members[i].Slice
			g.Go(func() error { return s.runSlice(ctx, a.API, member) })
		}
		if err := g.Wait(); err != nil {
			return Exit{Exit: &v1.SliceExit{Reason: "failed", Kind: errs.KindOf(err).String(), Message: err.Error()}}
		}
		return Success(nil)
	}
	return a
}

func (s Stream) runSlice(ctx context.Context, api *apiclient.Client, as *v1.SliceAssignment) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	call, err := v1.NewStreamServiceClient(api).Attend(ctx)
	if err != nil {
		return err
	}
	orders := make(chan *v1.SliceOrder)
	go func() {
		defer close(orders)
		for o, err := call.Recv(); err == nil && ctx.Err() == nil; o, err = call.Recv() {
			select {
			case orders <- o:
			case <-ctx.Done():
			}
		}
	}()
	tick, began := time.NewTicker(s.Every), time.Now()
	defer tick.Stop()
	update, order, cut := &v1.SliceNews{Key: as.Key}, &checkpoint.Order{}, uint64(0)
	for changed := true; err == nil; {
		if changed {
			if err := call.Send(update); err != nil {
				return errs.E(errs.Unavailable, "", "%w", err)
			}
		}
		select {
		case <-tick.C:
			var status checkpoint.Status
			if s.Status != nil {
				status = s.Status(as, time.Since(began))
			}
			status.Requested, changed = order.Committed+1, true
			update.Status, err = checkpoint.Encode(&status)
		case o, open := <-orders:
			if order, err = checkpoint.Decode[checkpoint.Order](o.GetOrder()); !open || err != nil {
				return errs.E(errs.Unavailable, "", "no order: %v", err)
			}
			changed = order.Cut > max(cut, order.Committed)
			if order.Finished || !changed {
				if order.Finished {
					return nil
				}
				continue
			}
			r := &checkpoint.Report{N: order.Cut, SourcesStopped: order.Stop}
			cut, update.Age = order.Cut, durationpb.New(0)
			if s.Report != nil {
				if err := s.Report(as, update, r); err != nil {
					return err
				}
			}
			update.Report, err = checkpoint.Encode(r)
		}
	}
	return err
}

// MustSubmitStream is like SubmitStream, but fails the test on an error, and returns the run's ID.
func (c *Cluster) MustSubmitStream(p *plan.Plan, change *v1.StreamChange) string {
	c.T.Helper()
	run, err := c.SubmitStream(p, change)
	if err != nil {
		c.T.Fatal(err)
	}
	return run.Id
}

// WaitCheckpoint waits until a streaming run has committed checkpoint n.
func (c *Cluster) WaitCheckpoint(id string, n uint64) *v1.Run {
	c.T.Helper()
	return c.AwaitRun(id, "had its checkpoints", func(r *v1.Run) bool { return r.Stream.GetCheckpoint() >= n })
}
