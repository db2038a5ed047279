package jobs

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"strconv"

	"google.golang.org/grpc"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/services/llm"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/job"
)

// Connect implements StepService.
func (r *relay) Connect(slice grpc.BidiStreamingServer[v1.StepInput, v1.StepOutput]) error {
	first, err := slice.Recv()
	if err != nil && !errors.Is(err, io.EOF) {
		return err
	}
	if first.GetProvider() == nil {
		return errs.E(errs.Invalid, "", "the first message names no provider").WithField("provider")
	}
	ctx, cancel := context.WithCancel(slice.Context())
	defer cancel()
	target, err := llm.TargetOf(ctx, r.jobs.h, first.GetProvider())
	if err != nil {
		return err
	}
	name, portText, err := net.SplitHostPort(target.Address)
	port, perr := strconv.ParseUint(portText, 10, 16)
	if !target.Job || errors.Join(err, perr) != nil {
		return errs.E(errs.Conflict, "", "provider %s is not a batch job", first.GetProvider().GetProvider())
	}
	server, err := r.serverNamed(target, name)
	if err != nil {
		return err
	}
	host, err := r.connect(ctx, server)
	if err != nil {
		return err
	}
	open := &v1.StepOpen{Purpose: &v1.StepOpen_Port{Port: uint32(port)}}
	return job.Relay(&v1.StepInput{Message: &v1.StepInput_Open{Open: open}}, slice, answering{host}, cancel)
}

// serverNamed picks one of the herd's running jobs with that name at random, so that they share the connections.
func (r *relay) serverNamed(target *llm.Target, name string) (*v1.Job, error) {
	var named []*model.Spec
	if err := r.jobs.runs.Live(target.View, func(s *model.Spec, _, _ string) {
		if s.Program != nil && s.Herd == target.Herd && s.Name == name {
			named = append(named, s)
		}
	}); err != nil {
		return nil, err
	}
	if len(named) == 0 {
		return nil, errs.E(errs.NotFound, "", "herd %s has no job named %s", target.Herd, name).
			WithHint("start the server with `runink run --herd %s --name %s -- PROGRAM`", target.Herd, name)
	}
	for _, i := range rand.Perm(len(named)) {
		s, _, err := model.Get[model.SliceState](target.View, model.SliceKey(named[i].ID, named[i].Slices[0].Name))
		if err != nil {
			return nil, err
		}
		if s.Phase == model.SliceRunning {
			return &v1.Job{Run: named[i].ID, Node: s.Node}, nil
		}
	}
	return nil, errs.E(errs.Unavailable, "", "job %s has not started yet", name).WithHint("`squeue` says why")
}
