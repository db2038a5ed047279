// Package pipelines implements RunService, which lets users submit pipelines and monitor their runs.
package pipelines

import (
	"cmp"
	"context"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

// Service defines RunService. warnings returns the warnings for a newly submitted run.
func Service(warnings func(context.Context, *v1.Run) []string) service.Definition {
	runners := service.AtLeast(service.Runner)
	viewers := service.AtLeast(service.Viewer)
	return service.Definition{
		Desc: &v1.RunService_ServiceDesc,
		REST: v1.RegisterRunServiceHandler,
		Rules: map[string]service.Rule{
			v1.RunService_Submit_FullMethodName:  {Allow: runners, Herd: service.InRequest, Submission: service.RunSubmissions},
			v1.RunService_Get_FullMethodName:     {Allow: viewers, Route: service.ToLeaderOrStale, Herd: service.InHandler},
			v1.RunService_List_FullMethodName:    {Allow: viewers, Route: service.ToLeaderOrStale, Herd: service.InRequest},
			v1.RunService_Watch_FullMethodName:   {Allow: viewers, Herd: service.InHandler},
			v1.RunService_Cancel_FullMethodName:  {Allow: runners, Herd: service.InHandler},
			v1.RunService_Delete_FullMethodName:  {Allow: service.AtLeast(service.Admin), Herd: service.InHandler},
			v1.RunService_Explain_FullMethodName: {Allow: viewers, Herd: service.InHandler},
			v1.RunService_Logs_FullMethodName:    {Allow: viewers, Herd: service.InHandler},
		},
		New:       func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r, warnings: warnings} },
		HerdInUse: lifecycle.HerdInUse,
		HerdDeleted: func(tx *barn.Tx, _ barn.Meta, herd string) error {
			if tx.Has(feature.HerdPurge) {
				lifecycle.HerdDeleted(tx, herd)
			}
			return nil
		},
	}
}

// server implements RunService.
type server struct {
	v1.UnimplementedRunServiceServer
	h        *service.Host
	runs     *runs.Manager
	warnings func(context.Context, *v1.Run) []string
}

// authorizeRun checks that the caller has access to the run's herd, and that the run is not another user's private job.
func (s *server) authorizeRun(ctx context.Context, r barn.Reader, id string) error {
	if err := service.RequireRun(ctx, s.runs, r, id); err != nil {
		return err
	}
	viewer, err := site.JobViewerOf(r, service.CallerOf(ctx))
	if err != nil {
		return err
	}
	isShown, err := s.runs.IsShown(r, id, viewer.SeesRunsOfJobs)
	if err == nil && !isShown {
		return model.RunNotFound("read run", id)
	}
	return err
}

func (s *server) Submit(ctx context.Context, req *v1.SubmitRunRequest) (*v1.Run, error) {
	caller := service.CallerOf(ctx)
	run, err := s.runs.SubmitAcrossHerds(ctx, caller.String(), req, caller.CanReadPersonalData)
	if err == nil {
		run.Warnings = append(run.Warnings, s.warnings(ctx, run)...)
	}
	return run, err
}

func (s *server) Get(ctx context.Context, req *v1.GetRunRequest) (*v1.Run, error) {
	v, err := s.authorizedView(ctx, req.Consistency, req.Id)
	if err != nil {
		return nil, err
	}
	return s.runs.Show(ctx, v, req.Id)
}

func (s *server) List(ctx context.Context, req *v1.ListRunsRequest) (*v1.ListRunsResponse, error) {
	v, err := s.h.View(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	viewer, err := site.JobViewerOf(v, service.CallerOf(ctx))
	if err != nil {
		return nil, err
	}
	out := &v1.ListRunsResponse{}
	herds := service.CallerOf(ctx).HerdsToList(req.GetHerd())
	for _, herd := range herds {
		page, err := s.runs.List(ctx, v, req, herd, viewer.SeesRunsOfJobs)
		if err != nil {
			return nil, err
		}
		out.Runs = append(out.Runs, page.GetRuns()...)
	}
	if len(herds) > 1 { // each herd's list was sorted and truncated separately
		runs.Sort(out.Runs, req.GetOrder())
		out.Runs = out.Runs[:min(len(out.Runs), cmp.Or(int(req.GetLimit()), 100))]
	}
	return out, nil
}

func (s *server) Watch(req *v1.WatchRunRequest, stream grpc.ServerStreamingServer[v1.Run]) error {
	if _, err := s.authorizedView(stream.Context(), v1.Consistency_CONSISTENCY_LINEARIZABLE, req.Id); err != nil {
		return err
	}
	return s.runs.Watch(stream.Context(), req.Id, stream.Send)
}

func (s *server) Cancel(ctx context.Context, req *v1.CancelRunRequest) (*v1.Run, error) {
	v, err := s.authorizedView(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE, req.Id)
	if err != nil {
		return nil, err
	}
	run, err := s.runs.Get(v, req.Id)
	if err != nil {
		return nil, err
	}
	if run.BundleDigest == "" && service.CallerOf(ctx).RestrictToHerd(run.Herd).Role < service.Admin {
		return nil, errs.E(errs.Denied, "cancel run", "run %s is a batch job owned by %s", req.Id, run.Owner).
			WithHint("cancel it with scancel as its owner, or ask an admin of the herd to cancel the run")
	}
	return s.runs.Cancel(ctx, service.CallerOf(ctx).String(), req.RequestId, req.Id)
}

func (s *server) Delete(ctx context.Context, req *v1.DeleteRunRequest) (*v1.DeleteRunResponse, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	principal := service.CallerOf(ctx).String()
	if _, sameRequest, done := v.StoredResult(ctx, lifecycle.CmdDelete, principal, req.RequestId); done && sameRequest {
		return &v1.DeleteRunResponse{}, nil // a retry of a successful delete
	}
	if err := s.authorizeRun(ctx, v, req.Id); err != nil {
		return nil, err
	}
	return &v1.DeleteRunResponse{}, s.runs.Delete(ctx, principal, req.RequestId, req.Id)
}

func (s *server) Explain(ctx context.Context, req *v1.ExplainRunRequest) (*v1.ExplainRunResponse, error) {
	v, err := s.authorizedView(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE, req.Id)
	if err != nil {
		return nil, err
	}
	return s.runs.Explain(v, req.Id)
}

func (s *server) Logs(req *v1.RunLogsRequest, stream grpc.ServerStreamingServer[v1.RunLogChunk]) error {
	v, err := s.authorizedView(stream.Context(), v1.Consistency_CONSISTENCY_LINEARIZABLE, req.Id)
	if err != nil {
		return err
	}
	if herd, err := s.runs.HerdOf(v, req.Id); err == nil { // Otherwise Logs reports the error.
		s.h.Reads.Add(stream.Context(), service.Read{Herd: herd, Kind: "log", Object: "log", Run: req.Id})
	}
	return s.runs.Logs(stream.Context(), req, stream.Send)
}

// authorizedView returns a view in which the caller may see the run.
func (s *server) authorizedView(ctx context.Context, c v1.Consistency, id string) (barn.View, error) {
	v, err := s.h.View(ctx, c)
	if err != nil {
		return v, err
	}
	return v, s.authorizeRun(ctx, v, id)
}
