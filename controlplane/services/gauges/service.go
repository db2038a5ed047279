// Package gauges reads the metrics of a replica: Raft, and on the leader runs and nodes. The node's agent serves them
// with its own, so Prometheus has one target for each node. The package changes no state.
package gauges

import (
	"context"
	"errors"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/address"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
)

// Service returns the definition of GaugeService.
func Service() service.Definition {
	return service.Definition{
		Desc: &v1.GaugeService_ServiceDesc,
		Rules: map[string]service.Rule{
			v1.GaugeService_Read_FullMethodName: {Allow: []service.Role{service.Control}, Route: service.ToAny},
		},
		New: func(h *service.Host, r *runs.Manager) any { return &server{host: h, runs: r} },
	}
}

type server struct {
	v1.UnimplementedGaugeServiceServer
	host *service.Host
	runs *runs.Manager
}

type (
	labels = map[string]string
	list   []*v1.Gauge
)

func (l *list) add(name, help string, value float64, of labels) {
	*l = append(*l, &v1.Gauge{Name: name, Help: help, Value: value, Labels: of})
}

func oneIf(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Read implements GaugeService.
func (s *server) Read(ctx context.Context, _ *v1.ReadGaugesRequest) (*v1.ReadGaugesResponse, error) {
	b := s.host.Barn
	v, err := b.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	leader, _ := b.Leader()
	voters := 0.0
	for _, m := range b.Members() {
		voters += oneIf(m.Voter)
	}
	var out list
	out.add("raft_has_leader", "1 while this control node knows a leader.", oneIf(leader != ""), nil)
	out.add("raft_is_leader", "1 while this control node is the leader.", oneIf(leader == b.ID()), nil)
	out.add("raft_term", "Raft's term, which grows with each election.", float64(b.Stats().Term), nil)
	out.add("raft_applied_index", "Last log entry that this control node has applied.", float64(v.Index()), nil)
	out.add("raft_voters", "Control nodes that count for a majority.", voters, nil)
	if leader != b.ID() {
		return &v1.ReadGaugesResponse{Gauges: out}, nil
	}
	expires, err := address.Expiry(s.host, v)
	if err := errors.Join(err, s.addNodes(v, &out), s.addRuns(ctx, v, &out), s.runs.Streams(v, out.addStream)); err != nil {
		return nil, err
	}
	answer := &v1.ReadGaugesResponse{Gauges: out}
	if !expires.IsZero() {
		answer.AddressExpires = timestamppb.New(expires)
	}
	return answer, nil
}

func (s *server) addNodes(v barn.View, out *list) error {
	nodes, err := s.runs.Nodes(v)
	if err != nil {
		return err
	}
	states := map[string]float64{model.NodeJoining: 0, model.NodeReady: 0, model.NodeUnhealthy: 0, model.NodeLost: 0}
	for _, n := range nodes {
		states[n.GetState()]++
	}
	for state, n := range states {
		out.add("nodes", "Nodes of the cluster, by state.", n, labels{"state": state})
	}
	return nil
}

func (l *list) addStream(spec *model.Spec, s *v1.StreamStatus) {
	of := func(more labels) labels {
		more["herd"], more["pipeline"] = spec.Herd, spec.Name
		return more
	}
	l.add("stream_behind", "1 while a run that never ends falls behind.", oneIf(s.Behind), of(labels{}))
	l.add("stream_state_bytes", "Size of the state in the last checkpoint.", float64(s.StateBytes), of(labels{}))
	l.add("stream_unpublished_rows", "Committed rows that have not reached their sinks.", float64(s.UnpublishedRows), of(labels{}))
	if s.Committed != nil {
		l.add("stream_checkpoint_age_seconds", "Time since the last checkpoint.", max(time.Since(s.Committed.AsTime()).Seconds(), 0), of(labels{}))
	}
	for _, x := range s.Sources {
		l.add("stream_lag", "What a followed source has not read, in its connector's unit.", float64(x.Lag), of(labels{"source": x.Block}))
		if x.Slowest != "" {
			l.add("stream_slowest_split_timestamp_seconds", "Event time of the split that holds the watermark; 0 before its first row.",
				float64(x.SlowestTime.GetSeconds()), of(labels{"source": x.Block, "split": x.Slowest}))
		}
	}
	for _, x := range s.Steps {
		if x.Watermark != nil {
			l.add("stream_watermark_timestamp_seconds", "Event time up to which the windows of a step are closed.", float64(x.Watermark.Seconds), of(labels{"step": x.Block}))
		}
	}
}

func (s *server) addRuns(ctx context.Context, v barn.View, out *list) error {
	herds, err := identity.Herds(v)
	if err != nil {
		return err
	}
	for _, h := range herds {
		counts, oldest, err := s.runs.Count(ctx, v, h.Name)
		if err != nil {
			return err
		}
		for state, n := range counts {
			out.add("runs", "Stored runs, by herd and state. The pending runs are the queue.", float64(n), labels{"herd": h.Name, "state": state})
		}
		wait := 0.0
		if !oldest.IsZero() {
			wait = max(time.Since(oldest).Seconds(), 0)
		}
		out.add("queue_wait_seconds", "Time since the oldest pending run of a herd was submitted.", wait, labels{"herd": h.Name})
	}
	return nil
}
