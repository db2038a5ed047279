package replica

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/pki"
	"github.com/runink/runink/internal/seal"
)

// A rotation of the key-encryption key seals a former authority of slices anew. The node's own copy follows: without
// the old key it could not start.
func TestIssuerLearnsWhatWasSealedAnew(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	old, err := seal.NewKEK()
	check(err)
	present, err := seal.NewKEK()
	check(err)
	dir := t.TempDir()
	file := filepath.Join(dir, "kek")
	check(seal.SaveRing(file, old, present))
	ring, err := seal.LoadRing(file)
	check(err)
	nodeDir := pki.NodeDir(filepath.Join(dir, "node"))
	key, err := nodeDir.Key()
	check(err)
	root, err := pki.NewRoot("test", time.Now())
	check(err)
	ca, err := pki.NewKey()
	check(err)
	csr, err := pki.Request(ca)
	check(err)
	chain, err := pki.SignIntermediate([]*pki.Authority{root}, "test", csr, time.Now())
	check(err)
	slices, err := pki.NewSliceAuthority("test", time.Now())
	check(err)
	sealed := func(kek seal.KEK) SealedAuthorities {
		s, err := SealAuthorities(kek, "id", &pki.Authority{Key: ca, Chain: chain}, slices)
		check(err)
		return s
	}
	s := sealed(present)
	c := identity.Cluster{
		ID: "id", KEK: present.ID(), Generation: 5, Chain: s.Chain, CAKey: s.Key, SliceCA: s.SliceCA, SliceKey: s.SliceKey,
		Former: []identity.Former{{Key: "former", Until: 9, SliceCA: s.SliceCA, SliceKey: sealed(old).SliceKey}},
	}
	i, err := NewIssuer(nodeDir, ring, key, "n1")
	check(err)
	check(i.learn(c))
	c.Former[0].SliceKey = sealed(present).SliceKey
	check(i.learn(c))
	check(ring.Drop(old.ID()))
	if _, err := NewIssuer(nodeDir, ring, key, "n1"); err != nil {
		t.Errorf("the next start: %v", err)
	}
}

// Runs keep to the authority of slices that they began with.
func TestSlicesOfARunTrustTheSame(t *testing.T) {
	before, then, now := &pki.Authority{}, &pki.Authority{}, &pki.Authority{}
	i := &Issuer{known: authorities{slice: now, former: []formerAuthority{{until: 10, slice: before}, {until: 20, slice: then}}}}
	for submitted, want := range map[uint64]*pki.Authority{9: before, 10: then, 19: then, 20: now, 99: now} {
		if got, err := i.slices(submitted); got != want || err != nil {
			t.Errorf("a run of index %d has another authority, %v", submitted, err)
		}
	}
}
