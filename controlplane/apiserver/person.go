package apiserver

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/errs"
)

// person is who logged in by an account of the provider, and what the account's groups may do.
type person struct {
	session, subject string
	roles            map[string]Role // by herd; nil: an operator's hold everywhere
}

// severalHerds is Principal.Herd of a person who may act in more than one: no herd has that name, so nothing that
// compares it takes it for the right to all.
const severalHerds = "*"

// herdRole is the role in a herd that a key or a group has by this name, Anonymous if there is none.
func herdRole(name string) Role {
	switch name {
	case "viewer":
		return Viewer
	case "runner":
		return Runner
	case "admin":
		return Admin
	}
	return Anonymous
}

// session authenticates the holder of a session.
func (a *authenticator) session(r identity.Reader, text string) (Principal, bool, error) {
	s, err := identity.AuthenticateSession(r, text, time.Now())
	if err != nil {
		return Principal{}, false, err
	}
	p, err := personOf(r, s)
	return p, true, err
}

// personOf looks up what a session's holder may do at present.
func personOf(r identity.Reader, s identity.Session) (Principal, error) {
	if s.Operator != "" {
		return Principal{Role: OperatorRole, Name: s.Name, Key: s.Operator, person: &person{session: s.ID, subject: s.Subject}}, nil
	}
	all, err := identity.Bindings(r)
	if err != nil {
		return Principal{}, err
	}
	p := Principal{Name: s.Name, person: &person{session: s.ID, subject: s.Subject, roles: map[string]Role{}}}
	for _, b := range all {
		switch {
		case !slices.Contains(s.Groups, b.Group):
		case b.Role == identity.BoundOperator:
			p.Role = OperatorRole
		default:
			p.person.roles[b.Herd] = max(p.person.roles[b.Herd], herdRole(b.Role))
		}
	}
	if p.Role == OperatorRole {
		p.person.roles = nil
		return p, nil
	}
	return p.among(p.person.roles), nil
}

// keepsRoles returns an error if a person has lost a role that p had when its stream began.
func (p Principal) keepsRoles(r identity.Reader, s identity.Session) error {
	now, err := personOf(r, s)
	if err != nil || now.Role == OperatorRole {
		return err
	}
	if p.Role == OperatorRole {
		return p.lostRole()
	}
	for herd, role := range p.person.roles {
		if now.person.roles[herd] < role {
			return p.lostRole()
		}
	}
	return nil
}

func (p Principal) lostRole() error {
	return errs.E(errs.Denied, "authorize", "%s has lost a role since this call began", p).WithHint("repeat the call to continue with the remaining roles")
}

// among is the person with these roles only.
func (p Principal) among(roles map[string]Role) Principal {
	x := *p.person
	x.roles = roles
	p.person, p.Role, p.Herd = &x, Anonymous, severalHerds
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
func (p Principal) under(r rule) Principal {
	if p.person == nil || p.person.roles == nil || r.allows(Anonymous) {
		return p
	}
	roles := maps.Clone(p.person.roles)
	maps.DeleteFunc(roles, func(_ string, role Role) bool { return !r.allows(role) })
	if len(roles) == 0 {
		return p // authorize refuses it, and names its role
	}
	return p.among(roles)
}

// choose is a person in the one herd that a request names.
func (p Principal) choose(herd string) Principal {
	if herd == "" || p.person == nil || p.person.roles == nil {
		return p
	}
	return p.among(map[string]Role{herd: p.person.roles[herd]})
}

// herds are those in which the holder of an API key or of a session may act, by name.
func (p Principal) herds() []string {
	if p.person == nil {
		return []string{p.Herd}
	}
	return slices.Sorted(maps.Keys(p.person.roles))
}

// Listed implements service.Caller.
func (p Principal) Listed(herd string) []string {
	if p.Herd == severalHerds {
		return p.herds()
	}
	return []string{cmp.Or(p.Herd, herd)}
}

func roleNamesOf(roles map[string]Role) map[string]string {
	out := map[string]string{}
	for herd, role := range roles {
		out[herd] = role.String()
	}
	return out
}

// withRoles is a person as another control node knows it.
func (p Principal) withRoles(names map[string]string) Principal {
	p.person = &person{}
	if p.Role == OperatorRole {
		return p
	}
	roles := map[string]Role{}
	for herd, name := range names {
		roles[herd] = herdRole(name)
	}
	return p.among(roles)
}
