package replica

import (
	"bytes"
	"sync"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/seal"
)

// Keyring is the key-encryption keys that this control node has, and knows which of them the cluster seals with.
type Keyring struct {
	*seal.Ring

	mu      sync.Mutex
	record  []byte // of the cluster, that sealing is from
	sealing seal.KEK
}

// Sealing returns the key that seals as of v. Denied if this node does not have it.
func (k *Keyring) Sealing(v barn.View) (seal.KEK, error) {
	record := identity.ClusterRecord(v)
	k.mu.Lock()
	defer k.mu.Unlock()
	if record != nil && bytes.Equal(record, k.record) {
		return k.sealing, nil
	}
	c, ok, err := identity.ReadCluster(v)
	if err != nil {
		return seal.KEK{}, err
	}
	if !ok { // this replica has just joined, or founds the cluster
		return k.Keys()[0], nil
	}
	kek, err := k.Key(c.KEK)
	if err != nil {
		return seal.KEK{}, err
	}
	k.record, k.sealing = record, kek
	return kek, nil
}

// Derive makes a secret of a request with each key, first with the one that seals. A request that is repeated after
// the key was replaced finds what its first attempt was answered with among the others.
func (k *Keyring) Derive(v barn.View, parts ...string) ([][]byte, error) {
	sealing, err := k.Sealing(v)
	if err != nil {
		return nil, err
	}
	out := [][]byte{sealing.Derive(parts...)}
	for _, other := range k.Keys() {
		if other.ID() != sealing.ID() {
			out = append(out, other.Derive(parts...))
		}
	}
	return out, nil
}
