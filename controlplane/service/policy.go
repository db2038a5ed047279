package service

import (
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/errs"
)

// Policy is the table of roles, by full method name. A method that is not in it is refused to everybody.
type Policy map[string]Rule

// Permits returns nil if the server would let p call a method in a herd. An empty herd stands for any herd.
func (t Policy) Permits(method string, p Caller, herd string) error {
	r := t[method]
	p, err := r.Authorize(method, p)
	if err == nil && herd != "" && r.Herd != NoHerd && !p.InHerd(herd) {
		return errs.E(errs.Denied, "", "%s may not act in herd %s", p, herd)
	}
	return err
}

// Authorize compares the caller's role with the policy, and returns the principal with the roles that the rule allows.
func (r Rule) Authorize(method string, p Caller) (Caller, error) {
	const op = "authorize"
	if p.Expired && method != v1.JoinService_Renew_FullMethodName && method != v1.JoinService_Certify_FullMethodName {
		return p, errs.E(errs.Unauthenticated, op, "the certificate of %s has expired or comes from a revoked authority, and may only be renewed", p).WithHint("`runink join` renews it")
	}
	if r.Allows(p.Role) {
		return p.under(r), nil
	}
	if p.Role == Anonymous && p.Person != nil {
		return p, errs.E(errs.Denied, op, "no group of %s has a role in this cluster", p).WithHint("an operator gives it one: runink auth bind --group GROUP --herd HERD --role viewer")
	}
	if p.Role == Anonymous {
		return p, errs.E(errs.Unauthenticated, op, "%s needs a certificate or an API key", method).
			WithHint("choose a context that has one: runink --context NAME; over HTTP show the certificate, or send Authorization: Bearer and the key")
	}
	denied := errs.E(errs.Denied, op, "%s, with role %s, may not call %s", p, p.Role, method)
	if roles := AtLeast(Viewer); slices.Contains(roles, p.Role) {
		if i := slices.IndexFunc(roles, r.Allows); i >= 0 {
			denied = denied.WithHint("the call needs the role %s", roles[i])
		}
	}
	return p, denied
}
