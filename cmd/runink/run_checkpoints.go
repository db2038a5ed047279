package main

import (
	"cmp"
	"context"
	"encoding/json"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
	"github.com/runink/runink/internal/migrate"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/local"
)

// checkpointStore holds the checkpoint that a run would resume from.
type checkpointStore interface {
	// last returns the number and the plan of the latest checkpoint. The number is 0 without a checkpoint, and the
	// plan is nil if the checkpoint does not store it.
	last(ctx context.Context, code *compile.Code) (uint64, *plan.Plan, error)
	// changes compares the checkpoint with the layout of p. Without a checkpoint, all state is new.
	changes(ctx context.Context, p *plan.Plan, l checkpoint.Layout) ([]checkpoint.Change, error)
}

// localCheckpoints is a --state directory.
type localCheckpoints string

func (dir localCheckpoints) last(ctx context.Context, code *compile.Code) (uint64, *plan.Plan, error) {
	s, err := local.ReadState(string(dir), code.Name)
	if s == nil {
		return 0, nil, err
	}
	p, err := local.ReadPlan(ctx, string(dir), s)
	return s.N, p, err
}

func (dir localCheckpoints) changes(_ context.Context, p *plan.Plan, l checkpoint.Layout) ([]checkpoint.Change, error) {
	s, err := local.ReadState(string(dir), p.Name)
	return cmp.Or(s, &checkpoint.Stream{}).Changes(l, nil), err
}

// clusterCheckpoints are the streams of a cluster.
type clusterCheckpoints struct {
	compare  func(context.Context, *v1.CompareStreamRequest) (*v1.CompareStreamResponse, error)
	herd     string // the value of --herd
	rollback bool
}

func checkpointsOf(api *apiclient.Client, f runFlags) clusterCheckpoints {
	compare := func(ctx context.Context, req *v1.CompareStreamRequest) (*v1.CompareStreamResponse, error) {
		return v1.NewStreamServiceClient(api).Compare(ctx, req)
	}
	return clusterCheckpoints{compare: compare, herd: f.herd, rollback: f.stream.rollback}
}

func (s clusterCheckpoints) last(ctx context.Context, code *compile.Code) (uint64, *plan.Plan, error) {
	herd := cmp.Or(code.Herd, s.herd)
	if herd == "" { // The submission asks for a herd.
		return 0, nil, nil
	}
	last, err := s.compare(ctx, &v1.CompareStreamRequest{Herd: herd, Name: code.Name, Rollback: s.rollback, WithPlan: true})
	if len(last.GetPlan()) == 0 {
		return last.GetCheckpoint(), nil, errs.Wrap("get the last checkpoint", err)
	}
	p := &plan.Plan{}
	if err = json.Unmarshal(last.Plan, p); err == nil {
		err = p.Validate()
	}
	if err != nil {
		return 0, nil, errs.E(errs.Invalid, "read the checkpoint's plan", "%w", err).WithHint("use the release of runink that the cluster runs")
	}
	p.Index()
	p, err = migrate.Plan(p)
	return last.Checkpoint, p, err
}

func (s clusterCheckpoints) changes(ctx context.Context, p *plan.Plan, l checkpoint.Layout) (all []checkpoint.Change, err error) {
	herd, err := herdOf(p, s.herd)
	if err != nil {
		return nil, err
	}
	req := comparisonOf(herd, p.Name, l)
	req.Rollback = s.rollback
	last, err := s.compare(ctx, req)
	for _, c := range last.GetChanges() {
		all = append(all, checkpoint.Change{Block: c.Block, State: c.State, Reason: c.Why})
	}
	return all, err
}

func comparisonOf(herd, pipeline string, l checkpoint.Layout) *v1.CompareStreamRequest {
	req := &v1.CompareStreamRequest{Herd: herd, Name: pipeline}
	for block, state := range mapsx.Sorted(l.States) {
		req.States = append(req.States, &v1.BlockLayout{Block: block, Shape: state.Shape, Fields: state.Fields, Origins: state.Origins})
	}
	for block, output := range mapsx.Sorted(l.Outputs) {
		req.Outputs = append(req.Outputs, &v1.OutputLayout{Block: block, Uri: output.URI, Columns: output.Columns})
	}
	return req
}
