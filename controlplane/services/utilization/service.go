// Package utilization reports how much of the cluster is allocated, and stores the history of the last 30 days.
//
// It reports reservations, not measured load. Callers see only totals of the herds that they may not view.
package utilization

import (
	"context"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/slurm/job"
)

// Service defines UtilizationService.
func Service() service.Definition {
	viewers := service.AtLeast(service.Viewer)
	return service.Definition{
		Desc: &v1.UtilizationService_ServiceDesc,
		REST: v1.RegisterUtilizationServiceHandler,
		Rules: map[string]service.Rule{
			v1.UtilizationService_Get_FullMethodName:      {Allow: viewers},
			v1.UtilizationService_ListRuns_FullMethodName: {Allow: viewers, Herd: service.InHandler},
		},
		New: func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r} },
		Commands: func(reg *barn.Registry) {
			reg.Handle(cmdSample, 1, barn.JSONHandler(putSample), barn.Unaudited())
		},
	}
}

type server struct {
	v1.UnimplementedUtilizationServiceServer
	h    *service.Host
	runs *runs.Manager
}

// Get implements UtilizationService.
func (s *server) Get(ctx context.Context, req *v1.GetUtilizationRequest) (*v1.GetUtilizationResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	release, err := s.h.Queries.Take(ctx, service.CallerOf(ctx).QueryKey())
	if err != nil {
		return nil, err
	}
	defer release()
	nodes, err := s.nodes(v)
	if err != nil {
		return nil, err
	}
	partitions, err := site.Partitions(v)
	if err != nil {
		return nil, err
	}
	out := &v1.GetUtilizationResponse{Cluster: total(nodes), Partitions: map[string]*v1.Utilization{}}
	for _, p := range partitions {
		out.Partitions[p.Name] = partitionTotal(p, nodes)
	}
	out.History, out.StepSeconds, err = history(v, time.Now(), int64(req.GetHours()))
	return out, err
}

func (s *server) nodes(v barn.View) ([]*v1.Node, error) {
	nodes, err := s.runs.Nodes(v)
	if err != nil {
		return nil, err
	}
	return nodes, site.MarkMaintenance(v, time.Now(), nodes...)
}

// available reports whether a node is ready, and not in a maintenance window.
func available(state, drainReason string) bool { return state == model.NodeReady && drainReason == "" }

// partitionTotal counts CPUs as jobs and sinfo do, instead of in host CPUs.
func partitionTotal(p *v1.Partition, nodes []*v1.Node) *v1.Utilization {
	u := total(slicesx.Filter(nodes, func(n *v1.Node) bool { return site.InPartition(p, n.Labels) }))
	u.Cpus, u.AllocatedCpus, u.UnavailableCpus = 0, 0, 0
	for _, n := range jobs.PartitionNodes(p, nodes) {
		u.Cpus += float64(n.Cpus)
		u.AllocatedCpus += float64(n.AllocatedCpus)
		if !available(n.State, n.Reason) {
			u.UnavailableCpus += float64(n.Cpus - n.AllocatedCpus)
		}
	}
	return u
}

func total(nodes []*v1.Node) *v1.Utilization {
	u := &v1.Utilization{}
	for _, n := range nodes {
		if n.State == model.NodeControl {
			continue
		}
		u.Nodes++
		if available(n.State, n.DrainReason) {
			u.ReadyNodes++
		} else {
			u.UnavailableCpus += float64(max(0, n.Capacity.GetMilliCpu()-n.Allocated.GetMilliCpu()))
			u.UnavailableMemory += float64(max(0, n.Capacity.GetMemory()-n.Allocated.GetMemory()))
			u.UnavailableGpus += float64(max(0, job.GPUs(n.Capacity.GetNamed())-job.GPUs(n.Allocated.GetNamed())))
		}
		u.Cpus += float64(n.Capacity.GetMilliCpu())
		u.AllocatedCpus += float64(n.Allocated.GetMilliCpu())
		u.Memory += float64(n.Capacity.GetMemory())
		u.AllocatedMemory += float64(n.Allocated.GetMemory())
		u.Gpus += float64(job.GPUs(n.Capacity.GetNamed()))
		u.AllocatedGpus += float64(job.GPUs(n.Allocated.GetNamed()))
	}
	u.Cpus, u.AllocatedCpus, u.UnavailableCpus = u.Cpus/1000, u.AllocatedCpus/1000, u.UnavailableCpus/1000
	return u
}

// ListRuns implements UtilizationService.
func (s *server) ListRuns(ctx context.Context, req *v1.ListNodeRunsRequest) (*v1.ListRunsResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	if _, err := s.runs.NodeByName(v, req.GetName()); err != nil {
		return nil, err
	}
	all, err := s.runs.RunsOn(v, req.GetName())
	return &v1.ListRunsResponse{Runs: slices.DeleteFunc(all, func(r *v1.Run) bool { return !service.CallerOf(ctx).InHerd(r.Herd) })}, err
}
