package site

import (
	"slices"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/errs"
)

// UserOfLogin returns the user to whom an identity of the API is tied.
//
// Errors: NotFound.
func UserOfLogin(r service.Reader, login string) (*v1.User, error) {
	all, err := users.List(r, "")
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, func(u *v1.User) bool { return slices.Contains(u.Logins, login) }); i >= 0 {
		return all[i], nil
	}
	return nil, errs.E(errs.NotFound, "", "no user of batch jobs has the login %s", login).
		WithHint("use a submit host, or have an operator add it: runink user put USER --logins %s", login)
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
