package identity

import (
	"crypto/subtle"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Session lifetimes. A change to a user's groups takes effect when the session is renewed.
const (
	SessionLife      = 30 * time.Minute
	nonRenewableLife = 12 * time.Hour      // for sessions that cannot be renewed
	MaxSessionLife   = 30 * 24 * time.Hour // including all renewals

	expiredSessionRetention = 24 * time.Hour // how long a session's record is kept after it expires
)

const (
	sessionPrefix           = "/sessions/"
	sessionCredentialPrefix = "rs"
)

// Session is the login of a user, normally through the OpenID provider. Its credential has the form
// "rs_<id>_<secret>" and is not stored.
type Session struct {
	ID      string `json:"id"`
	Hash    []byte `json:"hash"` // SHA-256 of the secret
	Subject string `json:"subject"`
	Issuer  string `json:"issuer,omitempty"` // of an account at the provider, from state version 6 on
	// Operator is the key fingerprint of the operator who opened the session. It is empty if the session belongs to
	// an account at the provider.
	Operator  string    `json:"operator,omitempty"`
	Name      string    `json:"name"`
	Groups    []string  `json:"groups,omitempty"`
	Client    string    `json:"client,omitempty"`
	Created   time.Time `json:"created"`
	Expires   time.Time `json:"expires"`
	Renewable bool      `json:"renews,omitempty"` // the session can be renewed at the provider
	Revoked   bool      `json:"revoked,omitempty"`
}

// SessionText derives a session's credential, ID and hash from seed, like TokenText.
func SessionText(seed []byte) (text, id string, hash []byte) {
	return newCredential(sessionCredentialPrefix, seed)
}

// IsSession reports whether a credential that a client presented is for a session rather than an API key.
func IsSession(text string) bool {
	_, _, ok := splitCredential(sessionCredentialPrefix, text)
	return ok
}

// ReadSession returns a session.
func ReadSession(r barn.Reader, id string) (Session, bool, error) {
	return barn.Get[Session](r, sessionPrefix+id)
}

// Sessions returns all stored sessions, sorted by ID.
func Sessions(r barn.Reader) ([]Session, error) { return barn.List[Session](r, sessionPrefix) }

// AuthenticateSession returns the session for a credential that a client presented. Errors are of kind
// Unauthenticated.
func AuthenticateSession(r barn.Reader, text string, now time.Time) (Session, error) {
	unknown := errs.E(errs.Unauthenticated, "authenticate", "the session is not known to this cluster").WithHint("log in again with `runink login`")
	id, hash, ok := splitCredential(sessionCredentialPrefix, text)
	if !ok {
		return Session{}, unknown
	}
	s, ok, err := ReadSession(r, id)
	if err != nil {
		return Session{}, err
	}
	if !ok || subtle.ConstantTimeCompare(s.Hash, hash) != 1 {
		return Session{}, unknown
	}
	return s, s.Revalidate(r, now)
}

// checkOperator returns an error if the session was opened by an operator who has since been revoked.
func (s Session) checkOperator(r barn.Reader) error {
	if s.Operator == "" {
		return nil
	}
	if revocation, ok, err := Revoked(r, s.Operator); err != nil {
		return err
	} else if ok {
		return errs.E(errs.Unauthenticated, "authenticate", "the key of operator %s was revoked: %s", s.Name, revocation.Reason)
	}
	return nil
}

// Revalidate returns an error if a previously authenticated session is no longer valid, because it has ended or its
// operator was revoked.
func (s Session) Revalidate(r barn.Reader, now time.Time) error {
	if err := s.CheckActive(now); err != nil {
		return err
	}
	return s.checkOperator(r)
}

// CheckActive returns an error of kind Unauthenticated if the session was revoked or has expired, and nil otherwise.
func (s Session) CheckActive(now time.Time) error {
	reason := ""
	switch {
	case s.Revoked:
		reason = "was revoked"
	case now.After(s.Expires):
		reason = "expired at " + s.Expires.Format(time.RFC3339)
	default:
		return nil
	}
	return errs.E(errs.Unauthenticated, "authenticate", "the session of %s %s", s.Name, reason).WithHint("log in again with `runink login`")
}

// sessionPut records a new or renewed session. A renewal changes only the user's name, the groups and the expiry
// time.
func sessionPut(tx *barn.Tx, m barn.Meta, p Session) (Session, error) {
	const op = "log in"
	tx.Audit(map[string]string{"session": p.ID, "user": p.Name, "client": p.Client})
	old, ok, err := ReadSession(tx, p.ID)
	switch {
	case err != nil:
		return p, err
	case !ok:
		p.Created = m.Time
	case old.Revoked:
		return p, old.CheckActive(m.Time)
	case old.Subject != p.Subject || subtle.ConstantTimeCompare(old.Hash, p.Hash) != 1:
		return p, errs.E(errs.Conflict, op, "session %s belongs to another user", p.ID)
	default:
		p.Created, p.Client = old.Created, old.Client
	}
	if p.Issuer != "" {
		tx.Audit(map[string]string{"issuer": p.Issuer, "subject": p.Subject})
		if err := p.claimName(tx); err != nil {
			return p, err
		}
	}
	p.Revoked = false
	p.Expires = m.Time.Add(SessionLife)
	if !p.Renewable {
		p.Expires = p.Created.Add(nonRenewableLife)
	}
	if maxExpiry := p.Created.Add(MaxSessionLife); p.Expires.After(maxExpiry) {
		p.Expires = maxExpiry
	}
	if !p.Expires.After(m.Time) {
		return p, p.CheckActive(m.Time.Add(time.Nanosecond))
	}
	candidates, err := expiryCandidates[Session](tx, sessionPrefix, p.ID, m.Time.Add(-expiredSessionRetention))
	if err != nil {
		return p, err
	}
	for _, o := range candidates {
		if m.Time.Sub(o.Expires) > expiredSessionRetention {
			tx.Delete(sessionPrefix + o.ID)
		}
	}
	return p, barn.Put(tx, sessionPrefix+p.ID, p)
}

// SessionRevoke is the payload of CmdSessionRevoke. If Subject is set, the caller may revoke only sessions of that
// subject.
type SessionRevoke struct {
	ID      string `json:"id"`
	Subject string `json:"subject,omitempty"`
}

func sessionRevoke(tx *barn.Tx, _ barn.Meta, p SessionRevoke) (struct{}, error) {
	tx.Audit(map[string]string{"session": p.ID})
	s, ok, err := ReadSession(tx, p.ID)
	if err != nil {
		return struct{}{}, err
	}
	if !ok || p.Subject != "" && s.Subject != p.Subject {
		return struct{}{}, errs.E(errs.NotFound, "end session", "session %q not found", p.ID).WithField("id").WithHint("list the sessions with `runink auth sessions`")
	}
	s.Revoked = true
	return struct{}{}, barn.Put(tx, sessionPrefix+s.ID, s)
}
