package service

import (
	"context"
	"slices"

	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
)

// Caller is the authenticated caller of an RPC. A handler sees only those of its roles that the rule of the RPC allows.
type Caller struct {
	Role Role
	Name string // of an operator, node or person; id of an API key
	Herd string // of an API key, or the only one in which a person may do what was asked for
	Key  string // fingerprint of an operator's or node's key
	// Account is the service account that owns the API key, if any.
	Account string
	// Expired: a node whose certificate is known but out of date, or from a revoked authority. It may renew it.
	Expired bool

	Forwarded bool // by a control node, in the principal's name

	Person *Person // nil: no person who logged in
}

// String is the principal as it stands in the audit log: operator:alice, node:n1, key:id,
// account:herd/name, user:alice@example.org, anonymous.
func (p Caller) String() string {
	if p.Person != nil && p.Key == "" { // else it is an operator's page
		return "user:" + p.Name
	}
	if p.Account != "" {
		return "account:" + p.Herd + "/" + p.Account
	}
	switch p.Role {
	case Operator:
		return "operator:" + p.Name
	case Node, Control:
		return "node:" + p.Name
	case Viewer, Runner, Admin, Netboot:
		return "key:" + p.Name
	}
	return "anonymous"
}

// IsNode reports whether the caller is a node, of either role.
func (p Caller) IsNode() bool { return p.Role == Node || p.Role == Control }

// IsOperator reports whether the caller has the role Operator.
func (p Caller) IsOperator() bool { return p.Role == Operator }

// InHerd reports whether the principal may act in a herd as far as herds go: an API key in
// its own, a person where a group has a role, everybody else in any.
func (p Caller) InHerd(herd string) bool {
	if p.Person != nil && p.Person.Roles != nil {
		return p.Person.Roles[herd] != Anonymous
	}
	return p.Herd == "" || p.Herd == herd
}

// Node returns the name of the calling node, or "" if the caller is not a node.
func (p Caller) Node() string {
	if !p.IsNode() {
		return ""
	}
	return p.Name
}

// RequireHerd checks in a handler what the router could not: that the caller may act in
// the herd of an object it named. The object's name is what the caller must not learn, so
// for a foreign herd the error is NotFound, the same as for an object that does not exist;
// object is how the handler names it ("run r-17").
func RequireHerd(ctx context.Context, herd, object string) error {
	if CallerOf(ctx).InHerd(herd) {
		return nil
	}
	return errs.E(errs.NotFound, "authorize", "there is no %s", object)
}

// SeesPersonal reports whether the caller may read a herd's personal data without masks. A runner may, because
// a pipeline can copy it.
func (p Caller) SeesPersonal(herd string) bool {
	role := p.Role
	if p.Person != nil && p.Person.Roles != nil {
		role = p.Person.Roles[herd]
	}
	return p.InHerd(herd) && slices.Contains([]Role{Runner, Admin, Operator}, role)
}

// Share names whose limits the calls of a principal count to. A herd can make any number of keys, so they share one.
func (p Caller) Share() string {
	if p.Herd != "" && p.Herd != SeveralHerds {
		return "herd " + p.Herd
	}
	return p.String()
}

// KeyHolder is whoever has an API key.
func KeyHolder(k identity.Key) (Caller, error) {
	role := HerdRole(k.Role)
	if k.Role == identity.KeyNetboot {
		role = Netboot
	}
	if role == Anonymous {
		return Caller{}, errs.E(errs.Internal, "authenticate", "API key %s has the role %q", k.ID, k.Role)
	}
	return Caller{Role: role, Name: k.ID, Herd: k.Herd, Account: k.Account}, nil
}

type callerKey struct{}

// WithCaller returns the context of an RPC by c.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the caller of the RPC that ctx belongs to. Outside an RPC the caller is anonymous and may act in no herd.
func CallerOf(ctx context.Context) Caller {
	if c, ok := ctx.Value(callerKey{}).(Caller); ok {
		return c
	}
	return Caller{Herd: SeveralHerds}
}
