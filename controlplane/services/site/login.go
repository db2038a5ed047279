package site

import (
	"bytes"
	"encoding/json"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// UserOfLogin returns the batch job user to which an API identity is mapped.
//
// Errors: NotFound.
func UserOfLogin(r barn.Reader, login string) (*v1.User, error) {
	u, err := findByLogin(r, login)
	if u != nil || err != nil {
		return u, err
	}
	return nil, errs.E(errs.NotFound, "", "no batch job user has the login %s", login).
		WithHint("use a submit host, or ask an operator to add the login: runink user set USER --logins %s", login)
}

// AccountingName returns the name to which a principal's usage in a herd is charged. If the principal is mapped to
// one of the herd's users, the result is that user's name. Otherwise it is the principal itself. User names and
// principals cannot collide, because only principals contain a colon.
func AccountingName(r barn.Reader, herd, principal string) (string, error) {
	u, err := findByLogin(r, principal)
	if slices.Contains(u.GetHerds(), herd) {
		return u.Name, nil
	}
	return principal, err
}

// findByLogin returns the user with the given login, or nil. It is called for every pipeline submission, so it
// decodes only the records that contain the login as a substring.
func findByLogin(r barn.Reader, login string) (found *v1.User, err error) {
	quoted, err := json.Marshal(login)
	if err != nil {
		return nil, err
	}
	r.Range(string(users), func(key string, v barn.Value) bool {
		if bytes.Contains(v.Data, quoted) {
			var u *v1.User
			if u, _, err = barn.Get[*v1.User](r, key); slices.Contains(u.GetLogins(), login) {
				found = u
			}
		}
		return found == nil && err == nil
	})
	return found, err
}

// checkLogins rejects a login that already belongs to another user.
func checkLogins(tx *barn.Tx, u *v1.User) error {
	if len(u.Logins) == 0 {
		return nil
	}
	all, err := barn.Finder[*v1.User]{Prefix: string(users), Terms: (*v1.User).GetLogins}.Find(tx, u.Logins...)
	for _, other := range all {
		if i := slices.IndexFunc(other.Logins, func(l string) bool { return slices.Contains(u.Logins, l) }); i >= 0 && other.Name != u.Name {
			return errs.E(errs.Exists, "put user "+u.Name, "user %s already has the login %s", other.Name, other.Logins[i]).
				WithField("logins").WithHint("list the users with `runink user list`")
		}
	}
	return err
}
