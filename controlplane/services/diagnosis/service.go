// Package diagnosis fetches diagnostic reports from nodes, and notifies a node of upcoming changes to its machine.
// It keeps no state.
package diagnosis

import (
	"context"
	"time"

	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/diagnose"
	"github.com/runink/runink/internal/node/nodecfg"
)

// nodeTimeout is how long the leader waits for a node. It is shorter than the time a client waits for the leader.
const nodeTimeout = 15 * time.Second

// Service defines DiagnosisService.
func Service() service.Definition {
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	reports := service.Rule{Allow: operators.Allow, Route: service.ToLeaderIfKnown}
	return service.Definition{
		Desc: &v1.DiagnosisService_ServiceDesc,
		REST: v1.RegisterDiagnosisServiceHandler,
		Rules: map[string]service.Rule{
			v1.DiagnosisService_GetKernelLog_FullMethodName: reports,
			v1.DiagnosisService_GetHardware_FullMethodName:  reports,
			v1.DiagnosisService_GetCrash_FullMethodName:     reports,
			v1.DiagnosisService_GetSupport_FullMethodName:   reports,
			v1.DiagnosisService_Reseal_FullMethodName:       operators,
			v1.DiagnosisService_GetOwnReport_FullMethodName: {Allow: []service.Role{service.Control}, Route: service.ToAny},
		},
		New:      func(h *service.Host, r *runs.Manager) any { return &server{h: h, runs: r} },
		Commands: register,
	}
}

type server struct {
	v1.UnimplementedDiagnosisServiceServer
	h    *service.Host
	runs *runs.Manager
}

// GetKernelLog implements DiagnosisService.
func (s *server) GetKernelLog(ctx context.Context, req *v1.DiagnoseRequest) (*v1.KernelLog, error) {
	out := &v1.KernelLog{}
	return out, s.fetchReport(ctx, req.Node, out)
}

// GetHardware implements DiagnosisService.
func (s *server) GetHardware(ctx context.Context, req *v1.DiagnoseRequest) (*v1.Hardware, error) {
	out := &v1.Hardware{}
	return out, s.fetchReport(ctx, req.Node, out)
}

// GetCrash implements DiagnosisService.
func (s *server) GetCrash(ctx context.Context, req *v1.DiagnoseRequest) (*v1.Crash, error) {
	out := &v1.Crash{}
	return out, s.fetchReport(ctx, req.Node, out)
}

// GetSupport implements DiagnosisService.
func (s *server) GetSupport(ctx context.Context, req *v1.DiagnoseRequest) (*v1.SupportArchive, error) {
	out := &v1.SupportArchive{}
	return out, s.fetchReport(ctx, req.Node, out)
}

// GetOwnReport implements DiagnosisService.
func (s *server) GetOwnReport(ctx context.Context, req *v1.OwnReportRequest) (*v1.OwnReport, error) {
	data, err := diagnose.Report(ctx, req.Report)
	return &v1.OwnReport{Data: data}, err
}

func (s *server) fetchReport(ctx context.Context, node string, out proto.Message) error {
	ctx, cancel := context.WithTimeout(ctx, s.h.TimeScale.Apply(nodeTimeout))
	defer cancel()
	data, err := s.report(ctx, node, string(proto.MessageName(out).Name()))
	if errs.KindOf(err) == errs.Unavailable && s.h.Barn.IsLeader() { // A client would interpret Unavailable as a missing leader and retry.
		return errs.E(errs.Conflict, "", "%v", err).WithHint("check the console of %s; `runink node list` shows when the node is back", node)
	} else if err != nil {
		return err
	}
	return proto.Unmarshal(data, out)
}

// report fetches a report from a node's agent. For a control node without a running agent, or without a leader, it asks
// the node's server instead.
func (s *server) report(ctx context.Context, node, name string) ([]byte, error) {
	v, err := s.h.Barn.View(ctx, barn.Stale)
	if err != nil {
		return nil, err
	}
	n, err := s.runs.NodeByName(v, node)
	switch {
	case err != nil:
		return nil, err
	case s.h.Barn.IsLeader() && s.runs.Alive(node) || !nodecfg.Role(n.Role).Control():
		return s.runs.NodeReport(ctx, node, name, diagnose.MaxReport)
	case node == s.h.Node:
		return diagnose.Report(ctx, name)
	}
	peer, err := s.h.Peers.Conn(node)
	if err != nil {
		return nil, err
	}
	resp, err := v1.NewDiagnosisServiceClient(peer).GetOwnReport(ctx, &v1.OwnReportRequest{Report: name})
	return resp.GetData(), err
}
