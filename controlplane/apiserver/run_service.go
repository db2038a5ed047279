package apiserver

import (
	"cmp"
	"context"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// runService answers RunService.
type runService struct {
	v1.UnimplementedRunServiceServer
	h *Host
	p *pipelines
}

// may checks that the caller may act on a run, by its herd.
func (s *runService) may(ctx context.Context, r model.Reader, id string) error {
	herd, err := s.p.runs.HerdOf(r, id)
	if err != nil {
		return err
	}
	return RequireHerd(ctx, herd, "run \""+id+"\"")
}

func (s *runService) Submit(ctx context.Context, req *v1.SubmitRunRequest) (*v1.Run, error) {
	run, err := s.p.runs.Submit(ctx, PrincipalFrom(ctx).String(), req)
	if err == nil {
		run.Warnings = s.p.warnings(ctx, run)
	}
	return run, err
}

func (s *runService) Get(ctx context.Context, req *v1.GetRunRequest) (*v1.Run, error) {
	v, err := s.h.View(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	if err := s.may(ctx, v, req.Id); err != nil {
		return nil, err
	}
	return s.p.runs.Show(ctx, v, req.Id)
}

func (s *runService) List(ctx context.Context, req *v1.ListRunsRequest) (*v1.ListRunsResponse, error) {
	v, err := s.h.View(ctx, req.Consistency)
	if err != nil {
		return nil, err
	}
	out := &v1.ListRunsResponse{}
	herds := PrincipalFrom(ctx).Listed(req.GetHerd())
	for _, herd := range herds {
		some, err := s.p.runs.List(ctx, v, req, herd)
		if err != nil {
			return nil, err
		}
		out.Runs = append(out.Runs, some.GetRuns()...)
	}
	if len(herds) > 1 { // each has been sorted and cut by itself
		runs.Sort(out.Runs, req.GetOrder())
		out.Runs = out.Runs[:min(len(out.Runs), cmp.Or(int(req.GetLimit()), 100))]
	}
	return out, nil
}

func (s *runService) Watch(req *v1.WatchRunRequest, stream grpc.ServerStreamingServer[v1.Run]) error {
	v, err := s.h.View(stream.Context(), v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return err
	}
	if err := s.may(stream.Context(), v, req.Id); err != nil {
		return err
	}
	return s.p.runs.Watch(stream.Context(), req.Id, stream.Send)
}

func (s *runService) Cancel(ctx context.Context, req *v1.CancelRunRequest) (*v1.Run, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	if err := s.may(ctx, v, req.Id); err != nil {
		return nil, err
	}
	run, err := s.p.runs.Get(v, req.Id)
	if err != nil {
		return nil, err
	}
	if run.BundleDigest == "" && PrincipalFrom(ctx).choose(run.Herd).Role < Admin {
		return nil, errs.E(errs.Denied, "cancel run", "run %s is a batch job of %s", req.Id, run.Owner).
			WithHint("its owner cancels it with scancel; an admin of the herd may cancel the run")
	}
	return s.p.runs.Cancel(ctx, PrincipalFrom(ctx).String(), req.RequestId, req.Id)
}

func (s *runService) Delete(ctx context.Context, req *v1.DeleteRunRequest) (*v1.DeleteRunResponse, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	principal := PrincipalFrom(ctx).String()
	if _, same, done := v.Answer(ctx, lifecycle.CmdDelete, principal, req.RequestId); done && same {
		return &v1.DeleteRunResponse{}, nil // the run is not there any more
	}
	if err := s.may(ctx, v, req.Id); err != nil {
		return nil, err
	}
	return &v1.DeleteRunResponse{}, s.p.runs.Delete(ctx, principal, req.RequestId, req.Id)
}

func (s *runService) Explain(ctx context.Context, req *v1.ExplainRunRequest) (*v1.ExplainRunResponse, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	if err := s.may(ctx, v, req.Id); err != nil {
		return nil, err
	}
	return s.p.runs.Explain(v, req.Id)
}

func (s *runService) Logs(req *v1.RunLogsRequest, stream grpc.ServerStreamingServer[v1.RunLogChunk]) error {
	v, err := s.h.View(stream.Context(), v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return err
	}
	if err := s.may(stream.Context(), v, req.Id); err != nil {
		return err
	}
	return s.p.runs.Logs(stream.Context(), req, stream.Send)
}
