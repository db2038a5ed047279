// Package push implements PushService, which relays rows from clients to the push:// sources of running pipelines.
//
// It stores nothing, and never confirms rows itself. A source confirms them once its checkpoint is committed, which
// a replaced attempt cannot achieve. A request that reaches a replaced attempt or a former leader therefore fails,
// and the client retries it.
package push

import (
	"context"
	"slices"
	"sync"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pushrelay"
)

// Limits on the requests that await a checkpoint. They are below the API server's limits, so that a stalled pipeline
// does not block other calls.
const maxRequests, maxRequestsPerHerd = 192, 64

const op = "push rows"

// Service returns the definition of PushService.
func Service() service.Definition {
	return service.Definition{
		Desc: &v1.PushService_ServiceDesc,
		Rules: map[string]service.Rule{
			v1.PushService_Push_FullMethodName:    {Allow: service.AtLeast(service.Runner), Herd: service.InRequest},
			v1.PushService_Receive_FullMethodName: {Allow: service.NodeRoles()},
		},
		New: func(h *service.Host, _ *runs.Manager) any {
			return &server{h: h, slots: bounded.NewSlots(maxRequests, maxRequestsPerHerd)}
		},
	}
}

type sourceName struct{ herd, pipeline, source string }

type server struct {
	v1.UnimplementedPushServiceServer
	h     *service.Host
	slots *bounded.Slots

	mu        sync.Mutex
	receivers map[sourceName]*receiver // nil unless this replica is the leader
}

func errNotLeader() error {
	return errs.E(errs.Unavailable, op, "this control node is not the leader").WithHint("try again")
}

// Lead implements service.Leader. It disconnects the sources at the end, so that they connect to the next leader.
func (s *server) Lead(ctx context.Context) error {
	s.mu.Lock()
	s.receivers = map[sourceName]*receiver{}
	s.mu.Unlock()
	<-ctx.Done()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.receivers {
		r.disconnect(errNotLeader())
	}
	s.receivers = nil
	return nil
}

// Push implements PushService.
func (s *server) Push(ctx context.Context, req *v1.PushRowsRequest) (*v1.PushRowsResponse, error) {
	release, ok := s.slots.TryTake(req.Herd)
	if !ok {
		return nil, errs.E(errs.Exhausted, op, "too many requests are waiting for checkpoints").WithHint("try again, and send more rows in each request; no rows were accepted")
	}
	defer release()
	s.mu.Lock()
	r := s.receivers[sourceName{req.Herd, req.Name, req.Source}]
	s.mu.Unlock()
	if r == nil {
		return nil, s.explainMissing(ctx, req)
	}
	return r.push(ctx, req)
}

// explainMissing returns the error for a source that is not connected.
func (s *server) explainMissing(ctx context.Context, req *v1.PushRowsRequest) error {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return err
	}
	stream, hasStream, err := barn.Get[model.Stream](v, model.StreamKey(model.StreamPrefix, req.Herd, req.Name))
	if err != nil {
		return err
	}
	spec, hasRun, err := barn.Get[model.Spec](v, model.SpecPrefix+stream.Run)
	if err != nil {
		return err
	}
	if !hasStream || hasRun && !slices.ContainsFunc(spec.Slices, func(sl model.SliceSpec) bool { return receives(&sl, req.Source) }) {
		return errs.E(errs.NotFound, op, "herd %s has no stream %s with the source push://%s", req.Herd, req.Name, req.Source).WithHint("list the streams with `runink stream list`")
	}
	return errs.E(errs.Unavailable, op, "source %s of pipeline %s is not running", req.Source, req.Name).WithHint("try again; no rows were accepted")
}

func receives(slice *model.SliceSpec, source string) bool {
	return slices.Contains(slice.Egress, pushrelay.Address(source))
}

// Receive implements PushService.
func (s *server) Receive(call grpc.BidiStreamingServer[v1.PushReply, v1.PushDelivery]) error {
	first, err := call.Recv()
	if err != nil {
		return err
	}
	name, err := s.identify(call.Context(), first)
	if err != nil {
		return err
	}
	r := newReceiver(call.Context())
	defer s.remove(name, r)
	if err := s.add(name, r); err != nil {
		return err
	}
	return r.serve(call)
}

// identify checks that the calling node runs the source. The herd and the pipeline come from Barn, so a slice cannot
// receive the rows of another pipeline.
func (s *server) identify(ctx context.Context, first *v1.PushReply) (sourceName, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return sourceName{}, err
	}
	run, slice, err := runs.PlacedOn(v, service.CallerOf(ctx).Node(), first.Key)
	if err != nil { // The attempt is being stopped, which is not the slice's fault.
		return sourceName{}, errs.E(errs.Unavailable, "", "%s", err)
	}
	if run.Stream == nil || !receives(slice, first.Source) {
		return sourceName{}, errs.E(errs.Denied, "", "slice %s has no source push://%s", slice.Name, first.Source)
	}
	return sourceName{run.Herd, run.Name, first.Source}, nil
}

func (s *server) add(name sourceName, r *receiver) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.receivers == nil {
		return errNotLeader()
	}
	if old := s.receivers[name]; old != nil {
		old.disconnect(errs.E(errs.Unavailable, op, "the source has connected again"))
	}
	s.receivers[name] = r
	return nil
}

func (s *server) remove(name sourceName, r *receiver) {
	r.disconnect(nil)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.receivers[name] == r {
		delete(s.receivers, name)
	}
}
