package site

import (
	"bytes"
	"encoding/json"
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// UserOfLogin returns the user to whom an identity of the API is tied.
//
// Errors: NotFound.
func UserOfLogin(r service.Reader, login string) (*v1.User, error) {
	u, err := withLogin(r, login)
	if u != nil || err != nil {
		return u, err
	}
	return nil, errs.E(errs.NotFound, "", "no user of batch jobs has the login %s", login).
		WithHint("use a submit host, or have an operator add it: runink user put USER --logins %s", login)
}

// CountsAs returns the name under which a principal's use of a herd is counted: that of the herd's user to whom the principal
// is tied, or else the principal. Only a principal has a colon.
func CountsAs(r service.Reader, herd, principal string) (string, error) {
	u, err := withLogin(r, principal)
	if slices.Contains(u.GetHerds(), herd) {
		return u.Name, nil
	}
	return principal, err
}

// withLogin returns the user who has a login, or nil. Each submission of a pipeline asks, so it decodes only the users whose
// records contain the text.
func withLogin(r service.Reader, login string) (found *v1.User, err error) {
	quoted, err := json.Marshal(login)
	if err != nil {
		return nil, err
	}
	r.Range(string(users), func(key string, v barn.Value) bool {
		if bytes.Contains(v.Data, quoted) {
			var u *v1.User
			if u, _, err = model.Get[*v1.User](r, key); slices.Contains(u.GetLogins(), login) {
				found = u
			}
		}
		return found == nil && err == nil
	})
	return found, err
}

// checkLogins refuses a login that another user has.
func checkLogins(r service.Reader, u *v1.User) error {
	if len(u.Logins) == 0 {
		return nil
	}
	all, err := users.List(r, "")
	for _, other := range all {
		if i := slices.IndexFunc(other.Logins, func(l string) bool { return slices.Contains(u.Logins, l) }); i >= 0 && other.Name != u.Name {
			return errs.E(errs.Exists, "put user "+u.Name, "user %s has the login %s", other.Name, other.Logins[i]).
				WithField("logins").WithHint("`runink user list` shows the users")
		}
	}
	return err
}
