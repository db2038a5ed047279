package secrets

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Cluster stands for a herd where the cluster itself keeps a value. No herd can have that name.
const Cluster = "-cluster"

// Own returns a value that the cluster keeps for itself, false if there is none. It leaves no audit
// record: nobody else is given the value.
func (s *Store) Own(r Reader, path string) (value []byte, ok bool, err error) {
	rec, ok, err := read(r, Cluster, path)
	if err != nil || !ok {
		return nil, false, err
	}
	value, err = s.keys.Open(rec.Box, bound(Cluster, path, rec.Version)...)
	if err != nil {
		return nil, false, errs.Wrap("read "+path, err)
	}
	return value, true, nil
}

// OwnRevision is the log index at which such a value changed last, 0 if it never did.
func OwnRevision(r Reader, path string) uint64 {
	v, _ := r.Get(OwnKey(path))
	return v.Rev
}

// OwnKey is the Barn key of such a value, for whoever watches it.
func OwnKey(path string) string { return prefix + Cluster + "/" + path }

// KeepOwn gives a backup the cluster's present values whose paths begin with one of prefixes. It is for values that
// belong to settings which a restore leaves as they are.
func KeepOwn(backup *barn.Tx, now Reader, prefixes ...string) {
	for _, p := range prefixes {
		backup.Range(OwnKey(p), func(k string, _ barn.Value) bool { backup.Delete(k); return true })
		now.Range(OwnKey(p), func(k string, v barn.Value) bool { backup.Put(k, v.Data); return true })
	}
}
