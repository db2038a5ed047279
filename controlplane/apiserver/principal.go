package apiserver

import (
	"context"

	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// Role is the kind of a principal; policy.go says what each may call.
type Role = service.Role

// The roles.
const (
	Anonymous    = service.Anonymous
	Viewer       = service.Viewer
	Runner       = service.Runner
	Admin        = service.Admin
	NodeRole     = service.Node
	ControlRole  = service.Control
	OperatorRole = service.Operator
	NetbootRole  = service.Netboot
)

// roleNamed returns the role of that name, or Anonymous if there is none.
func roleNamed(name string) Role {
	for _, role := range service.Everybody() {
		if role.String() == name {
			return role
		}
	}
	return Anonymous
}

// Principal is who calls, as authenticated.
type Principal struct {
	Role Role
	Name string // of an operator, node or person; id of an API key
	Herd string // of an API key, or the only one in which a person may do what was asked for
	Key  string // fingerprint of an operator's or node's key
	// Account is the service account that owns the API key, if any.
	Account string
	// Expired: a node whose certificate is known but out of date, or from a revoked authority. It may renew it.
	Expired bool

	forwarded bool // by a control node, in the principal's name

	person *person // nil: no person who logged in
}

// String is the principal as it stands in the audit log: operator:alice, node:n1, key:id,
// account:herd/name, user:alice@example.org, anonymous.
func (p Principal) String() string {
	if p.person != nil && p.Key == "" { // else it is an operator's page
		return "user:" + p.Name
	}
	if p.Account != "" {
		return "account:" + p.Herd + "/" + p.Account
	}
	switch p.Role {
	case OperatorRole:
		return "operator:" + p.Name
	case NodeRole, ControlRole:
		return "node:" + p.Name
	case Viewer, Runner, Admin, NetbootRole:
		return "key:" + p.Name
	}
	return "anonymous"
}

// IsNode reports whether the caller is a node, of either role.
func (p Principal) IsNode() bool { return p.Role == NodeRole || p.Role == ControlRole }

// IsOperator implements service.Caller.
func (p Principal) IsOperator() bool { return p.Role == OperatorRole }

// InHerd reports whether the principal may act in a herd as far as herds go: an API key in
// its own, a person where a group has a role, everybody else in any.
func (p Principal) InHerd(herd string) bool {
	if p.person != nil && p.person.roles != nil {
		return p.person.roles[herd] != Anonymous
	}
	return p.Herd == "" || p.Herd == herd
}

// Node implements service.Caller.
func (p Principal) Node() string {
	if !p.IsNode() {
		return ""
	}
	return p.Name
}

// PrincipalFrom returns who called the RPC that ctx belongs to; anonymous without one.
func PrincipalFrom(ctx context.Context) Principal {
	p, _ := service.CallerOf(ctx).(Principal)
	return p
}

// WithPrincipal returns a context of an RPC by p. The server's interceptors call it; tests
// of a single service may.
func WithPrincipal(ctx context.Context, p Principal) context.Context {
	return service.WithCaller(ctx, p)
}

// RequireHerd checks in a handler what the router could not: that the caller may act in
// the herd of an object it named. The object's name is what the caller must not learn, so
// for a foreign herd the error is NotFound, the same as for an object that does not exist;
// object is how the handler names it ("run r-17").
func RequireHerd(ctx context.Context, herd, object string) error {
	if PrincipalFrom(ctx).InHerd(herd) {
		return nil
	}
	return errs.E(errs.NotFound, "authorize", "there is no %s", object)
}
