package identity

import (
	"slices"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
)

const (
	loginPrefix = "/login/"
	providerKey = loginPrefix + "provider"
	bindingsKey = loginPrefix + "bindings"
)

// Provider is the OpenID provider through which users log in. An empty Issuer means that no provider is configured.
type Provider struct {
	Issuer      string   `json:"issuer"`
	ClientID    string   `json:"client_id"`
	Scopes      []string `json:"scopes,omitempty"`
	NameClaim   string   `json:"name_claim,omitempty"`
	GroupsClaim string   `json:"groups_claim,omitempty"`
	CA          string   `json:"ca,omitempty"` // PEM
	Revision    uint64   `json:"-"`            // log index of the last change
}

// ReadProvider returns the provider. Its Issuer is empty if none is configured.
func ReadProvider(r barn.Reader) (Provider, error) {
	p, _, err := barn.Get[Provider](r, providerKey)
	if v, ok := r.Get(providerKey); ok {
		p.Revision = v.Rev
	}
	return p, err
}

func providerPut(tx *barn.Tx, _ barn.Meta, p Provider) (struct{}, error) {
	tx.Audit(map[string]string{"issuer": p.Issuer, "client": p.ClientID})
	old, err := ReadProvider(tx)
	if err == nil && old.Issuer != p.Issuer && tx.Has(feature.OwnedNames) {
		err = endProviderSessions(tx)
	}
	if err != nil {
		return struct{}{}, err
	}
	if p.Issuer == "" {
		tx.Delete(providerKey)
		return struct{}{}, nil
	}
	return struct{}{}, barn.Put(tx, providerKey, p)
}

// Binding is a role binding. It grants one of the provider's groups either a role in a herd, or the cluster-wide
// operator role, for which Herd is empty.
type Binding struct {
	Herd  string `json:"herd,omitempty"`
	Group string `json:"group"`
	Role  string `json:"role"` // viewer, runner, admin or operator; in a command, empty removes the binding
}

// RoleOperator is the role that grants all permissions to the members of a group.
const RoleOperator = "operator"

// maxBindings limits the number of bindings, because every request made with a session reads all of them.
const maxBindings = 1000

// Bindings returns all role bindings, sorted by herd and group.
func Bindings(r barn.Reader) ([]Binding, error) {
	all, _, err := barn.Get[[]Binding](r, bindingsKey)
	return all, err
}

func bindingPut(tx *barn.Tx, _ barn.Meta, p Binding) (struct{}, error) {
	const op = "bind group"
	tx.Audit(map[string]string{"group": p.Group, "herd": p.Herd, "role": p.Role})
	if _, ok := tx.Get(herdPrefix + p.Herd); !ok && p.Herd != "" {
		return struct{}{}, herdNotFound(op, p.Herd)
	}
	if p.Role != "" && (p.Role == RoleOperator) != (p.Herd == "") {
		return struct{}{}, errs.E(errs.Invalid, op, "the operator role cannot have a herd, and every other role requires one").WithField("herd")
	}
	all, err := Bindings(tx)
	if err != nil {
		return struct{}{}, err
	}
	i, found := slices.BinarySearchFunc(all, p, func(a, b Binding) int {
		return slices.Compare([]string{a.Herd, a.Group}, []string{b.Herd, b.Group})
	})
	switch {
	case found && p.Role == "":
		all = slices.Delete(all, i, i+1)
	case p.Role == "":
		return struct{}{}, errs.E(errs.NotFound, op, "group %q has no such role binding", p.Group).WithField("group").WithHint("list the role bindings with `runink auth bindings`")
	case found:
		all[i] = p
	case len(all) >= maxBindings:
		return struct{}{}, errs.E(errs.Exhausted, op, "the limit of %d role bindings has been reached", maxBindings)
	default:
		all = slices.Insert(all, i, p)
	}
	return struct{}{}, barn.Put(tx, bindingsKey, all)
}

// dropOrphanedBindings removes the role bindings of herds that no longer exist.
func dropOrphanedBindings(tx *barn.Tx) error {
	all, err := Bindings(tx)
	if err != nil {
		return err
	}
	for _, b := range all {
		if _, ok := tx.Get(herdPrefix + b.Herd); !ok && b.Herd != "" {
			if err := unbindHerd(tx, b.Herd); err != nil {
				return err
			}
		}
	}
	return nil
}

// unbindHerd removes the role bindings of a deleted herd, so that a new herd with the same name does not inherit
// them.
func unbindHerd(tx *barn.Tx, herd string) error {
	all, err := Bindings(tx)
	if err != nil {
		return err
	}
	remaining := slices.DeleteFunc(all, func(b Binding) bool { return b.Herd == herd })
	if len(remaining) == len(all) {
		return nil
	}
	return barn.Put(tx, bindingsKey, remaining)
}
