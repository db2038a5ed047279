// Package streams implements StreamService, which manages streaming pipelines.
package streams

import (
	"context"
	"encoding/json"
	"errors"
	"strings"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/runs/streaming"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
)

// Service returns the definition of StreamService.
func Service() service.Definition {
	viewers := service.Rule{Allow: service.AtLeast(service.Viewer), Herd: service.InRequest}
	return service.Definition{
		Desc: &v1.StreamService_ServiceDesc,
		REST: v1.RegisterStreamServiceHandler,
		Rules: map[string]service.Rule{
			v1.StreamService_Stop_FullMethodName:    {Allow: service.AtLeast(service.Runner), Herd: service.InHandler},
			v1.StreamService_List_FullMethodName:    viewers,
			v1.StreamService_Compare_FullMethodName: viewers,
			v1.StreamService_Release_FullMethodName: {Allow: service.AtLeast(service.Admin), Herd: service.InRequest},
			v1.StreamService_Delete_FullMethodName:  {Allow: service.AtLeast(service.Admin), Herd: service.InRequest},
			v1.StreamService_Attend_FullMethodName:  {Allow: service.NodeRoles()},
		},
		New:         func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r} },
		HerdDeleted: func(tx *barn.Tx, _ barn.Meta, herd string) error { return lifecycle.DeleteStreams(tx, herd) },
	}
}

type server struct {
	v1.UnimplementedStreamServiceServer
	h    *service.Host
	runs *runs.Manager
}

// Attend implements StreamService.
func (s *server) Attend(call grpc.BidiStreamingServer[v1.SliceNews, v1.SliceOrder]) error {
	return s.runs.Attend(call, service.CallerOf(call.Context()).Node())
}

// Stop implements StreamService.
func (s *server) Stop(ctx context.Context, req *v1.StopStreamRequest) (*v1.Run, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	if err := service.RequireRun(ctx, s.runs, v, req.Id); err != nil {
		return nil, err
	}
	return s.runs.Stop(ctx, service.CallerOf(ctx).String(), req)
}

// List implements StreamService.
func (s *server) List(ctx context.Context, req *v1.ListStreamsRequest) (*v1.ListStreamsResponse, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	out := &v1.ListStreamsResponse{}
	add := func(key string, x model.Stream) error {
		herd, name, _ := strings.Cut(strings.TrimPrefix(key, model.StreamPrefix), "/")
		rollback, _, err := barn.Get[checkpoint.Stream](v, model.StreamKey(model.RollbackPrefix, herd, name))
		out.Streams = append(out.Streams, &v1.PipelineStream{Herd: herd, Name: name, Run: x.Run, Live: x.Live, Status: streaming.CommittedStatus(&x), Rollback: rollback.N})
		return err
	}
	for _, herd := range service.CallerOf(ctx).HerdsToList(req.GetHerd()) {
		prefix := model.StreamPrefix
		if herd != "" {
			prefix += herd + "/"
		}
		err = errors.Join(err, barn.Each(v, prefix, add))
	}
	return out, err
}

// Compare implements StreamService.
func (s *server) Compare(ctx context.Context, req *v1.CompareStreamRequest) (*v1.CompareStreamResponse, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	stream, _, err := barn.Get[model.Stream](v, model.StreamKey(model.StreamPrefix, req.Herd, req.Name))
	if err != nil {
		return nil, err
	}
	layout := checkpoint.Layout{States: map[string]plan.State{}, Outputs: map[string]checkpoint.OutputConfig{}}
	for _, b := range req.States {
		layout.States[b.Block] = plan.State{Shape: b.Shape, Fields: b.Fields, Origins: b.Origins}
	}
	for _, b := range req.Outputs {
		layout.Outputs[b.Block] = checkpoint.OutputConfig{URI: b.Uri, Columns: b.Columns}
	}
	start, err := startOf(v, req, stream)
	if err != nil {
		return nil, err
	}
	out := &v1.CompareStreamResponse{Checkpoint: start.N}
	for _, c := range start.Changes(layout, nil) {
		out.Changes = append(out.Changes, &v1.StateChange{Block: c.Block, State: c.State, Why: c.Reason})
	}
	if req.WithPlan && start.Plan.Digest != "" {
		if out.Plan, err = s.encodedPlan(ctx, start.Plan.Digest); err != nil {
			return nil, err
		}
	}
	lastSpec, runExists, err := barn.Get[model.Spec](v, model.SpecPrefix+stream.Run)
	if err != nil || stream.N == 0 {
		return out, err
	}
	var inferred map[string]plan.InferredSource
	if runExists {
		inferred = lastSpec.Stream.InferredSources
	}
	out.Found, err = json.Marshal(inferred)
	return out, err
}

// startOf returns the checkpoint that a request refers to.
func startOf(v barn.View, req *v1.CompareStreamRequest, stream model.Stream) (start checkpoint.Stream, err error) {
	if req.Rollback {
		start, _, err = barn.Get[checkpoint.Stream](v, model.StreamKey(model.RollbackPrefix, req.Herd, req.Name))
		return start, err
	}
	stream.Plan, err = lifecycle.BundleOfCheckpoint(v, &stream)
	return *stream.Handover(), err
}

// encodedPlan returns nil if the bundle is lost, because the pipeline may still resume with another plan.
func (s *server) encodedPlan(ctx context.Context, bundle string) ([]byte, error) {
	p, err := s.runs.Plan(ctx, bundle)
	if errors.Is(err, errs.NotFound) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	return json.Marshal(p)
}

// Release implements StreamService.
func (s *server) Release(ctx context.Context, req *v1.ReleaseStreamRequest) (*v1.ReleaseStreamResponse, error) {
	v, err := s.h.View(ctx, v1.Consistency_CONSISTENCY_LINEARIZABLE)
	if err != nil {
		return nil, err
	}
	return s.runs.Release(ctx, v, service.CallerOf(ctx).String(), req)
}

// Delete implements StreamService.
func (s *server) Delete(ctx context.Context, req *v1.DeleteStreamRequest) (*v1.DeleteStreamResponse, error) {
	return &v1.DeleteStreamResponse{}, s.h.Propose(ctx, lifecycle.CmdDeleteStream, lifecycle.StreamName{Herd: req.Herd, Name: req.Name}, req.RequestId, nil)
}
