package cluster

import (
	"context"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/retention"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/trust/authorities"
)

// GetAddress implements ClusterService.
func (s *server) GetAddress(ctx context.Context, _ *v1.GetAddressRequest) (*v1.OutsideAddress, error) {
	return s.address.Get(ctx)
}

// SetAddress implements ClusterService.
func (s *server) SetAddress(ctx context.Context, req *v1.SetAddressRequest) (*v1.OutsideAddress, error) {
	return s.address.Set(ctx, service.CallerOf(ctx).String(), req)
}

// GetLogReceiver implements ClusterService.
func (s *server) GetLogReceiver(ctx context.Context, _ *v1.GetLogReceiverRequest) (*v1.LogReceiver, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	r, err := model.LogReceiver(v)
	return &v1.LogReceiver{Address: r.Address, Ca: r.CA}, err
}

// SetLogReceiver implements ClusterService.
func (s *server) SetLogReceiver(ctx context.Context, req *v1.SetLogReceiverRequest) (*v1.LogReceiver, error) {
	r, err := model.ParseReceiver(req.GetReceiver().GetAddress())
	if err != nil {
		return nil, err
	}
	r.CA = req.GetReceiver().GetCa()
	if err := s.checkReceiverTLS(ctx, r); err != nil {
		return nil, err
	}
	if err := s.h.Propose(ctx, lifecycle.CmdLogReceiver, r, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return &v1.LogReceiver{Address: r.Address, Ca: r.CA}, nil
}

func (s *server) checkReceiverTLS(ctx context.Context, r model.Receiver) error {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	switch {
	case err != nil:
		return err
	case r.UsesTLS() && !v.Has(feature.LogsOverTLS):
		return feature.LogsOverTLS.Missing("log forwarding with TLS")
	case r.CA == "":
		return nil
	case !r.UsesTLS():
		return errs.E(errs.Invalid, "set log receiver", "there is a CA, but the connection would not use TLS").WithField("ca").
			WithHint("use an address that starts with fluent+tls://")
	}
	_, err = authorities.Pool(r.CA)
	return err
}

// GetRetention implements ClusterService.
func (s *server) GetRetention(ctx context.Context, _ *v1.GetRetentionRequest) (*v1.Retention, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	r, err := retention.Read(v)
	if err != nil {
		return nil, err
	}
	return &v1.Retention{
		RunSeconds: &r.RunSeconds, Runs: &r.Runs, LineageSeconds: &r.LineageSeconds, AuditRecords: &r.AuditRecords, LogBytes: &r.LogBytes,
		JobSeconds: &r.JobSeconds,
	}, nil
}

// SetRetention implements ClusterService.
func (s *server) SetRetention(ctx context.Context, req *v1.SetRetentionRequest) (*v1.Retention, error) {
	r := req.GetRetention()
	change := retention.Change{
		RunSeconds: r.RunSeconds, Runs: r.Runs, LineageSeconds: r.LineageSeconds, AuditRecords: r.AuditRecords, LogBytes: r.LogBytes,
		JobSeconds: r.JobSeconds,
	}
	if err := s.h.Propose(ctx, retention.CmdSet, change, req.GetRequestId(), nil); err != nil {
		return nil, err
	}
	return s.GetRetention(ctx, &v1.GetRetentionRequest{})
}
