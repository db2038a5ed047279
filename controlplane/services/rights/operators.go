package rights

import (
	"context"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/slicesx"
)

// ListOperators implements IdentityService.
func (i *server) ListOperators(ctx context.Context, _ *v1.ListOperatorsRequest) (*v1.ListOperatorsResponse, error) {
	v, err := i.h.Barn.View(ctx, barn.Linearizable)
	if err != nil {
		return nil, err
	}
	all, err := identity.Operators(v)
	if err != nil {
		return nil, err
	}
	return &v1.ListOperatorsResponse{Operators: slicesx.Map(all, operatorMessage)}, nil
}

// PutOperator implements IdentityService.
func (i *server) PutOperator(ctx context.Context, req *v1.PutOperatorRequest) (*v1.Operator, error) {
	o := identity.Operator{Name: req.GetName(), Key: req.GetKey(), Expires: req.GetExpires().AsTime()}
	if err := i.h.Propose(ctx, identity.CmdOperatorPut, o, req.GetRequestId(), &o); err != nil {
		return nil, err
	}
	return operatorMessage(o), nil
}

// RevokeOperator implements IdentityService.
func (i *server) RevokeOperator(ctx context.Context, req *v1.RevokeOperatorRequest) (*v1.Operator, error) {
	var o identity.Operator
	p := identity.OperatorRevoke{Name: req.GetName(), Caller: service.CallerOf(ctx).Key}
	if err := i.h.Propose(ctx, identity.CmdOperatorRevoke, p, req.GetRequestId(), &o); err != nil {
		return nil, err
	}
	return operatorMessage(o), nil
}

func operatorMessage(o identity.Operator) *v1.Operator {
	m := &v1.Operator{Name: o.Name, Key: o.Key, Added: timestamppb.New(o.Added), By: o.By, Revoked: o.Revoked}
	if !o.Expires.IsZero() {
		m.Expires = timestamppb.New(o.Expires)
	}
	return m
}
