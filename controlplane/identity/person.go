package identity

import (
	"crypto/sha256"
	"encoding/hex"
	"strconv"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// nameOwners maps a user's name to the person who first logged in with it. Both are digests, because a record stays for ever.
//
// Only the issuer and the subject identify a person (OpenID Connect Core 1.0, section 5.7). A provider may give a name or an
// address to somebody else, but job users, runs and the audit log all refer to names.
const nameOwners barn.Table[string] = loginPrefix + "names/"

func digestOf(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

func (s Session) person() string { return digestOf(strconv.Quote(s.Issuer) + s.Subject) }

// OwnName returns the name by which the cluster knows the session's user. It is the name from the provider, with a suffix if
// that belongs to another person.
func (s Session) OwnName(r barn.Reader) (string, error) {
	const suffixLength = 12
	person := s.person()
	for _, name := range []string{s.Name, s.Name + "#" + person[:suffixLength]} {
		if owner, isTaken, err := nameOwners.Get(r, digestOf(name)); err != nil || !isTaken || owner == person {
			return name, err
		}
	}
	return "", errs.E(errs.Denied, "log in", "the name %s belongs to another account", s.Name).WithHint("change your name at the provider")
}

// claimName makes the session's name belong to its user.
func (s Session) claimName(tx *barn.Tx) error {
	const op = "log in"
	provider, err := ReadProvider(tx)
	if err != nil {
		return err
	}
	if provider.Issuer != s.Issuer {
		return errs.E(errs.Unauthenticated, op, "%s is no longer the cluster's OpenID provider", s.Issuer).WithHint("log in again with `runink login`")
	}
	switch owner, isTaken, err := nameOwners.Get(tx, digestOf(s.Name)); {
	case err != nil || owner == s.person():
		return err
	case isTaken:
		return errs.E(errs.Conflict, op, "another account has just taken the name %s", s.Name).WithHint("log in again with `runink login`")
	}
	return nameOwners.Put(tx, digestOf(s.Name), s.person())
}

// endProviderSessions revokes the sessions of the users of a provider that is being replaced.
func endProviderSessions(tx *barn.Tx) error {
	all, err := Sessions(tx)
	if err != nil {
		return err
	}
	for _, s := range all {
		if s.Operator != "" || s.Revoked {
			continue
		}
		s.Revoked = true
		if err := barn.Put(tx, sessionPrefix+s.ID, s); err != nil {
			return err
		}
	}
	return nil
}
