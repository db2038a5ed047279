package secrets

import (
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/errs"
)

// Cluster is the pseudo herd name under which the cluster stores its own secrets. It is not a valid name for a real
// herd.
const Cluster = "-cluster"

// ClusterSecret returns one of the cluster's own secrets, or false if it does not exist. The read is not audited, because the
// value is used only by the cluster itself.
func (s *Store) ClusterSecret(r barn.Reader, path string) (value []byte, ok bool, err error) {
	rec, ok, err := read(r, Cluster, path)
	if err != nil || !ok {
		return nil, false, err
	}
	value, err = s.keys.Open(rec.Box, secretContext(Cluster, path, rec.Version)...)
	if err != nil {
		return nil, false, errs.Wrap("read "+path, err)
	}
	return value, true, nil
}

// ClusterSecretRevision returns the log index at which a cluster secret last changed, or 0 if it was never written.
func ClusterSecretRevision(r barn.Reader, path string) uint64 {
	v, _ := r.Get(ClusterSecretKey(path))
	return v.Rev
}

// ClusterSecretKey returns the Barn key of a cluster secret, for use in a watch.
func ClusterSecretKey(path string) string { return prefix + Cluster + "/" + path }

// KeepClusterSecrets replaces a backup's cluster secrets under the given path prefixes with their current values.
// Use it when a restore leaves a setting unchanged, so that the setting keeps its secrets too.
func KeepClusterSecrets(backup *barn.Tx, current barn.Reader, prefixes ...string) {
	for _, p := range prefixes {
		backup.ReplaceAll(current, ClusterSecretKey(p))
	}
}
