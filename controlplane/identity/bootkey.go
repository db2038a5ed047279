package identity

import (
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/trust/pki"
)

// A boot server must work after any time without power, and after the restore of any backup, which no renewal ahead of an expiry
// time could ensure. So its key gets an expiry time only after the cluster has run for MaxIdleDays without a use of the key.
const (
	MaxIdleDays  = 60
	idleKeyGrace = 30 * 24 * time.Hour
)

// KeyUse is the payload of CmdKeyUse. It reports that a netboot key was used, or else that it was idle for a day.
type KeyUse struct {
	ID     string `json:"id"`
	IsUsed bool   `json:"used,omitempty"`
}

// Changes reports whether the command would change the key. It never changes an expiry time that a person has chosen.
func (u KeyUse) Changes(k Key, now time.Time) bool {
	if k.Role != KeyNetboot || k.CheckActive(now) != nil {
		return false
	}
	if u.IsUsed {
		return k.IdleDays > 0
	}
	return k.Expires.Equal(pki.NoExpiry())
}

func keyUse(tx *barn.Tx, m barn.Meta, p KeyUse) (struct{}, error) {
	k, _, err := ReadKey(tx, p.ID)
	tx.Audit(map[string]string{"key": p.ID})
	if err != nil || !p.Changes(k, m.Time) {
		return struct{}{}, err
	}
	if p.IsUsed {
		k.IdleDays, k.Expires = 0, pki.NoExpiry()
	} else if k.IdleDays++; k.IdleDays >= MaxIdleDays {
		k.Renewed, k.Expires = m.Time, m.Time.Add(idleKeyGrace)
	}
	tx.Audit(map[string]string{"expires": k.Expires.UTC().Format(time.RFC3339)})
	return struct{}{}, barn.Put(tx, keyPrefix+k.ID, k)
}
