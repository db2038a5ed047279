package identity

import (
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// A key that another key has created is that key's child, and never outlasts it. The commands keep this true in the records,
// so that authentication reads only one record, and a list shows the real expiry time.

// limitToParent shortens the lifetime of a new or renewed key to that of its parent.
func (k *Key) limitToParent(r barn.Reader, op string, now time.Time) error {
	if k.Parent == "" {
		return nil
	}
	parent, ok, err := ReadKey(r, k.Parent)
	switch {
	case err != nil:
		return err
	case !ok || !parent.mayHaveChildren():
		return errs.E(errs.Conflict, op, "the key ends with API key %s, which is no longer an admin's key", k.Parent).
			WithHint("create a new key with `runink apikey create`")
	case !parent.Expires.After(now):
		return errs.E(errs.Conflict, op, "the key ends with API key %s, which has expired", k.Parent).
			WithHint("first run `runink apikey renew %s`", k.Parent)
	case k.Expires.After(parent.Expires):
		k.Expires = parent.Expires
	}
	return nil
}

// mayHaveChildren is false once the key has lost the permission with which it creates keys.
func (k Key) mayHaveChildren() bool { return !k.Revoked && k.Role == "admin" }

// limitDescendants revokes or shortens the descendants of keys that have changed. All of them are in one herd.
func limitDescendants(tx *barn.Tx, changed ...Key) error {
	if len(changed) == 0 {
		return nil
	}
	all, err := KeysOf(tx, changed[0].Herd)
	if err != nil {
		return err
	}
	children := map[string][]Key{}
	for _, k := range all {
		children[k.Parent] = append(children[k.Parent], k)
	}
	for queue := changed; len(queue) > 0; queue = queue[1:] {
		parent := queue[0]
		for _, child := range children[parent.ID] {
			switch {
			case child.Revoked:
				continue
			case !parent.mayHaveChildren():
				child.Revoked = true
			case child.Expires.After(parent.Expires):
				child.Expires = parent.Expires
			default:
				continue
			}
			if err := barn.Put(tx, keyPrefix+child.ID, child); err != nil {
				return err
			}
			queue = append(queue, child)
		}
	}
	return nil
}

// updateKey stores a key that has changed.
func updateKey(tx *barn.Tx, k Key) error {
	if err := barn.Put(tx, keyPrefix+k.ID, k); err != nil {
		return err
	}
	return limitDescendants(tx, k)
}
