package apiserver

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
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/replica"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/pki"
	"github.com/runink/runink/internal/seal"
)

// rotate replaces the authority, as `runink cluster rotate authority` does.
func (c *testCluster) rotate(id string) (*v1.Authority, error) { return c.rotateBy(id, c.root) }

// rotateBy has roots sign the new authority, the newest first.
func (c *testCluster) rotateBy(id string, roots ...*pki.Authority) (*v1.Authority, error) {
	cluster := v1.NewClusterServiceClient(c.operator())
	offer, err := cluster.OfferAuthority(c.ctx(), &v1.OfferAuthorityRequest{})
	if err != nil {
		return nil, err
	}
	chain, err := pki.SignIntermediate(roots, "test", offer.GetCsr(), time.Now())
	if err != nil {
		return nil, err
	}
	return cluster.RotateAuthority(c.ctx(), &v1.RotateAuthorityRequest{
		RequestId: id, Chain: pki.DER(chain), SealedKey: offer.GetSealedKey(), Generation: offer.GetGeneration(),
	})
}

// revoked waits for the end of a rotation.
func (c *testCluster) revoked() *v1.Authority {
	c.t.Helper()
	var a *v1.Authority
	c.eventually("revoked", func() (err error) {
		a, err = v1.NewClusterServiceClient(c.operator()).GetAuthority(c.ctx(), &v1.GetAuthorityRequest{})
		if err == nil && a.GetFormer() != "" {
			err = fmt.Errorf("it waits for %v", a.GetWaitingFor())
		}
		return err
	})
	return a
}

// formerAuthorityOf opens the authority that the disk of a control node holds, as a thief would.
func formerAuthorityOf(t *testing.T, n *testNode) *pki.Authority {
	t.Helper()
	kek, err := seal.LoadRing(n.kek())
	if err != nil {
		t.Fatal(err)
	}
	data, err := os.ReadFile(n.nodeDir().Path("authority.json"))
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

// The authority is replaced while the cluster works. Afterwards neither the API nor the Raft port of any control node
// accepts what the former one signs, also after a restart, and a control node that was away comes back by itself.
func TestAuthorityIsReplaced(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	away := c.follower()
	away.stop(t)
	stolen := formerAuthorityOf(t, away)
	former := pki.CertFingerprint(stolen.Cert())

	a, err := c.rotate("rotate-authority-1")
	if err != nil {
		t.Fatal(err)
	}
	if a.GetKey() == former || a.GetFormer() != former {
		t.Errorf("after the rotation: %v, and %s was before", a, former)
	}
	if a = c.revoked(); a.GetKey() == former {
		t.Errorf("the authority is still %v", a)
	}

	forged := forgedControlNode(t, stolen)
	refused := func(when string) {
		t.Helper()
		for _, n := range c.nodes {
			if n == away {
				continue
			}
			for port, addr := range map[string]string{"Raft port": n.raft, "API": n.addr} {
				c.eventually(when+" refused by the "+port+" of "+n.name, func() error { // it has to hear of the revocation
					if handshake(addr, c, forged) == nil {
						return errors.New("a certificate from the former authority is accepted")
					}
					return nil
				})
			}
		}
	}
	refused("at once")
	leader := c.leader()
	leader.stop(t)
	c.start(leader)
	refused("after a restart")

	c.start(away)
	c.waitVoters(3)
	c.eventually("certified", func() error {
		chain, err := away.nodeDir().Chain()
		if err != nil {
			return err
		}
		if got := pki.AuthorityOf(chain); got != a.GetKey() {
			return fmt.Errorf("its certificate comes from %s, not %s", got, a.GetKey())
		}
		return nil
	})
	c.eventually("caught up", func() error {
		if got := pki.CertFingerprint(formerAuthorityOf(t, away).Cert()); got != a.GetKey() {
			return fmt.Errorf("it holds the authority %s", got)
		}
		return nil
	})
}

// A rotation that was begun is ended by the next leader.
func TestRotationOutlivesItsLeader(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	leader := c.leader()
	if _, err := c.rotate("rotate-authority-1"); err != nil {
		t.Fatal(err)
	}
	leader.stop(t)
	a := c.revoked()
	c.start(leader)
	c.waitVoters(3)
	c.eventually("certified", func() error {
		chain, err := leader.nodeDir().Chain()
		if err == nil && pki.AuthorityOf(chain) != a.GetKey() {
			err = fmt.Errorf("%s has a certificate from %s", leader.name, pki.AuthorityOf(chain))
		}
		return err
	})
	if _, err := c.rotate("rotate-authority-2"); err != nil {
		t.Errorf("another rotation: %v", err)
	}
	if got := c.revoked(); got.GetKey() == a.GetKey() {
		t.Errorf("the authority is still %v", got)
	}
}

// While the root is replaced, nodes and operators of either root are accepted, and afterwards those of the new one only.
func TestRootIsReplaced(t *testing.T) {
	c := newTestCluster(t)
	c.three()
	away := c.follower()
	away.stop(t)
	former, next := c.root, newTestCluster(t).root
	if _, err := c.rotateBy("rotate-root-1", next); !errors.Is(err, errs.Denied) {
		t.Errorf("a root that the present one did not sign: %v", err)
	}
	a, err := c.rotateBy("rotate-root-2", next, former)
	if err != nil {
		t.Fatal(err)
	}
	if pins := []string{pki.CertFingerprint(next.Cert()), pki.CertFingerprint(former.Cert())}; !slices.Equal(a.GetRoots(), pins) {
		t.Errorf("the roots are %v, not %v", a.GetRoots(), pins)
	}
	c.revoked()
	c.start(away)
	c.waitVoters(3)

	operator := func(root *pki.Authority) *tls.Certificate {
		t.Helper()
		cert, err := root.IssueOperator("alice", c.operKey.Public(), time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return pki.TLSCertificate(c.operKey, []*x509.Certificate{cert, root.Cert()})
	}
	// status asks each control node with a certificate from one root, and trusts that root only.
	status := func(root *pki.Authority) error {
		cert := operator(root)
		var all error
		for _, n := range c.nodes {
			cl := c.dial(apiclient.Config{Addresses: []string{n.addr}}, pki.ClientOptions{
				Pin: pki.CertFingerprint(root.Cert()), Certificate: func() (*tls.Certificate, error) { return cert, nil },
			})
			_, err := v1.NewClusterServiceClient(cl).Status(c.ctx(), &v1.ClusterStatusRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
			all = errors.Join(all, err)
		}
		return all
	}
	for name, root := range map[string]*pki.Authority{"former": former, "new": next} {
		c.eventually("accepted with the "+name+" root", func() error { return status(root) })
		tok := c.token(name, "worker")
		n := c.node(name, c.addrs()[:1], tok.GetToken())
		delete(c.nodes, name)
		n.cfg.Role, n.cfg.CA = "worker", pki.CertFingerprint(root.Cert())
		if _, err := apiclient.Join(c.ctx(), n.joinOptions()); err != nil {
			t.Errorf("a node that was booted with the %s root: %v", name, err)
		}
	}

	if _, err := c.rotateBy("rotate-root-3", next); err != nil {
		t.Fatal(err)
	}
	c.root, c.operCert = next, operator(next).Leaf
	c.revoked()
	c.eventually("refused with the former root", func() error {
		if status(former) == nil {
			return errors.New("it is accepted")
		}
		return nil
	})
	for _, n := range c.nodes {
		n.stop(t)
	}
	n1 := c.nodes["n1"]
	if err := Run(c.ctx(), n1.opts); !errors.Is(err, errs.Conflict) {
		t.Errorf("a control node that is booted with the former root: %v", err)
	}
	for _, n := range c.nodes {
		n.cfg.CA = c.rootPin()
		c.start(n)
	}
	c.waitVoters(3)
}

// forgedControlNode is what a thief of an authority makes: a certificate with the name of a control node and a new key.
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

// handshake returns how a port takes a client's certificate. In TLS 1.3 the client learns that with its first read.
func handshake(addr string, c *testCluster, cert *tls.Certificate) error {
	conn, err := tls.Dial("tcp", addr, pki.ClientTLS(pki.ClientOptions{
		Root: c.root.Cert(), Certificate: func() (*tls.Certificate, error) { return cert, nil },
	}))
	if err != nil {
		return err
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(500 * time.Millisecond)); err != nil {
		return err
	}
	if _, err = conn.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
		return nil // it waits for what the client has to say
	}
	return err
}

// What does not fit is refused and changes nothing, and a repeated request has its first answer.
func TestAuthorityRefusals(t *testing.T) {
	c := newTestCluster(t)
	n1 := c.node("n1", nil, "")
	n1.cfg.StateVersion = 1
	c.start(n1)
	if _, err := c.found(n1, "bootstrap-1"); err != nil {
		t.Fatal(err)
	}
	if _, err := c.rotate("rotate-1"); !errors.Is(err, errs.Conflict) || errs.HintOf(err) == "" {
		t.Errorf("in a cluster of state version 1: %v", err)
	}
	n1.stop(t)
	n1.cfg.StateVersion = 0
	c.start(n1)
	c.eventually("raised", func() error {
		st, err := v1.NewClusterServiceClient(c.operator()).Status(c.ctx(), &v1.ClusterStatusRequest{})
		if err == nil && st.GetStateVersion() != barn.StateVersion {
			err = fmt.Errorf("state version %d", st.GetStateVersion())
		}
		return err
	})

	cluster := v1.NewClusterServiceClient(c.operator())
	before, err := cluster.GetAuthority(c.ctx(), &v1.GetAuthorityRequest{})
	if err != nil {
		t.Fatal(err)
	}
	offer, err := cluster.OfferAuthority(c.ctx(), &v1.OfferAuthorityRequest{})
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
	own, err := pki.Request(c.operKey)
	if err != nil {
		t.Fatal(err)
	}
	for name, req := range map[string]*v1.RotateAuthorityRequest{
		"another root":          {Chain: sign(newTestCluster(t).root, offer.GetCsr()), SealedKey: offer.GetSealedKey()},
		"another key":           {Chain: sign(c.root, own), SealedKey: offer.GetSealedKey()},
		"a key of another kind": {Chain: sign(c.root, offer.GetCsr()), SealedKey: []byte("{}")},
		"an older offer":        {Chain: sign(c.root, offer.GetCsr()), SealedKey: offer.GetSealedKey(), Generation: 7},
	} {
		if _, err := cluster.RotateAuthority(c.ctx(), req); err == nil || errs.HintOf(err) == "" {
			t.Errorf("%s: %v (hint %q)", name, err, errs.HintOf(err))
		}
	}
	if now, err := cluster.GetAuthority(c.ctx(), &v1.GetAuthorityRequest{}); err != nil || now.GetKey() != before.GetKey() {
		t.Fatalf("a refused rotation changed the authority: %v, %v", now, err)
	}

	req := &v1.RotateAuthorityRequest{
		RequestId: apiclient.NewRequestID(), Chain: sign(c.root, offer.GetCsr()), SealedKey: offer.GetSealedKey(), Generation: offer.GetGeneration(),
	}
	first, err := cluster.RotateAuthority(c.ctx(), req)
	if err != nil {
		t.Fatal(err)
	}
	c.revoked()
	again, err := cluster.RotateAuthority(c.ctx(), req)
	if err != nil || again.GetKey() != first.GetKey() {
		t.Errorf("the same request again: %v, %v", again, err)
	}
	if got := len(c.audit(identity.CmdAuthorityReplace)); got != 2 { // the older offer, and this one
		t.Errorf("%d rotations are in the audit log", got)
	}
}
