// Package rollouts stores rollouts in Barn, and runs them on the leader. Package internal/rollout makes the decisions.
//
// A node is told to restart only after Barn has recorded that it is idle and takes no work, so any leader can repeat
// the order. A rollout holds nodes through model.NodeState.Rollout, and never touches an operator's drain.
package rollouts

import (
	"context"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/wake"
)

// Service defines RolloutService.
func Service() service.Definition {
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	peers := service.Rule{Allow: []service.Role{service.Control}, Route: service.ToAny}
	return service.Definition{
		Desc: &v1.RolloutService_ServiceDesc,
		REST: v1.RegisterRolloutServiceHandler,
		Rules: map[string]service.Rule{
			v1.RolloutService_Start_FullMethodName:             operators,
			v1.RolloutService_List_FullMethodName:              operators,
			v1.RolloutService_Get_FullMethodName:               operators,
			v1.RolloutService_Change_FullMethodName:            operators,
			v1.RolloutService_GetOwnProgram_FullMethodName:     peers,
			v1.RolloutService_ReplaceOwnProgram_FullMethodName: peers,
		},
		New: func(h *service.Host, r *runs.Manager) any {
			return &server{h: h, runs: r, changed: make(chan struct{}, 1)}
		},
		Commands:   register,
		FromBackup: cancelAll,
	}
}

type server struct {
	v1.UnimplementedRolloutServiceServer
	h       *service.Host
	runs    *runs.Manager
	changed chan struct{} // wakes Lead
}

// Start implements RolloutService.
func (s *server) Start(ctx context.Context, req *v1.StartRolloutRequest) (*v1.Rollout, error) {
	return s.propose(ctx, cmdStart, req, req.RequestId)
}

// Change implements RolloutService.
func (s *server) Change(ctx context.Context, req *v1.ChangeRolloutRequest) (*v1.Rollout, error) {
	return s.propose(barn.Essential(ctx), cmdChange, req, req.RequestId)
}

func (s *server) propose(ctx context.Context, kind string, payload any, requestID string) (*v1.Rollout, error) {
	var id uint32
	if err := s.h.Propose(ctx, kind, payload, requestID, &id); err != nil {
		return nil, err
	}
	wake.Up(s.changed)
	return s.Get(ctx, &v1.GetRolloutRequest{Id: id})
}

// Get implements RolloutService.
func (s *server) Get(ctx context.Context, req *v1.GetRolloutRequest) (*v1.Rollout, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	r, err := load(v, req.Id)
	return r.Rollout, err
}

// List implements RolloutService.
func (s *server) List(ctx context.Context, _ *v1.ListRolloutsRequest) (*v1.ListRolloutsResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	all, err := loadAll(v, func(record) bool { return true })
	out := &v1.ListRolloutsResponse{}
	for _, r := range all {
		for i, step := range r.Nodes { // the details of many large rollouts would not fit into a response
			r.Nodes[i] = &v1.RolloutNode{Name: step.Name, Phase: step.Phase}
		}
		out.Rollouts = append(out.Rollouts, r.Rollout)
	}
	return out, err
}

// GetOwnProgram implements RolloutService.
func (s *server) GetOwnProgram(ctx context.Context, _ *v1.OwnProgramRequest) (*v1.OwnProgram, error) {
	return ProgramOf(ctx, s.h, s.h.Node)
}

// ReplaceOwnProgram implements RolloutService. It returns when the restart has begun or failed.
func (s *server) ReplaceOwnProgram(ctx context.Context, order *v1.ReplaceProgram) (*v1.OwnProgram, error) {
	if s.h.Restarts.Accept(order, s.h.BootID) {
		s.h.Restarts.Run(ctx, order)
	}
	return ProgramOf(ctx, s.h, s.h.Node)
}

// probeTimeout limits a question to another control node. It is multiplied by the time scale.
const probeTimeout = 3 * time.Second

// ProgramOf asks a control node that has no agent what it runs.
func ProgramOf(ctx context.Context, h *service.Host, node string) (*v1.OwnProgram, error) {
	if node == h.Node {
		return &v1.OwnProgram{Program: h.Restarts.State(), BootId: h.BootID}, nil
	}
	peer, err := h.Peers.Conn(node)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, h.TimeScale.Apply(probeTimeout))
	defer cancel()
	return v1.NewRolloutServiceClient(peer).GetOwnProgram(ctx, &v1.OwnProgramRequest{})
}
