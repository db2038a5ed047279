package apiserver_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/apiserver"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// rotateCA replaces the CA, as `runink cluster rotate authority` does.
func rotateCA(c *inprocess.Cluster, id string) (*v1.Authority, error) {
	return rotateWithRoots(c, id, c.Root)
}

// rotateWithRoots replaces the CA with one that is signed by roots, which are given newest first.
func rotateWithRoots(c *inprocess.Cluster, id string, roots ...*pki.Authority) (*v1.Authority, error) {
	cluster := v1.NewClusterServiceClient(c.Operator())
	offer, err := cluster.OfferAuthority(c.Context(), &v1.OfferAuthorityRequest{})
	if err != nil {
		return nil, err
	}
	chain, err := pki.SignIntermediate(roots, "test", offer.GetCsr(), time.Now())
	if err != nil {
		return nil, err
	}
	return cluster.RotateAuthority(c.Context(), &v1.RotateAuthorityRequest{
		RequestId: id, Chain: pki.DER(chain), SealedKey: offer.GetSealedKey(), Generation: offer.GetGeneration(),
	})
}

// waitRevoked waits until a CA rotation has finished, which is when the old CA is revoked.
func waitRevoked(c *inprocess.Cluster) *v1.Authority {
	c.T.Helper()
	var a *v1.Authority
	c.Eventually("revoked", func() (err error) {
		a, err = v1.NewClusterServiceClient(c.Operator()).GetAuthority(c.Context(), &v1.GetAuthorityRequest{})
		if err == nil && a.GetFormer() != "" {
			err = fmt.Errorf("the rotation is waiting for %v", a.GetWaitingFor())
		}
		return err
	})
	return a
}

// authorityOnDisk unseals the CA on a control node's disk, as someone who stole the disk could.
func authorityOnDisk(t *testing.T, n *inprocess.Node) *pki.Authority {
	t.Helper()
	kek, err := seal.LoadRing(n.KEKFile())
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(n.NodeDir().Path("authority.json"))
	if err != nil {
		t.Fatal(err)
	}
	var s replica.SealedAuthorities
	if err := json.Unmarshal(data, &s); err != nil {
		t.Fatal(err)
	}
	a, err := replica.UnsealAuthority(kek, s.Key, replica.CAContext(s.ClusterID), s.Chain)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// The CA is replaced while the cluster is running. Afterwards no control node accepts certificates from the old CA
// on its API or Raft port, even after a restart. A control node that was offline rejoins automatically.
func TestAuthorityIsReplaced(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	c.StartThreeVoters()
	offline := c.Follower()
	offline.Stop(t)
	stolen := authorityOnDisk(t, offline)
	former := pki.CertFingerprint(stolen.Cert())

	a, err := rotateCA(c, "rotate-authority-1")
	if err != nil {
		t.Fatal(err)
	}
	if a.GetKey() == former || a.GetFormer() != former {
		t.Errorf("after the rotation: got %v; the previous CA was %s", a, former)
	}
	if a = waitRevoked(c); a.GetKey() == former {
		t.Errorf("the CA is still %v", a)
	}

	forged := forgedControlNode(t, stolen)
	waitForgedRejected := func(when string) {
		t.Helper()
		for _, n := range c.Nodes {
			if n == offline {
				continue
			}
			for port, addr := range map[string]string{"Raft port": n.Raft, "API": n.Addr} {
				c.Eventually(when+" refused by the "+port+" of "+n.Name, func() error { // the node must first learn about the revocation
					if handshake(addr, c, forged) == nil {
						return errors.New("a certificate from the old CA is accepted")
					}
					return nil
				})
			}
		}
	}
	waitForgedRejected("at once")
	leader := c.Leader()
	leader.Stop(t)
	c.StartNode(leader)
	waitForgedRejected("after a restart")

	c.StartNode(offline)
	c.WaitVoters(3)
	c.Eventually("certified", func() error {
		chain, err := offline.NodeDir().Chain()
		if err != nil {
			return err
		}
		if got := pki.AuthorityOf(chain); got != a.GetKey() {
			return fmt.Errorf("certificate issued by %s, want %s", got, a.GetKey())
		}
		return nil
	})
	c.Eventually("caught up", func() error {
		if got := pki.CertFingerprint(authorityOnDisk(t, offline).Cert()); got != a.GetKey() {
			return fmt.Errorf("the node still has CA %s", got)
		}
		return nil
	})
}

// The next leader finishes a rotation that its predecessor started.
func TestRotationOutlivesItsLeader(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	c.StartThreeVoters()
	leader := c.Leader()
	if _, err := rotateCA(c, "rotate-authority-1"); err != nil {
		t.Fatal(err)
	}
	leader.Stop(t)
	a := waitRevoked(c)
	c.StartNode(leader)
	c.WaitVoters(3)
	c.Eventually("certified", func() error {
		chain, err := leader.NodeDir().Chain()
		if err == nil && pki.AuthorityOf(chain) != a.GetKey() {
			err = fmt.Errorf("%s has a certificate from %s", leader.Name, pki.AuthorityOf(chain))
		}
		return err
	})
	if _, err := rotateCA(c, "rotate-authority-2"); err != nil {
		t.Errorf("second rotation: %v", err)
	}
	if got := waitRevoked(c); got.GetKey() == a.GetKey() {
		t.Errorf("the CA is still %v", got)
	}
}

// While the root CA is being replaced, the cluster accepts nodes and operators that use either root. Afterwards it
// accepts only those that use the new root.
func TestRootIsReplaced(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	c.StartThreeVoters()
	offline := c.Follower()
	offline.Stop(t)
	former, next := c.Root, inprocess.New(t).Root
	if _, err := rotateWithRoots(c, "rotate-root-1", next); !errors.Is(err, errs.Denied) {
		t.Errorf("root that the current root did not sign: got %v, want Denied", err)
	}
	a, err := rotateWithRoots(c, "rotate-root-2", next, former)
	if err != nil {
		t.Fatal(err)
	}
	if pins := []string{pki.CertFingerprint(next.Cert()), pki.CertFingerprint(former.Cert())}; !slices.Equal(a.GetRoots(), pins) {
		t.Errorf("roots are %v, want %v", a.GetRoots(), pins)
	}
	waitRevoked(c)
	c.StartNode(offline)
	c.WaitVoters(3)

	operator := func(root *pki.Authority) *tls.Certificate {
		t.Helper()
		cert, err := root.IssueOperator("alice", c.OperatorKey.Public(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return pki.TLSCertificate(c.OperatorKey, []*x509.Certificate{cert, root.Cert()})
	}
	// status queries each control node with a certificate from one root, and trusts only that root.
	status := func(root *pki.Authority) error {
		cert := operator(root)
		var all error
		for _, n := range c.Nodes {
			cl := c.Dial(apiclient.Config{Addresses: []string{n.Addr}}, pki.ClientOptions{
				Pin: pki.CertFingerprint(root.Cert()), Certificate: func() (*tls.Certificate, error) { return cert, nil },
			})
			_, err := v1.NewClusterServiceClient(cl).Status(c.Context(), &v1.ClusterStatusRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
			all = errors.Join(all, err)
		}
		return all
	}
	for name, root := range map[string]*pki.Authority{"former": former, "new": next} {
		c.Eventually("accepted with the "+name+" root", func() error { return status(root) })
		tok := c.CreateToken(name, "worker")
		n := c.NewNode(name, c.Addrs()[:1], tok.GetToken())
		delete(c.Nodes, name)
		n.Config.Role, n.Config.CA = "worker", pki.CertFingerprint(root.Cert())
		if _, err := apiclient.Join(c.Context(), n.JoinOptions()); err != nil {
			t.Errorf("join of a node booted with the %s root: %v", name, err)
		}
	}

	if _, err := rotateWithRoots(c, "rotate-root-3", next); err != nil {
		t.Fatal(err)
	}
	c.Root, c.OperatorCert = next, operator(next).Leaf
	waitRevoked(c)
	c.Eventually("refused with the former root", func() error {
		if status(former) == nil {
			return errors.New("the old root is still accepted")
		}
		return nil
	})
	for _, n := range c.Nodes {
		n.Stop(t)
	}
	n1 := c.Nodes["n1"]
	if err := apiserver.Run(c.Context(), n1.Options); !errors.Is(err, errs.Conflict) {
		t.Errorf("control node booted with the old root: got %v, want Conflict", err)
	}
	for _, n := range c.Nodes {
		n.Config.CA = c.RootPin()
		c.StartNode(n)
	}
	c.WaitVoters(3)
}

// forgedControlNode returns a certificate that a stolen CA could issue: a control node's name with a new key.
func forgedControlNode(t *testing.T, a *pki.Authority) *tls.Certificate {
	t.Helper()
	key, err := pki.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	chain, err := replica.IssueNode(a, pki.NodeNames{Name: "n1", Control: true}, &key.PublicKey, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return pki.TLSCertificate(key, chain)
}

// handshake returns an error if the port rejects the client certificate. In TLS 1.3, the client learns this only on
// its first read.
func handshake(addr string, c *inprocess.Cluster, cert *tls.Certificate) error {
	conn, err := tls.Dial("tcp", addr, pki.ClientTLS(pki.ClientOptions{
		Root: c.Root.Cert(), Certificate: func() (*tls.Certificate, error) { return cert, nil },
	}))
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(500 * time.Millisecond)); err != nil {
		return err
	}
	if _, err = conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		return nil // the server accepted the certificate and is waiting for a request
	}
	return err
}

// Invalid rotation requests are rejected and change nothing, and a repeated request returns its original response.
func TestInvalidCARotations(t *testing.T) {
	c := inprocess.New(t)
	c.Bootstrap()
	cluster := v1.NewClusterServiceClient(c.Operator())
	before, err := cluster.GetAuthority(c.Context(), &v1.GetAuthorityRequest{})
	if err != nil {
		t.Fatal(err)
	}
	offer, err := cluster.OfferAuthority(c.Context(), &v1.OfferAuthorityRequest{})
	if err != nil {
		t.Fatal(err)
	}
	sign := func(root *pki.Authority, csr []byte) [][]byte {
		t.Helper()
		a, err := root.SignIntermediate("test", csr, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return pki.DER(a.Chain)
	}
	own, err := pki.Request(c.OperatorKey)
	if err != nil {
		t.Fatal(err)
	}
	for name, req := range map[string]*v1.RotateAuthorityRequest{
		"another root":          {Chain: sign(inprocess.New(t).Root, offer.GetCsr()), SealedKey: offer.GetSealedKey()},
		"another key":           {Chain: sign(c.Root, own), SealedKey: offer.GetSealedKey()},
		"a key of another kind": {Chain: sign(c.Root, offer.GetCsr()), SealedKey: []byte("{}")},
		"an older offer":        {Chain: sign(c.Root, offer.GetCsr()), SealedKey: offer.GetSealedKey(), Generation: 7},
	} {
		if _, err := cluster.RotateAuthority(c.Context(), req); err == nil || errs.HintOf(err) == "" {
			t.Errorf("%s: %v (hint %q)", name, err, errs.HintOf(err))
		}
	}
	if now, err := cluster.GetAuthority(c.Context(), &v1.GetAuthorityRequest{}); err != nil || now.GetKey() != before.GetKey() {
		t.Fatalf("a rejected rotation changed the CA: %v, %v", now, err)
	}

	req := &v1.RotateAuthorityRequest{
		RequestId: apiclient.NewRequestID(), Chain: sign(c.Root, offer.GetCsr()), SealedKey: offer.GetSealedKey(), Generation: offer.GetGeneration(),
	}
	first, err := cluster.RotateAuthority(c.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	waitRevoked(c)
	again, err := cluster.RotateAuthority(c.Context(), req)
	if err != nil || again.GetKey() != first.GetKey() {
		t.Errorf("repeated request = %v, %v; want the original response", again, err)
	}
	if got := len(c.Audit(identity.CmdAuthorityReplace)); got != 2 { // the request with the stale offer, and the successful rotation
		t.Errorf("the audit log has %d rotations, want 2", got)
	}
}
