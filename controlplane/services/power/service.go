// Package power switches the machines of nodes through their BMCs, and has idle workers sleep.
//
// An order is on record before the BMC gets it. What a BMC says never shortens a lease, because it may be wrong or belong
// to another machine.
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

// patience with a BMC is shorter than that of a client with the leader.
const patience = 15 * time.Second

// Service defines PowerService.
func Service() service.Definition {
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	return service.Definition{
		Desc: &v1.PowerService_ServiceDesc,
		REST: v1.RegisterPowerServiceHandler,
		Rules: map[string]service.Rule{
			v1.PowerService_PutBMC_FullMethodName:    operators,
			v1.PowerService_DeleteBMC_FullMethodName: operators,
			v1.PowerService_List_FullMethodName:      operators,
			v1.PowerService_Switch_FullMethodName:    operators,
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

// ask gives a BMC an order, or only reads its state if the order is empty. It completes the record's address.
func (s *server) ask(ctx context.Context, rec *record, password string, o order) (bmc.State, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	session, err := bmc.Open(ctx, rec.Address, password)
	if err != nil {
		return bmc.Unknown, err
	}
	defer session.Close()
	if rec.Address = session.Address; o.noWait {
		return session.Order(ctx, bmc.Action(o.Action), o.Boot)
	} else if o.Action != "" {
		return session.Switch(ctx, bmc.Action(o.Action), o.Boot)
	}
	state, err := session.State(ctx)
	if state == bmc.IsOff && s.runs.Alive(rec.Node) {
		err = errs.E(errs.Conflict, "", "the BMC says off, but the cluster still has a session with the node").
			WithHint("if the node was not just switched off, check that this BMC belongs to it")
	}
	return state, err
}

// askRecorded puts a BMC's failure into the answer, because a client would repeat the call after an error.
func (s *server) askRecorded(ctx context.Context, v barn.View, rec record, o order) *v1.Power {
	state := bmc.Unknown
	password, _, err := s.h.Secrets.Own(v, passwordPath(rec.Node))
	if err == nil {
		state, err = s.ask(ctx, &rec, string(password), o)
	}
	out := &v1.Power{Node: rec.Node, Url: rec.URL, State: string(state)}
	if err != nil {
		out.Problem, out.Hint = err.Error(), errs.HintOf(err)
	}
	s.report(ctx, rec.Node, out.Problem, out.Hint)
	return out
}

// report shows a problem in the list of nodes and in the log. An empty text ends it. The first of a series stays.
func (s *server) report(ctx context.Context, node, text, hint string) {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	ns, joined := model.NodeState{}, false
	if err == nil {
		ns, joined, err = model.Get[model.NodeState](v, model.NodePrefix+node)
	}
	if err == nil && ctx.Err() == nil && joined && (ns.BMC == "") != (text == "") {
		if text != "" {
			s.h.Log.Warn("a BMC has a problem", "node", node, "problem", text, "hint", hint)
		}
		err = s.h.ProposeAs(ctx, service.ClusterPrincipal, cmdProblem, problem{node, strings.TrimSuffix(text+"; "+hint, "; ")}, "", nil)
	}
	if err != nil && ctx.Err() == nil {
		s.h.Log.Warn("the state of a BMC was not recorded", "node", node, "err", err)
	}
}

// PutBMC implements PowerService.
func (s *server) PutBMC(ctx context.Context, req *v1.PutBMCRequest) (*v1.Power, error) {
	p := putting{Record: record{req.GetNode(), bmc.Address{URL: req.GetUrl(), Fingerprint: req.GetFingerprint()}}}
	state, err := s.ask(ctx, &p.Record, req.GetPassword(), order{})
	if err != nil {
		return nil, errs.E(errs.Invalid, "record the BMC", "%v", err).WithHint("%s", errs.HintOf(err))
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
		wg.Go(func() { out.Nodes[i] = s.askRecorded(ctx, v, rec, order{}) })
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
	o := order{Node: rec.Node, Action: req.GetAction(), Boot: req.GetBoot(), Force: req.GetForce(), Call: rand.Text()}
	if bmc.Action(o.Action) != bmc.On && !o.Force && s.runs.Alive(rec.Node) {
		return nil, errs.E(errs.Conflict, "", "node %s is up, and cutting its power ends all that runs there", rec.Node).WithHint("drain it, and add --force")
	}
	var call string
	if err := s.h.Propose(ctx, cmdSwitch, o, req.GetRequestId(), &call); err != nil {
		return nil, err
	}
	if call == o.Call {
		return s.askRecorded(ctx, v, rec, o), nil
	}
	out := s.askRecorded(ctx, v, rec, order{})
	out.Problem, out.Hint = "the request came twice, and the BMC may have had the order", "repeat the command if the machine has not followed it"
	return out, nil
}
