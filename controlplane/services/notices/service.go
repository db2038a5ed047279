package notices

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/egress"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/authorities"
)

// Service defines NoticeService.
func Service() service.Definition {
	admins := service.Rule{Allow: service.AtLeast(service.Admin), Herd: service.InRequest}
	operators := service.Rule{Allow: service.AtLeast(service.Operator)}
	return service.Definition{
		Desc: &v1.NoticeService_ServiceDesc,
		REST: v1.RegisterNoticeServiceHandler,
		Rules: map[string]service.Rule{
			v1.NoticeService_Put_FullMethodName:     admins,
			v1.NoticeService_List_FullMethodName:    admins,
			v1.NoticeService_Delete_FullMethodName:  admins,
			v1.NoticeService_Test_FullMethodName:    admins,
			v1.NoticeService_SetMail_FullMethodName: operators,
			v1.NoticeService_GetMail_FullMethodName: operators,
		},
		New:       func(h *service.Host, r *runs.Manager) any { return &server{m: New(configOf(h, r))} },
		Commands:  func(reg *barn.Registry) { Register(reg, hooks()) },
		HerdInUse: HerdInUse,
		RunFailed: runFailed,
	}
}

// server implements NoticeService.
type server struct {
	v1.UnimplementedNoticeServiceServer
	m *Manager
}

// Lead implements service.Leader.
func (s *server) Lead(ctx context.Context) error { return s.m.Lead(ctx) }

// Put implements NoticeService.
func (s *server) Put(ctx context.Context, req *v1.PutNoticesRequest) (*v1.Notices, error) {
	if slices.Contains(req.On, Cluster) {
		if err := s.checkClusterEvent(ctx); err != nil {
			return nil, err
		}
	}
	return s.m.Put(ctx, service.CallerOf(ctx).String(), req)
}

func (s *server) checkClusterEvent(ctx context.Context) error {
	if service.CallerOf(ctx).Role != service.Operator {
		return errs.E(errs.Denied, "configure notifications", "only operators may select the cluster event").WithField("on").WithHint("omit that event")
	}
	return nil
}

// List implements NoticeService.
func (s *server) List(ctx context.Context, req *v1.ListNoticesRequest) (*v1.ListNoticesResponse, error) {
	out := &v1.ListNoticesResponse{}
	for _, herd := range service.CallerOf(ctx).HerdsToList(req.GetHerd()) {
		page, err := s.m.List(ctx, herd)
		if err != nil {
			return nil, err
		}
		out.Notices = append(out.Notices, page.GetNotices()...)
	}
	return out, nil
}

// Delete implements NoticeService.
func (s *server) Delete(ctx context.Context, req *v1.DeleteNoticesRequest) (*v1.DeleteNoticesResponse, error) {
	return &v1.DeleteNoticesResponse{}, s.m.Delete(ctx, service.CallerOf(ctx).String(), req)
}

// Test implements NoticeService.
func (s *server) Test(ctx context.Context, req *v1.TestNoticesRequest) (*v1.TestNoticesResponse, error) {
	return s.m.Test(ctx, service.CallerOf(ctx).String(), req.Herd)
}

// SetMail implements NoticeService.
func (s *server) SetMail(ctx context.Context, req *v1.SetMailServerRequest) (*v1.MailServer, error) {
	return s.m.SetMail(ctx, service.CallerOf(ctx).String(), req)
}

// GetMail implements NoticeService.
func (s *server) GetMail(ctx context.Context, _ *v1.GetMailServerRequest) (*v1.MailServer, error) {
	return s.m.GetMail(ctx)
}

func hooks() Hooks {
	return Hooks{
		HerdExists: identity.HerdExists,
		Egress:     func(tx *barn.Tx, herd string) (egress.Rules, error) { return identity.Egress(tx, herd) },
		HasSecret: func(tx *barn.Tx, herd, path string) (bool, error) {
			_, ok, err := secrets.Size(tx, herd, path, secrets.Use{})
			return ok, err
		},
	}
}

// runFailed queues a notification that a run has failed, with the run's own reason and hint.
func runFailed(tx *barn.Tx, s *model.Spec, st *model.State) error {
	if s.Program != nil { // skip batch jobs: one failing array would fill the herd's queue
		return nil
	}
	return Enqueue(tx, Notice{
		ID: s.ID + "-" + Failed, Kind: Failed, Herd: s.Herd, Run: s.ID, Pipeline: s.Name, State: st.Phase,
		Reason: st.Reason, NextStep: cmp.Or(st.Hint, "runink logs "+s.ID), Time: st.Ended,
	})
}

// configOf returns the Manager configuration for this replica.
func configOf(h *service.Host, r *runs.Manager) Config {
	return Config{
		Barn: h.Barn, Log: h.Log, Roots: authorities.Pool, Health: h.Health.Cluster,
		Dialer: func(v barn.View, herd, address string) (*egress.Dialer, error) {
			rules, err := identity.Egress(v, herd)
			if err != nil {
				return nil, err
			}
			if herd == "" {
				rules = egress.Rules{egress.Rule(address)}
			}
			inCluster, err := service.ClusterAddressMatcher(v)
			return &egress.Dialer{Herd: herd, Hosts: []string{address}, Rules: rules, IsInternal: inCluster}, err
		},
		Live: func(v barn.View, herds map[string]bool) (out []Run, err error) {
			behind := map[string]string{}
			if err := r.EachStreamingRun(v, func(s *model.Spec, status *v1.StreamStatus) {
				if status.Behind {
					behind[s.ID] = strings.Join(append([]string{fmt.Sprint("the run is falling behind, with a lag of ", status.Lag)}, status.Findings...), "; ")
				}
			}); err != nil {
				return nil, err
			}
			err = r.EachLiveRun(v, func(s *model.Spec, phase, quota string) {
				if herds[s.Herd] && s.Program == nil {
					out = append(out, Run{
						ID: s.ID, Pipeline: s.Name, Herd: s.Herd, State: phase, Submitted: s.Submitted, Quota: quota,
						Streaming: s.Stream != nil && phase != model.RunPending, Behind: behind[s.ID],
					})
				}
			})
			return out, err
		},
		Secret: func(ctx context.Context, herd, path, run string) ([]byte, error) {
			values, err := h.Secrets.Open(ctx, secrets.Read{Node: h.Node, Run: run, Herd: herd, Paths: []string{path}})
			return values[path], err
		},
		Link: func(v barn.View, run string) string {
			page := "/ui/"
			if run != "" {
				page += "runs/" + run
			}
			if externalURL, err := identity.ExternalURL(v); err == nil && externalURL != "" {
				return externalURL + page
			}
			n, ok, err := identity.ReadNode(v, h.Node)
			if err != nil || !ok || len(n.Addresses) == 0 {
				return "" // the link is optional
			}
			return "https://" + net.JoinHostPort(n.Addresses[0], strconv.Itoa(int(cmp.Or(n.APIPort, nodecfg.PortAPI)))) + page
		},
	}
}
