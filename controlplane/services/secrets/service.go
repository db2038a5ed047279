// Package secrets implements SecretService, which lets a herd's admins store, limit and delete the herd's secrets.
package secrets

import (
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/secrets"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/slicesx"
)

// Service defines SecretService.
func Service() service.Definition {
	admins := service.AtLeast(service.Admin)
	return service.Definition{
		Desc: &v1.SecretService_ServiceDesc,
		REST: v1.RegisterSecretServiceHandler,
		Rules: map[string]service.Rule{
			v1.SecretService_Put_FullMethodName:    {Allow: admins, Herd: service.InRequest},
			v1.SecretService_List_FullMethodName:   {Allow: admins, Herd: service.InRequest},
			v1.SecretService_Delete_FullMethodName: {Allow: admins, Herd: service.InRequest},
			v1.SecretService_Limit_FullMethodName:  {Allow: admins, Herd: service.InRequest},
		},
		New:         func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
		HerdInUse:   secrets.HerdInUse,
		HerdDeleted: secrets.HerdDeleted,
		Restoring:   secrets.KeepLimits,
	}
}

// server implements SecretService. It stores values sealed, and no RPC returns a value.
type server struct {
	v1.UnimplementedSecretServiceServer
	h *service.Host
}

// Put implements SecretService.
func (s *server) Put(ctx context.Context, req *v1.PutSecretRequest) (*v1.Secret, error) {
	out, err := s.h.Secrets.Put(ctx, service.CallerOf(ctx).String(), req.GetRequestId(), req.GetHerd(), req.GetPath(), req.GetValue())
	if err != nil {
		return nil, err
	}
	return secretMessage(out), nil
}

func secretMessage(s secrets.Secret) *v1.Secret {
	return &v1.Secret{
		Herd: s.Herd, Path: s.Path, Version: s.Version, Updated: timestamppb.New(s.Updated), Pipelines: s.Limit.Pipelines, Accounts: s.Limit.Accounts,
	}
}

// Limit implements SecretService.
func (s *server) Limit(ctx context.Context, req *v1.LimitSecretRequest) (*v1.Secret, error) {
	limit := secrets.Limit{Herd: req.GetHerd(), Path: req.GetPath(), Pipelines: req.GetPipelines(), Accounts: req.GetAccounts()}
	var out secrets.Secret
	if err := s.h.Propose(ctx, secrets.CmdLimit, limit, req.GetRequestId(), &out); err != nil {
		return nil, err
	}
	return secretMessage(out), nil
}

// List implements SecretService.
func (s *server) List(ctx context.Context, req *v1.ListSecretsRequest) (*v1.ListSecretsResponse, error) {
	v, err := s.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	if _, ok, err := identity.ReadHerd(v, req.GetHerd()); err != nil {
		return nil, err
	} else if !ok {
		return nil, errs.E(errs.NotFound, "list secrets", "herd %q not found", req.GetHerd()).WithField("herd").WithHint("list the herds with `runink herd list`")
	}
	all, err := secrets.List(v, req.GetHerd())
	if err != nil {
		return nil, err
	}
	return &v1.ListSecretsResponse{Secrets: slicesx.Map(all, secretMessage)}, nil
}

// Delete implements SecretService.
func (s *server) Delete(ctx context.Context, req *v1.DeleteSecretRequest) (*v1.DeleteSecretResponse, error) {
	return &v1.DeleteSecretResponse{}, s.h.Secrets.Delete(ctx, service.CallerOf(ctx).String(), req.GetRequestId(), req.GetHerd(), req.GetPath())
}
