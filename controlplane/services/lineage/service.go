// Package lineage serves GovernanceService, and builds the lineage record that is committed with each run.
package lineage

import (
	"context"
	"strings"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/governance"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/metastore"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/openlineage"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Service defines GovernanceService. freshView must return a view in which the catalog includes all runs that have
// succeeded.
func Service(freshView func(context.Context) (barn.View, error)) service.Definition {
	viewers := service.AtLeast(service.Viewer)
	return service.Definition{
		Desc: &v1.GovernanceService_ServiceDesc,
		REST: v1.RegisterGovernanceServiceHandler,
		Rules: map[string]service.Rule{
			v1.GovernanceService_Lineage_FullMethodName:      {Allow: viewers, Herd: service.InHandler},
			v1.GovernanceService_ListDatasets_FullMethodName: {Allow: viewers, Herd: service.InHandler},
			v1.GovernanceService_OpenLineage_FullMethodName:  {Allow: viewers, Herd: service.InHandler},
		},
		New:         func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r, freshView: freshView} },
		HerdDeleted: func(tx *barn.Tx, _ barn.Meta, herd string) error { return governance.ForgetHerd(tx, herd) },
	}
}

// server implements GovernanceService.
type server struct {
	v1.UnimplementedGovernanceServiceServer
	h         *service.Host
	runs      *runs.Manager
	freshView func(context.Context) (barn.View, error)
}

func (s *server) Lineage(ctx context.Context, req *v1.LineageRequest) (*v1.LineageResponse, error) {
	if req.GetRun() == "" && req.GetDataset() == "" {
		return nil, errs.E(errs.Invalid, "read lineage", "a run or a dataset is required").WithField("root")
	}
	v, err := s.freshView(ctx)
	if err != nil {
		return nil, err
	}
	writers, err := writersOfTable(v, req.GetDataset())
	if err != nil {
		return nil, err
	}
	return governance.Walk(v, governance.Query{
		Writers: writers,
		Run:     req.GetRun(), Dataset: req.GetDataset(), Up: req.Direction != "down", Down: req.Direction != "up",
		Depth: int(req.Depth), Visible: service.CallerOf(ctx).InHerd,
		Column: req.GetColumn(), ListColumns: req.GetListColumns(),
		Plan: func(run string) (*plan.Plan, error) {
			a, err := s.runs.Snapshot(ctx, v, run)
			return a.Plan, err
		},
	})
}

// writersOfTable returns nil unless the dataset is a managed table.
func writersOfTable(r barn.Reader, dataset string) ([]string, error) {
	herd, name, _ := strings.Cut(dataset, "/"+plan.TableScheme)
	t, exists, err := metastore.Find(r, metastore.Name{Herd: herd, Table: name})
	if err != nil || !exists {
		return nil, err
	}
	return t.Writers(r)
}

func (s *server) ListDatasets(ctx context.Context, req *v1.ListDatasetsRequest) (*v1.ListDatasetsResponse, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	caller := service.CallerOf(ctx)
	all, err := governance.Datasets(v, governance.DatasetQuery{
		Visible: func(herd string) bool { return caller.InHerd(herd) && (req.Herd == "" || req.Herd == herd) },
		Search:  req.GetSearch(), After: req.GetAfter(), Limit: int(req.GetLimit()),
	})
	if err != nil {
		return nil, err
	}
	out := &v1.ListDatasetsResponse{}
	for _, d := range all {
		name := governance.DatasetID(d.Herd, d.Node.Name)
		out.Datasets = append(out.Datasets, &v1.LineageNode{
			Id: "dataset:" + name, Kind: governance.KindDataset, Name: name, Run: d.Run, Rows: d.Node.Rows,
			Contract: d.Node.Contract, ContractDigest: d.Node.Schema, DataDigest: d.Node.Digest, Snapshot: d.Node.Snapshot,
			Rejected: d.Node.Rejected, Time: timestamppb.New(d.Time),
		})
	}
	return out, nil
}

// OpenLineage implements GovernanceService.
func (s *server) OpenLineage(ctx context.Context, req *v1.OpenLineageRequest) (*v1.OpenLineageResponse, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	if err := service.RequireRun(ctx, s.runs, v, req.GetRun()); err != nil {
		return nil, err
	}
	events, err := openlineage.Events(ctx, v, s.runs, req.GetRun())
	return &v1.OpenLineageResponse{Events: events}, err
}
