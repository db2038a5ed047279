package service

import (
	"context"
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/internal/errs"
)

// Caller is the authenticated caller of an RPC. Before a handler sees the caller, any roles that the RPC's rule does
// not allow are removed.
type Caller struct {
	Role Role
	Name string // the name of an operator, node or user, or the ID of an API key
	Herd string // an API key's herd, or the only herd in which a user may make this call
	Key  string // the fingerprint of an operator's or node's key
	// Account is the service account that owns the API key, if any.
	Account string
	// Expired is set for a known node whose certificate has expired or was issued by a revoked CA. Such a node may
	// only renew its certificate.
	Expired bool

	Forwarded bool // a control node forwarded the call on the caller's behalf

	User *User // nil unless the caller has a login session
}

// String returns the principal as it appears in the audit log: operator:alice, node:n1, key:id, account:herd/name,
// user:alice@example.org or anonymous.
func (p Caller) String() string {
	if p.User != nil && p.Key == "" { // a session with a key is an operator's web UI session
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

// IsNode reports whether the caller is a worker or a control node.
func (p Caller) IsNode() bool { return p.Role == Node || p.Role == Control }

// IsOperator reports whether the caller has the Operator role.
func (p Caller) IsOperator() bool { return p.Role == Operator }

// KeyID returns the ID of the API key that the caller has used, or "" if it has used none.
func (p Caller) KeyID() string {
	if p.User != nil || !slices.Contains([]Role{Viewer, Runner, Admin, Netboot}, p.Role) {
		return ""
	}
	return p.Name
}

// InHerd reports whether the caller has access to a herd, regardless of the operation. An API key has access to its
// own herd. A user has access to each herd in which one of the user's groups has a role. Every other caller has
// access to all herds.
func (p Caller) InHerd(herd string) bool {
	if p.User != nil && p.User.Roles != nil {
		return p.User.Roles[herd] != Anonymous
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

// RequireHerd checks that the caller has access to the herd of the requested object. Handlers call it because the
// router does not know the object's herd. The caller must not learn which objects exist in other herds, so the error
// is NotFound, exactly as for an object that does not exist. object describes the object in the error message, for
// example "herd analytics".
func RequireHerd(ctx context.Context, herd, object string) error {
	if CallerOf(ctx).InHerd(herd) {
		return nil
	}
	return errs.E(errs.NotFound, "authorize", "%s not found", object)
}

// RequireRun checks that a run exists and that the caller has access to its herd. Both failures return the same
// error, so that the caller cannot learn which runs exist in other herds.
func RequireRun(ctx context.Context, m *runs.Manager, r barn.Reader, id string) error {
	herd, err := m.HerdOf(r, id)
	if err == nil && !CallerOf(ctx).InHerd(herd) {
		return model.RunNotFound("read run", id)
	}
	return err
}

// CanReadPersonalData reports whether the caller may read a herd's personal data unmasked. Operators and the herd's
// admins may. So may the herd's runners, because they could copy the data with a pipeline anyway.
func (p Caller) CanReadPersonalData(herd string) bool {
	role := p.Role
	if p.User != nil && p.User.Roles != nil {
		role = p.User.Roles[herd]
	}
	return p.InHerd(herd) && slices.Contains([]Role{Runner, Admin, Operator}, role)
}

// LimitKey returns the key under which the caller's calls count towards limits. A herd can create any number of API
// keys, so all of its keys share the herd's limits.
func (p Caller) LimitKey() string {
	if p.Herd != "" && p.Herd != MultipleHerds {
		return "herd " + p.Herd
	}
	return p.String()
}

// CallerFromKey returns the caller that an API key identifies.
func CallerFromKey(k identity.Key) (Caller, error) {
	role := HerdRole(k.Role)
	if k.Role == identity.KeyNetboot {
		role = Netboot
	}
	if role == Anonymous {
		return Caller{}, errs.E(errs.Internal, "authenticate", "API key %s has invalid role %q", k.ID, k.Role)
	}
	return Caller{Role: role, Name: k.ID, Herd: k.Herd, Account: k.Account}, nil
}

type callerKey struct{}

// WithCaller returns a copy of ctx that carries c as the caller.
func WithCaller(ctx context.Context, c Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, c)
}

// CallerOf returns the caller of the RPC that ctx belongs to. Outside an RPC, the caller is anonymous and has access
// to no herd.
func CallerOf(ctx context.Context) Caller {
	if c, ok := ctx.Value(callerKey{}).(Caller); ok {
		return c
	}
	return Caller{Herd: MultipleHerds}
}
