// Package power controls the power of nodes through their BMCs, and puts idle workers to sleep.
//
// A power command is recorded in Barn before it is sent to the BMC. A node's lease is never ended early because its
// BMC reports that the machine is off: the report may be wrong, or the BMC may belong to another machine.
package power

import (
	"context"
	"crypto/rand"
	"strings"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/power/bmc"
	"github.com/runink/runink/internal/errs"
)

// bmcTimeout limits one exchange with a BMC. It is shorter than a client's timeout for a call to the leader.
const bmcTimeout = 15 * time.Second

// Service defines PowerService.
func Service() service.Definition {
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	return service.Definition{
		Desc: &v1.PowerService_ServiceDesc,
		REST: v1.RegisterPowerServiceHandler,
		Rules: map[string]service.Rule{
			v1.PowerService_PutBMC_FullMethodName:      operators,
			v1.PowerService_DeleteBMC_FullMethodName:   operators,
			v1.PowerService_List_FullMethodName:        operators,
			v1.PowerService_Switch_FullMethodName:      operators,
			v1.PowerService_GetFirmware_FullMethodName: operators,
			v1.PowerService_SetFirmware_FullMethodName: operators,
		},
		New:      func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r} },
		Commands: register,
	}
}

type server struct {
	v1.UnimplementedPowerServiceServer
	h    *service.Host
	runs *runs.Manager
}

// callBMC sends a command to a BMC, or only reads the power state if the command has no action. It updates
// rec.Address with the details that the session discovered.
func (s *server) callBMC(ctx context.Context, rec *record, password string, cmd powerCommand) (bmc.State, error) {
	ctx, cancel := context.WithTimeout(ctx, bmcTimeout)
	defer cancel()
	session, err := bmc.Open(ctx, rec.Address, password)
	if err != nil {
		return bmc.Unknown, err
	}
	defer session.Close()
	rec.Address = session.Address
	if cmd.noWait {
		return session.SendAction(ctx, bmc.Action(cmd.Action), cmd.Boot)
	} else if cmd.Action != "" {
		return session.Switch(ctx, bmc.Action(cmd.Action), cmd.Boot)
	}
	state, err := session.State(ctx)
	if state == bmc.IsOff && s.runs.Alive(rec.Node) {
		err = errs.E(errs.Conflict, "", "the BMC reports that the machine is off, but the node still has a session with the cluster").
			WithHint("unless the node was just powered off, check that this BMC belongs to it")
	}
	return state, err
}

// callStoredBMC calls a registered BMC with its stored password. It returns a failure in the response instead of as
// an error, because a client would retry the call after an error.
func (s *server) callStoredBMC(ctx context.Context, v barn.View, rec record, cmd powerCommand) *v1.Power {
	state := bmc.Unknown
	password, _, err := s.h.Secrets.ClusterSecret(v, passwordPath(rec.Node))
	if err == nil {
		state, err = s.callBMC(ctx, &rec, string(password), cmd)
	}
	out := &v1.Power{Node: rec.Node, Url: rec.URL, State: string(state)}
	if err != nil {
		out.Problem, out.Hint = err.Error(), errs.HintOf(err)
	}
	s.reportProblem(ctx, rec.Node, out.Problem, out.Hint)
	return out
}

// reportProblem shows a BMC problem in the node list and logs it. An empty text clears the problem. The first
// problem stays until it is cleared; later problems do not replace it.
func (s *server) reportProblem(ctx context.Context, node, text, hint string) {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	ns, joined := model.NodeState{}, false
	if err == nil {
		ns, joined, err = barn.Get[model.NodeState](v, model.NodePrefix+node)
	}
	if err == nil && ctx.Err() == nil && joined && (ns.BMC == "") != (text == "") {
		if text != "" {
			s.h.Log.Warn("BMC problem", "node", node, "problem", text, "hint", hint)
		}
		err = s.h.ProposeAs(ctx, service.ClusterPrincipal, cmdProblem, problem{node, strings.TrimSuffix(text+"; "+hint, "; ")}, "", nil)
	}
	if err != nil && ctx.Err() == nil {
		s.h.Log.Warn("failed to record BMC status", "node", node, "err", err)
	}
}

// PutBMC implements PowerService.
func (s *server) PutBMC(ctx context.Context, req *v1.PutBMCRequest) (*v1.Power, error) {
	p := putPayload{Record: record{req.GetNode(), bmc.Address{URL: req.GetUrl(), Fingerprint: req.GetFingerprint()}}}
	state, err := s.callBMC(ctx, &p.Record, req.GetPassword(), powerCommand{})
	if err != nil {
		return nil, errs.E(errs.Invalid, "register BMC", "%v", err).WithHint("%s", errs.HintOf(err))
	}
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	if p.Password, err = s.h.Secrets.Seal(v, passwordPath(req.GetNode()), []byte(req.GetPassword())); err != nil {
		return nil, err
	}
	return &v1.Power{Node: req.GetNode(), Url: p.Record.URL, State: string(state)}, s.h.Propose(ctx, cmdPut, p, req.GetRequestId(), nil)
}

// DeleteBMC implements PowerService.
func (s *server) DeleteBMC(ctx context.Context, req *v1.DeleteBMCRequest) (*v1.DeleteBMCResponse, error) {
	return &v1.DeleteBMCResponse{}, s.h.Propose(ctx, cmdDelete, req.GetNode(), req.GetRequestId(), nil)
}

// List implements PowerService.
func (s *server) List(ctx context.Context, req *v1.ListPowerRequest) (*v1.ListPowerResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	all := make([]record, 1)
	if req.GetNode() == "" {
		all, err = records.List(v, "")
	} else {
		all[0], err = find(v, req.GetNode())
	}
	if err != nil {
		return nil, err
	}
	out := &v1.ListPowerResponse{Nodes: make([]*v1.Power, len(all))}
	var wg sync.WaitGroup
	for i, rec := range all {
		wg.Go(func() { out.Nodes[i] = s.callStoredBMC(ctx, v, rec, powerCommand{}) })
	}
	wg.Wait()
	return out, nil
}

// Switch implements PowerService.
func (s *server) Switch(ctx context.Context, req *v1.SwitchPowerRequest) (*v1.Power, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	rec, err := find(v, req.GetNode())
	if err != nil {
		return nil, err
	}
	cmd := powerCommand{Node: rec.Node, Action: req.GetAction(), Boot: req.GetBoot(), Force: req.GetForce(), Call: rand.Text()}
	if bmc.Action(cmd.Action) != bmc.On && !cmd.Force && s.runs.Alive(rec.Node) {
		return nil, errs.E(errs.Conflict, "", "node %s is up, and cutting its power would kill everything running on it", rec.Node).WithHint("drain the node, then add --force")
	}
	if bmc.Action(cmd.Action) != bmc.On && !cmd.Force && model.HasPlacedSlices(v, rec.Node) {
		return nil, errs.E(errs.Conflict, "", "node %s is silent, but its jobs may still be running", rec.Node).WithHint("add --force to kill them")
	}
	var firstCallID string
	if err := s.h.Propose(ctx, cmdSwitch, cmd, req.GetRequestId(), &firstCallID); err != nil {
		return nil, err
	}
	if firstCallID == cmd.Call {
		return s.callStoredBMC(ctx, v, rec, cmd), nil
	}
	out := s.callStoredBMC(ctx, v, rec, powerCommand{})
	out.Problem, out.Hint = "this request is a retry, and the BMC may already have received the command", "run the command again if the machine's power state has not changed"
	return out, nil
}
