package pki

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"testing"
	"time"
)

func TestOnlyReplicasAcceptAnExpiredCA(t *testing.T) {
	h, key := newTestCAs(t), newKey(t)
	now := func() time.Time { return epoch.Add(IntermediateLife + time.Hour) }
	roots := func() ([]*x509.Certificate, error) { return h.root.Chain, nil }
	accept := func(Identity, []*x509.Certificate) error { return nil }
	replica, _ := ReplicaTLS(roots, nil, now, accept)
	worker, _ := MutualTLS(roots, nil, now, accept)
	for _, issued := range []time.Time{epoch, epoch.Add(IntermediateLife - time.Hour)} {
		for _, control := range []bool{false, true} {
			peer := tls.ConnectionState{PeerCertificates: h.node(t, "n1", control, key, issued)}
			if err := replica.VerifyConnection(peer); (err == nil) != (control && issued.After(epoch)) {
				t.Errorf("issued at %v, control %t: a replica returns %v", issued, control, err)
			}
			if err := worker.VerifyConnection(peer); !errors.Is(err, ErrExpired) {
				t.Errorf("issued at %v, control %t: a worker returns %v", issued, control, err)
			}
		}
	}
}

func TestCAMustHaveItsSignedExpiryTime(t *testing.T) {
	h, key := newTestCAs(t), newKey(t)
	chain := h.node(t, "n1", true, key, epoch)
	changed := *chain[1]
	changed.NotAfter = chain[0].NotAfter
	chain = slices.Insert(chain, 1, must[*x509.Certificate](t)(newTestCAs(t).root.issue(&changed, changed.PublicKey)))
	if id, err := Verify(chain, h.root.Cert(), x509.ExtKeyUsageClientAuth, epoch); err == nil {
		t.Errorf("%v was accepted", id)
	}
}
