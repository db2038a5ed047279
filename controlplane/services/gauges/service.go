// Package gauges reads the metrics of a control plane replica: Raft metrics and, on the leader, run and node
// metrics. The node's agent serves them together with its own metrics, so Prometheus needs only one target per node.
// The package does not modify any state.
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
	"github.com/runink/runink/internal/health"
)

// Service defines GaugeService.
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
	labels    = map[string]string
	gaugeList []*v1.Gauge
)

func (l *gaugeList) add(name, help string, value float64, lbls labels) {
	*l = append(*l, &v1.Gauge{Name: name, Help: help, Value: value, Labels: lbls})
}

func boolToFloat(b bool) float64 {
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
	leader := b.Leader()
	voters := 0.0
	for _, m := range b.Members() {
		voters += boolToFloat(m.Voter)
	}
	var out gaugeList
	out.add("raft_has_leader", "1 if this control node knows of a leader.", boolToFloat(leader != ""), nil)
	out.add("raft_is_leader", "1 if this control node is the leader.", boolToFloat(leader == b.ID()), nil)
	out.add("raft_term", "Current Raft term, which increases with each election.", float64(b.Stats().Term), nil)
	out.add("raft_applied_index", "Index of the last log entry that this control node has applied.", float64(v.Index()), nil)
	out.add("raft_voters", "Number of control nodes that count towards the quorum.", voters, nil)
	out.addProblems(s.host.Health.Recent(ctx))
	if leader != b.ID() {
		return &v1.ReadGaugesResponse{Gauges: out}, nil
	}
	expires, err := address.Expiry(s.host, v)
	if err := errors.Join(err, s.addNodes(v, &out), s.addRuns(ctx, v, &out), s.runs.EachStreamingRun(v, out.addStream)); err != nil {
		return nil, err
	}
	resp := &v1.ReadGaugesResponse{Gauges: out}
	if !expires.IsZero() {
		resp.AddressExpires = timestamppb.New(expires)
	}
	return resp, nil
}

// addProblems omits the reasons, because they contain times and sizes, and each change would start a new series.
func (l *gaugeList) addProblems(report *v1.HealthReport) {
	seen := map[string]bool{}
	for _, p := range report.GetProblems() {
		if seen[health.ID(p)] {
			continue // a duplicate series would fail the whole scrape
		}
		seen[health.ID(p)] = true
		l.add("problem", "1 for each problem that runink doctor reports.", 1,
			labels{"check": p.Check, "severity": p.Severity, "affected": p.Node, "subject": p.Subject, "next_step": health.NextStep(p)})
	}
}

func (s *server) addNodes(v barn.View, out *gaugeList) error {
	nodes, err := s.runs.Nodes(v)
	if err != nil {
		return err
	}
	states := map[string]float64{model.NodeJoining: 0, model.NodeReady: 0, model.NodeUnhealthy: 0, model.NodeLost: 0}
	duplicated := 0.0
	for _, n := range nodes {
		states[n.GetState()]++
		duplicated += boolToFloat(s.runs.DuplicateOf(n.Name) != "")
	}
	out.add("nodes_duplicated", "Number of nodes whose identity a second machine is using.", duplicated, nil)
	out.add("nodes_lost_together", "Number of nodes that fell silent together with many others, and have not returned.", float64(s.runs.NodesLostTogether()), nil)
	for state, n := range states {
		out.add("nodes", "Number of nodes in the cluster, by state.", n, labels{"state": state})
	}
	return nil
}

func (l *gaugeList) addStream(spec *model.Spec, s *v1.StreamStatus) {
	streamLabels := func(extra labels) labels {
		extra["herd"], extra["pipeline"] = spec.Herd, spec.Name
		return extra
	}
	l.add("stream_behind", "1 if a streaming run is falling behind.", boolToFloat(s.Behind), streamLabels(labels{}))
	l.add("stream_state_bytes", "Size of the state in the last checkpoint.", float64(s.StateBytes), streamLabels(labels{}))
	l.add("stream_unpublished_rows", "Committed rows that have not reached their sinks.", float64(s.UnpublishedRows), streamLabels(labels{}))
	if s.Committed != nil {
		l.add("stream_checkpoint_age_seconds", "Time since the last checkpoint.", max(time.Since(s.Committed.AsTime()).Seconds(), 0), streamLabels(labels{}))
	}
	for _, x := range s.Sources {
		l.add("stream_lag", "Unread backlog of a streaming source, in its connector's unit.", float64(x.Lag), streamLabels(labels{"source": x.Block}))
		if x.Slowest != "" {
			l.add("stream_slowest_split_timestamp_seconds", "Event time of the split that is holding back the watermark; 0 before its first row.",
				float64(x.SlowestTime.GetSeconds()), streamLabels(labels{"source": x.Block, "split": x.Slowest}))
		}
	}
	for _, x := range s.Steps {
		if x.Watermark != nil {
			l.add("stream_watermark_timestamp_seconds", "Event time up to which a step's windows are closed.", float64(x.Watermark.Seconds), streamLabels(labels{"step": x.Block}))
		}
	}
}

func (s *server) addRuns(ctx context.Context, v barn.View, out *gaugeList) error {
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
			out.add("runs", "Number of stored runs, by herd and state. Pending runs form the queue.", float64(n), labels{"herd": h.Name, "state": state})
		}
		wait := 0.0
		if !oldest.IsZero() {
			wait = max(time.Since(oldest).Seconds(), 0)
		}
		out.add("queue_wait_seconds", "Time since the oldest pending run of a herd was submitted.", wait, labels{"herd": h.Name})
	}
	return nil
}
