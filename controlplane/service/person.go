package service

import (
	"cmp"
	"maps"
	"slices"

	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
)

// Person is who logged in by an account of the provider, and what the account's groups may do.
type Person struct {
	Session, Subject string
	Roles            map[string]Role // by herd; nil: an operator's hold everywhere
}

// SeveralHerds is Caller.Herd of a person who may act in more than one: no herd has that name, so nothing that
// compares it takes it for the right to all.
const SeveralHerds = "*"

// PersonOf looks up what a session's holder may do at present.
func PersonOf(r identity.Reader, s identity.Session) (Caller, error) {
	if s.Operator != "" {
		return Caller{Role: Operator, Name: s.Name, Key: s.Operator, Person: &Person{Session: s.ID, Subject: s.Subject}}, nil
	}
	all, err := identity.Bindings(r)
	if err != nil {
		return Caller{}, err
	}
	p := Caller{Name: s.Name, Person: &Person{Session: s.ID, Subject: s.Subject, Roles: map[string]Role{}}}
	for _, b := range all {
		switch {
		case !slices.Contains(s.Groups, b.Group):
		case b.Role == identity.BoundOperator:
			p.Role = Operator
		default:
			p.Person.Roles[b.Herd] = max(p.Person.Roles[b.Herd], HerdRole(b.Role))
		}
	}
	if p.Role == Operator {
		p.Person.Roles = nil
		return p, nil
	}
	return p.among(p.Person.Roles), nil
}

// KeepsRoles returns an error if a person has lost a role that p had when its stream began.
func (p Caller) KeepsRoles(r identity.Reader, s identity.Session) error {
	now, err := PersonOf(r, s)
	if err != nil || now.Role == Operator {
		return err
	}
	if p.Role == Operator {
		return p.LostRole()
	}
	for herd, role := range p.Person.Roles {
		if now.Person.Roles[herd] < role {
			return p.LostRole()
		}
	}
	return nil
}

// LostRole is the error for a caller who has lost a role during a call.
func (p Caller) LostRole() error {
	return errs.E(errs.Denied, "authorize", "%s has lost a role since this call began", p).WithHint("repeat the call to continue with the remaining roles")
}

// among is the person with these roles only.
func (p Caller) among(roles map[string]Role) Caller {
	x := *p.Person
	x.Roles = roles
	p.Person, p.Role, p.Herd = &x, Anonymous, SeveralHerds
	for herd, role := range roles {
		p.Role = max(p.Role, role)
		if len(roles) == 1 {
			p.Herd = herd
		}
	}
	return p
}

// under is the principal with those of its roles that a rule allows. Handlers see no others, so that a role in one
// herd is of no use in another.
func (p Caller) under(r Rule) Caller {
	if p.Person == nil || p.Person.Roles == nil || r.Allows(Anonymous) {
		return p
	}
	roles := maps.Clone(p.Person.Roles)
	maps.DeleteFunc(roles, func(_ string, role Role) bool { return !r.Allows(role) })
	if len(roles) == 0 {
		return p // authorize refuses it, and names its role
	}
	return p.among(roles)
}

// Choose is a person in the one herd that a request names.
func (p Caller) Choose(herd string) Caller {
	if herd == "" || p.Person == nil || p.Person.Roles == nil {
		return p
	}
	return p.among(map[string]Role{herd: p.Person.Roles[herd]})
}

// Herds are those in which the holder of an API key or of a session may act, by name.
func (p Caller) Herds() []string {
	if p.Person == nil {
		return []string{p.Herd}
	}
	return slices.Sorted(maps.Keys(p.Person.Roles))
}

// Listed returns the herds that a list shows: the requested herd, else all herds of the caller. An empty name in the result
// stands for every herd.
func (p Caller) Listed(herd string) []string {
	if p.Herd == SeveralHerds {
		return p.Herds()
	}
	return []string{cmp.Or(p.Herd, herd)}
}

// RoleNames returns the roles of a person, by herd.
func (p Caller) RoleNames() map[string]string {
	out := map[string]string{}
	for herd, role := range p.Person.Roles {
		out[herd] = role.String()
	}
	return out
}

// WithRoles is a person as another control node knows it.
func (p Caller) WithRoles(names map[string]string) Caller {
	p.Person = &Person{}
	if p.Role == Operator {
		return p
	}
	roles := map[string]Role{}
	for herd, name := range names {
		roles[herd] = HerdRole(name)
	}
	return p.among(roles)
}
