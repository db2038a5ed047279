package identity

import (
	"cmp"
	"crypto/subtle"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/trust/pki"
)

// Lifetimes of API keys.
const (
	DefaultKeyLife = 30 * 24 * time.Hour
	MaxKeyLife     = 366 * 24 * time.Hour

	expiredKeyRetention = 30 * 24 * time.Hour // how long a key's record is kept after it expires
)

// KeyNetboot is the role of a netboot service's API key. The only permission of this role is to boot machines.
const KeyNetboot = "netboot"

// keyCreate stores an API key, and deletes some of the keys that expired more than expiredKeyRetention ago.
func keyCreate(tx *barn.Tx, m barn.Meta, p Key) (Key, error) {
	const op = "create API key"
	tx.Audit(map[string]string{"key": p.ID, "herd": p.Herd, "role": p.Role, "name": p.Name})
	if err := p.checkHerd(op); err != nil {
		return p, err
	}
	if _, ok := tx.Get(herdPrefix + p.Herd); !ok && p.Herd != "" {
		return p, herdNotFound(op, p.Herd)
	}
	if p.Account != "" {
		tx.Audit(map[string]string{"account": p.Account})
		a, err := ReadAccount(tx, p.Herd, p.Account)
		if err != nil {
			return p, err
		}
		if p.Role != a.Role {
			return p, errs.E(errs.Invalid, op, "a key must have the same role as its account, and account %s has role %s", a.Name, a.Role).WithField("role").
				WithHint("omit the role")
		}
	}
	if _, ok := tx.Get(keyPrefix + p.ID); ok {
		return p, errs.E(errs.Exists, op, "API key %s already exists", p.ID)
	}
	p.Created, p.By = m.Time, m.Principal
	if tx.Has(feature.KeyRenewal) {
		p.Renewed = m.Time
	}
	if err := cmp.Or(p.checkLifetime(tx, op, m.Time), p.limitToParent(tx, op, m.Time)); err != nil {
		return p, err
	}
	if p.Parent != "" {
		tx.Audit(map[string]string{"parent": p.Parent})
	}
	candidates, err := expiryCandidates[Key](tx, keyPrefix, p.ID, m.Time.Add(-expiredKeyRetention))
	if err != nil {
		return p, err
	}
	for _, o := range candidates {
		// The expiry of a netboot key may go unnoticed until the next power cut, and the key must be renewable then.
		keep := o.Role == KeyNetboot && !o.Revoked && tx.Has(feature.KeyRenewal)
		if !keep && m.Time.Sub(o.Expires) > expiredKeyRetention {
			deleteKey(tx, o)
		}
	}
	return p, barn.Put(tx, keyPrefix+p.ID, p)
}

// checkLifetime lets only a netboot key have no expiry time; see MaxIdleDays.
func (k Key) checkLifetime(tx *barn.Tx, op string, now time.Time) error {
	if k.Role == KeyNetboot && k.Expires.Equal(pki.NoExpiry()) && tx.Has(feature.KeyRenewal) {
		return nil
	}
	if life := k.Expires.Sub(now); life <= 0 || life > MaxKeyLife {
		return errs.E(errs.Invalid, op, "the key's lifetime must be positive and at most %s", MaxKeyLife).WithField("ttl_seconds")
	}
	return nil
}

// Lifetime returns the lifetime with which the key was created or last renewed.
func (k Key) Lifetime() time.Duration {
	return k.Expires.Sub(cmp.Or(k.Renewed, k.Created)).Round(time.Second)
}

// KeyRenew is the payload of CmdKeyRenew.
type KeyRenew struct {
	ID      string    `json:"id"`
	Expires time.Time `json:"expires"`
}

func keyRenew(tx *barn.Tx, m barn.Meta, p KeyRenew) (Key, error) {
	const op = "renew API key"
	k, ok, err := ReadKey(tx, p.ID)
	tx.Audit(map[string]string{"key": p.ID, "herd": k.Herd, "expires": p.Expires.UTC().Format(time.RFC3339)})
	switch {
	case err != nil:
		return k, err
	case !ok:
		return k, KeyNotFound(op, p.ID)
	case k.Revoked:
		return k, errs.E(errs.Conflict, op, "API key %s was revoked", k.ID).WithField("id").WithHint("create a new key with `runink apikey create`")
	}
	k.Expires = p.Expires
	k.Renewed = m.Time
	k.IdleDays = 0
	if err := cmp.Or(k.checkLifetime(tx, op, m.Time), k.limitToParent(tx, op, m.Time)); err != nil {
		return k, err
	}
	return k, updateKey(tx, k)
}

// KeyNotFound returns the error for an API key that does not exist, or that the caller may not see.
func KeyNotFound(op, id string) error {
	return errs.E(errs.NotFound, op, "API key %q not found", id).WithField("id").WithHint("list the keys with `runink apikey list`")
}

// deleteKey removes an API key and adds its herd to the audit record. The deletion event has no value, so the audit
// record is the only place where Event can find the herd.
func deleteKey(tx *barn.Tx, k Key) {
	tx.Delete(keyPrefix + k.ID)
	if k.Herd != "" {
		tx.Audit(map[string]string{deletedKeyDetail + k.ID: k.Herd})
	}
}

// deletedKeyDetail is the prefix of the audit details that map a deleted key's ID to its herd. It is stored, and
// must not change.
const deletedKeyDetail = "forgot "

// checkHerd checks that a netboot key has no herd, and that every other key has a herd.
func (k Key) checkHerd(op string) error {
	switch {
	case k.Role == KeyNetboot && k.Herd != "":
		return errs.E(errs.Invalid, op, "a netboot key cannot belong to a herd").WithField("herd").WithHint("omit the herd")
	case k.Role != KeyNetboot && k.Herd == "":
		return errs.E(errs.Invalid, op, "a herd is required").WithField("herd").WithHint("specify the herd that the key belongs to")
	}
	return nil
}

// KeyRevoke is the payload of CmdKeyRevoke. If Herd is set, the caller may revoke only keys of that herd.
type KeyRevoke struct {
	ID   string `json:"id"`
	Herd string `json:"herd,omitempty"`
}

func keyRevoke(tx *barn.Tx, _ barn.Meta, p KeyRevoke) (Key, error) {
	const op = "revoke API key"
	tx.Audit(map[string]string{"key": p.ID})
	k, ok, err := ReadKey(tx, p.ID)
	if err != nil {
		return k, err
	}
	if herd := cmp.Or(p.Herd, k.Herd); herd != "" && tx.Has(feature.HerdAudit) { // record the herd, because the audit log retains records per herd
		tx.Audit(map[string]string{"herd": herd})
	}
	if !ok || p.Herd != "" && k.Herd != p.Herd {
		return k, KeyNotFound(op, p.ID)
	}
	k.Revoked = true
	return k, updateKey(tx, k)
}

// AuthenticateKey returns the record of the API key that a client presented. Errors are of kind Unauthenticated, and
// do not reveal whether the ID or the secret was wrong.
func AuthenticateKey(r barn.Reader, text string, now time.Time) (Key, error) {
	const op = "authenticate"
	unknown := errs.E(errs.Unauthenticated, op, "the API key is not known to this cluster").
		WithHint("check the API key of this context, or create a new one with `runink apikey create`")
	id, hash, ok := SplitKey(text)
	if !ok {
		return Key{}, unknown
	}
	k, ok, err := ReadKey(r, id)
	if err != nil {
		return Key{}, err
	}
	if !ok || subtle.ConstantTimeCompare(k.Hash, hash) != 1 {
		return Key{}, unknown
	}
	if err := k.CheckActive(now); err != nil {
		return Key{}, err
	}
	return k, nil
}

// CheckActive returns an error of kind Unauthenticated if the key was revoked or has expired, and nil otherwise.
func (k Key) CheckActive(now time.Time) error {
	const op = "authenticate"
	switch {
	case k.Revoked:
		return errs.E(errs.Unauthenticated, op, "API key %s was revoked", k.ID)
	case now.After(k.Expires):
		return errs.E(errs.Unauthenticated, op, "API key %s expired at %s", k.ID, k.Expires.Format(time.RFC3339)).
			WithHint("ask the user who created the key to run `runink apikey renew %s`", k.ID)
	}
	return nil
}
