package identity

import (
	"cmp"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

const accountPrefix = "/accounts/"

// Account is a service account: the identity of an application within one herd. Its API keys act on its behalf. Each
// key stores a copy of the account's role, so that authentication needs to read only one record.
type Account struct {
	Herd        string    `json:"herd"`
	Name        string    `json:"name"`
	Role        string    `json:"role"` // viewer, runner, admin
	Description string    `json:"description,omitempty"`
	Created     time.Time `json:"created"`
	By          string    `json:"by"`
}

// Incarnation returns a string that distinguishes this account from a later account with the same name.
func (a Account) Incarnation() string { return a.Created.UTC().Format(time.RFC3339Nano) }

func accountKey(herd, name string) string { return accountPrefix + herd + "/" + name }

// ReadAccount returns an account.
//
// Errors: NotFound.
func ReadAccount(r barn.Reader, herd, name string) (Account, error) {
	a, ok, err := barn.Get[Account](r, accountKey(herd, name))
	if err == nil && !ok {
		err = errs.E(errs.NotFound, "read account", "herd %q has no service account %q", herd, name).WithField("account").
			WithHint("list the accounts with `runink account list`, or create one with `runink account put`")
	}
	return a, err
}

// Accounts returns the accounts of a herd sorted by name, or the accounts of all herds if herd is empty.
func Accounts(r barn.Reader, herd string) ([]Account, error) {
	if herd == "" {
		return barn.List[Account](r, accountPrefix)
	}
	return barn.List[Account](r, accountKey(herd, ""))
}

// Keys returns the account's API keys that are not revoked.
func (a Account) Keys(r barn.Reader) ([]Key, error) {
	keys, err := KeysOf(r, a.Herd)
	return slices.DeleteFunc(keys, func(k Key) bool { return k.Account != a.Name || k.Revoked }), err
}

func (a Account) changeKeys(tx *barn.Tx, change func(*Key)) error {
	keys, err := a.Keys(tx)
	if err != nil {
		return err
	}
	for i := range keys {
		change(&keys[i])
		if err := barn.Put(tx, keyPrefix+keys[i].ID, keys[i]); err != nil {
			return err
		}
	}
	return limitDescendants(tx, keys...)
}

// AccountPut is the payload of CmdAccountPut. An empty role or description keeps the current value.
type AccountPut struct {
	Account
	ClearDescription bool `json:"clear_description,omitempty"` // from state version 5 on
}

func accountPut(tx *barn.Tx, m barn.Meta, p AccountPut) (Account, error) {
	a, ok, err := barn.Get[Account](tx, accountKey(p.Herd, p.Name))
	if err != nil {
		return a, err
	}
	if !ok {
		a = Account{Herd: p.Herd, Name: p.Name, Role: "viewer", Created: m.Time, By: m.Principal}
	}
	a.Role, a.Description = cmp.Or(p.Role, a.Role), cmp.Or(p.Description, a.Description)
	if p.ClearDescription {
		a.Description = ""
	}
	tx.Audit(map[string]string{"herd": a.Herd, "account": a.Name, "role": a.Role})
	if !HerdExists(tx, a.Herd) {
		return a, herdNotFound("put account", a.Herd)
	}
	if err := a.changeKeys(tx, func(k *Key) { k.Role = a.Role }); err != nil {
		return a, err
	}
	return a, barn.Put(tx, accountKey(a.Herd, a.Name), a)
}

func accountDelete(tx *barn.Tx, _ barn.Meta, p Account) (struct{}, error) {
	tx.Audit(map[string]string{"herd": p.Herd, "account": p.Name})
	a, err := ReadAccount(tx, p.Herd, p.Name)
	if err != nil {
		return struct{}{}, err
	}
	tx.Delete(accountKey(a.Herd, a.Name))
	return struct{}{}, a.changeKeys(tx, func(k *Key) { k.Revoked = true })
}

// dropOrphanedAccounts removes the accounts of herds that no longer exist, so that a new herd with the same name
// does not inherit them.
func dropOrphanedAccounts(tx *barn.Tx) error {
	all, err := Accounts(tx, "")
	for _, a := range all {
		if !HerdExists(tx, a.Herd) {
			tx.Delete(accountKey(a.Herd, a.Name))
		}
	}
	return err
}
