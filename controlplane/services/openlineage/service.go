// Package openlineage exchanges OpenLineage events with other tools.
//
// Each incoming event becomes one Raft entry, which adds the event to a herd's lineage and catalog. Events may be
// duplicated and may arrive in any order.
//
// Events for a herd's own runs are sent to the herd's endpoint. There is no queue. Instead, the endpoint's record in
// Barn, under /openlineage/endpoint/, stores the log index up to which runs have been delivered, and the leader
// sends the runs that changed after that index. As a result, no run waits for the endpoint, and an outage or a
// leader change loses no events as long as the cluster still has the run. Delivery is at least once.
package openlineage

import (
	"context"
	"sync"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/bounded"
	"github.com/runink/runink/internal/errs"
)

const (
	cmdPost = "openlineage.post"
	cmdSet  = "openlineage.set"
	cmdSent = "openlineage.sent"
)

type none struct{}

// Service defines OpenLineageService.
func Service() service.Definition {
	admins := service.Rule{Allow: service.AtLeast(service.Admin), Herd: service.InRequest}
	return service.Definition{
		Desc: &v1.OpenLineageService_ServiceDesc,
		REST: v1.RegisterOpenLineageServiceHandler,
		Rules: map[string]service.Rule{
			v1.OpenLineageService_Post_FullMethodName:        {Allow: service.AtLeast(service.Runner), Herd: service.InRequest},
			v1.OpenLineageService_SetEndpoint_FullMethodName: admins,
			v1.OpenLineageService_GetEndpoint_FullMethodName: admins,
		},
		New: func(h *service.Host, r *runs.Manager) any {
			return &server{host: h, runs: r, parseSlots: bounded.NewSlots(maxConcurrentEvents, maxConcurrentEventsPerHerd)}
		},
		Commands: func(reg *barn.Registry) {
			reg.Handle(cmdPost, 1, barn.JSONHandler(applyPost), barn.Unaudited())
			reg.Handle(cmdSet, 1, barn.JSONHandler(setEndpoint))
			reg.Handle(cmdSent, 1, barn.JSONHandler(recordProgress), barn.Unaudited())
		},
		HerdInUse: func(tx *barn.Tx, herd string) []string {
			if _, ok := tx.Get(string(endpoints) + herd); ok {
				return []string{"it has an OpenLineage endpoint (`runink lineage endpoint " + herd + " --to none`)"}
			}
			return nil
		},
	}
}

// server implements OpenLineageService. On the leader it also sends the events of runs.
type server struct {
	v1.UnimplementedOpenLineageServiceServer
	host *service.Host
	runs *runs.Manager

	parseSlots *bounded.Slots // limits concurrent event parsing, per herd

	deliveryErrs sync.Map // error of the last delivery attempt, by senderKey
}

// SetEndpoint implements OpenLineageService.
func (s *server) SetEndpoint(ctx context.Context, req *v1.SetLineageEndpointRequest) (*v1.LineageEndpoint, error) {
	c := setPayload{Herd: req.GetHerd(), URL: req.GetUrl(), Secret: req.GetSecret(), CA: req.GetCa(), History: req.GetHistory()}
	if c != (setPayload{Herd: c.Herd}) {
		if err := c.normalize(); err != nil {
			return nil, err
		}
	}
	if err := s.host.Propose(ctx, cmdSet, c, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return s.GetEndpoint(ctx, &v1.GetLineageEndpointRequest{Herd: req.GetHerd()})
}

// GetEndpoint implements OpenLineageService.
func (s *server) GetEndpoint(ctx context.Context, req *v1.GetLineageEndpointRequest) (*v1.LineageEndpoint, error) {
	v, err := s.host.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	e, _, err := endpoints.Get(v, req.GetHerd())
	out := &v1.LineageEndpoint{Herd: req.GetHerd(), Url: e.URL, Secret: e.Secret, Delivered: e.Delivered, Dropped: e.Dropped, DroppedWhy: e.DropReason}
	if !e.LastDelivery.IsZero() {
		out.LastDelivery = timestamppb.New(e.LastDelivery)
	}
	if p, ok := s.deliveryErrs.Load(e.key()); ok {
		out.Problem, out.Hint = p.(error).Error(), errs.HintOf(p.(error))
	}
	return out, err
}
