// Package rights implements IdentityService, which answers permission queries and manages API keys and operators.
package rights

import (
	"cmp"
	"context"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/slicesx"
	"github.com/runink/runink/internal/trust/pki"
)

// Service defines IdentityService.
func Service() service.Definition {
	everybody := service.AllRoles()
	admins := service.AtLeast(service.Admin)
	operators := service.AtLeast(service.Operator)
	return service.Definition{
		Desc: &v1.IdentityService_ServiceDesc,
		REST: v1.RegisterIdentityServiceHandler,
		Rules: map[string]service.Rule{
			v1.IdentityService_WhoAmI_FullMethodName:         {Allow: everybody},
			v1.IdentityService_CanI_FullMethodName:           {Allow: everybody},
			v1.IdentityService_WhoCan_FullMethodName:         {Allow: admins, Herd: service.InRequest},
			v1.IdentityService_CreateKey_FullMethodName:      {Allow: admins, Herd: service.InRequest},
			v1.IdentityService_ListKeys_FullMethodName:       {Allow: admins, Herd: service.InRequest},
			v1.IdentityService_RenewKey_FullMethodName:       {Allow: admins, Herd: service.InHandler},
			v1.IdentityService_RevokeKey_FullMethodName:      {Allow: admins, Herd: service.InHandler},
			v1.IdentityService_ListOperators_FullMethodName:  {Allow: operators},
			v1.IdentityService_PutOperator_FullMethodName:    {Allow: operators},
			v1.IdentityService_RevokeOperator_FullMethodName: {Allow: operators},
		},
		New: func(h *service.Host, _ *runs.Manager) any { return &server{h: h} },
	}
}

// server implements IdentityService.
type server struct {
	v1.UnimplementedIdentityServiceServer
	h *service.Host
}

// WhoAmI implements IdentityService.
func (*server) WhoAmI(ctx context.Context, _ *v1.WhoAmIRequest) (*v1.WhoAmIResponse, error) {
	p := service.CallerOf(ctx)
	out := &v1.WhoAmIResponse{Principal: p.String(), Role: p.Role.String(), Herd: p.Herd}
	if p.User != nil {
		out.Roles = p.RoleNames()
	}
	if p.Account != "" {
		out.Key = p.Name
	}
	if p.Herd == service.MultipleHerds {
		out.Herd = ""
	}
	return out, nil
}

// CreateKey implements IdentityService. As with a join token, the key is derived from the request, so a retry
// returns the same key.
func (i *server) CreateKey(ctx context.Context, req *v1.CreateKeyRequest) (*v1.CreateKeyResponse, error) {
	if p := service.CallerOf(ctx); req.GetRole() == identity.KeyNetboot && p.Role != service.Operator {
		return nil, errs.E(errs.Denied, "create API key", "%s may not create netboot keys", p).WithField("role").WithHint("ask an operator to create the key")
	}
	v, err := i.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	role, err := roleOfKey(v, req)
	if err != nil {
		return nil, err
	}
	var parent string
	if v.Has(feature.DependentKeys) {
		parent = service.CallerOf(ctx).KeyID()
	}
	credential, err := i.h.Credential(ctx, identity.KeyText, "API key", req.GetRequestId())
	if err != nil {
		return nil, err
	}
	var k identity.Key
	if err := i.h.Propose(ctx, identity.CmdKeyCreate, identity.Key{
		ID: credential.ID, Hash: credential.Hash, Herd: req.GetHerd(), Role: role, Account: req.GetAccount(), Name: req.GetName(),
		Parent:  parent,
		Expires: keyExpiry(role, req.GetTtlSeconds(), identity.DefaultKeyLife),
	}, req.GetRequestId(), &k); err != nil {
		return nil, err
	}
	text, err := credential.Text("create API key", k.ID)
	if err != nil {
		return nil, err
	}
	return &v1.CreateKeyResponse{Key: keyMessage(k), Secret: text}, nil
}

// keyExpiry returns the expiry time of a key that is created or renewed now.
func keyExpiry(role string, ttlSeconds int64, defaultLife time.Duration) time.Time {
	if ttlSeconds == 0 && role == identity.KeyNetboot {
		return pki.NoExpiry()
	}
	ttl := cmp.Or(time.Duration(ttlSeconds)*time.Second, defaultLife)
	return time.Now().Add(ttl).Truncate(time.Millisecond)
}

// RenewKey implements IdentityService. A person who may create a key may renew it. A key may renew only its children,
// because any other renewal would outlast the key's own revocation.
func (i *server) RenewKey(ctx context.Context, req *v1.RenewKeyRequest) (*v1.Key, error) {
	const op = "renew API key"
	v, err := i.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	caller := service.CallerOf(ctx)
	k, ok, err := identity.ReadKey(v, req.GetId())
	switch {
	case err != nil:
		return nil, err
	case !ok, !caller.InHerd(k.Herd), k.Herd == "" && caller.Role != service.Operator:
		return nil, identity.KeyNotFound(op, req.GetId())
	case caller.KeyID() != "" && caller.KeyID() != k.Parent:
		return nil, errs.E(errs.Denied, op, "an API key can renew only the keys that end with it").WithField("id").
			WithHint("run the command as an operator, or after `runink login` as an admin")
	}
	p := identity.KeyRenew{ID: k.ID, Expires: keyExpiry(k.Role, req.GetTtlSeconds(), k.Lifetime())}
	if err := i.h.Propose(ctx, identity.CmdKeyRenew, p, req.GetRequestId(), &k); err != nil {
		return nil, err
	}
	return keyMessage(k), nil
}

// roleOfKey returns the role of a new key. If the request names a service account that does not exist, roleOfKey
// rejects it. The command handler cannot be relied on for this check, because a replica at state version 1 would
// ignore the account and create the key anyway.
func roleOfKey(v barn.View, req *v1.CreateKeyRequest) (string, error) {
	if req.GetAccount() == "" {
		if req.GetRole() == "" {
			return "", errs.E(errs.Invalid, "create API key", "a role or an account is required").WithField("role").WithHint("use viewer, runner, admin or netboot")
		}
		return req.GetRole(), nil
	}
	a, err := identity.ReadAccount(v, req.GetHerd(), req.GetAccount())
	return cmp.Or(req.GetRole(), a.Role), err
}

func keyMessage(k identity.Key) *v1.Key {
	return &v1.Key{
		Id: k.ID, Herd: k.Herd, Role: k.Role, Account: k.Account, Name: k.Name, Revoked: k.Revoked, Creator: k.By, Parent: k.Parent,
		Expires: timestamppb.New(k.Expires), Created: timestamppb.New(k.Created),
	}
}

// ListKeys implements IdentityService.
func (i *server) ListKeys(ctx context.Context, req *v1.ListKeysRequest) (*v1.ListKeysResponse, error) {
	v, err := i.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	var all []identity.Key
	for _, herd := range service.CallerOf(ctx).HerdsToList(req.GetHerd()) {
		var keys []identity.Key
		if herd != "" {
			keys, err = identity.KeysOf(v, herd)
		} else {
			keys, err = identity.Keys(v)
		}
		if err != nil {
			return nil, err
		}
		all = append(all, keys...)
	}
	return &v1.ListKeysResponse{Keys: slicesx.Map(all, keyMessage)}, nil
}

// RevokeKey implements IdentityService.
func (i *server) RevokeKey(ctx context.Context, req *v1.RevokeKeyRequest) (*v1.RevokeKeyResponse, error) {
	p := identity.KeyRevoke{ID: req.GetId(), Herd: service.CallerOf(ctx).Herd}
	if p.Herd == service.MultipleHerds {
		v, err := i.h.Barn.View(ctx, barn.Linearizable)
		if err != nil {
			return nil, err
		}
		if k, ok, err := identity.ReadKey(v, req.GetId()); err != nil {
			return nil, err
		} else if ok && k.Herd != "" && service.CallerOf(ctx).InHerd(k.Herd) {
			p.Herd = k.Herd
		}
	}
	return &v1.RevokeKeyResponse{}, i.h.Propose(ctx, identity.CmdKeyRevoke, p, req.GetRequestId(), nil)
}
