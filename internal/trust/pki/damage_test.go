package pki

import (
	"bytes"
	"crypto/ecdsa"
	"errors"
	"os"
	"reflect"
	"testing"

	"github.com/runink/runink/internal/errs"
)

// A flipped bit is either reported, or changes nothing.
func TestFlippedBitsInTheIdentity(t *testing.T) {
	d, cas := NodeDir(t.TempDir()), newTestCAs(t)
	key := must[*ecdsa.PrivateKey](t)(d.Key())
	want := Member{Cluster: "c1", ClusterID: "17", Node: "n1", Role: "worker", Prefix: "fd00::/64", ClusterPrefix: "fd00::/48", SliceCA: []byte("der")}
	if err := errors.Join(d.SaveChain(cas.node(t, "n1", false, key, epoch)), d.SaveMember(want)); err != nil {
		t.Fatal(err)
	}
	write := func(name string, data []byte) {
		if err := os.WriteFile(d.Path(name), data, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, name := range []string{"member.json", "key.pem"} {
		intact := must[[]byte](t)(os.ReadFile(d.Path(name)))
		for at := range intact {
			data := bytes.Clone(intact)
			data[at] ^= 1 << (at % 7)
			write(name, data)
			got, err := d.MemberOf("c1", "n1", CertFingerprint(cas.root.Cert()))
			if errors.Is(err, errs.Corrupt) && errs.HintOf(err) != "" {
				continue
			}
			got.Checksum = ""
			if err != nil || !reflect.DeepEqual(got, want) || !key.Equal(must[*ecdsa.PrivateKey](t)(d.Key())) {
				t.Fatalf("damage at offset %d of %s is not reported: %+v, %v", at, name, got, err)
			}
		}
		write(name, intact)
	}
}
