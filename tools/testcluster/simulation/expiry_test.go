package simulation

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/doctor"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

const (
	day  = 24 * time.Hour
	year = 365 * day
)

// Everything is switched off until some time before or after a credential's expiry. There is only one clock, so it
// cannot jump under running nodes; instead, they may start just before the expiry.
//
//test:covers controlplane/identity controlplane/replica controlplane/services/rights internal/trust/pki
func TestYearsPass(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	forSeeds(t, 15, func(c *cluster) {
		born := time.Now()
		c.start(3, 1)
		defer c.oracle.disrupt()()
		keyLife := pick(c.random, []time.Duration{0, 90 * day})
		r := c.newWorkload().newRack(keyLife)
		r.admit(r.mac.String(), r.machine.name)
		r.settle()
		c.renewOperator()

		ends := []time.Duration{pki.RootLife, pki.IntermediateLife, pki.IntermediateLife, pki.OperatorLife, 90 * day}
		offsets := []time.Duration{-21 * day, time.Hour + upTo(c.random, year), -40 * time.Second}
		end := ends[c.seed%5]
		r.switchAllOffUntil(born.Add(end + offsets[c.seed%3]))
		r.pass(time.Minute)

		var want []string
		if keyLife > 0 {
			want = append(want, "apikey renew")
		}
		if time.Now().After(c.operator.Leaf.NotAfter) { // doctor finds this without the cluster
			c.renewOperator()
		} else if end == pki.OperatorLife && c.seed%2 == 1 {
			c.rotateRoot() // also renews the certificate
		} else if end == pki.OperatorLife {
			want = append(want, "operator renew")
		}
		if end >= pki.IntermediateLife {
			want = append(want, "cluster rotate authority")
		}
		if end == pki.RootLife {
			want = append(want, "cluster rotate root")
		}
		r.settle(want...)
	})
}

func TestExternalCertificateIsChecked(t *testing.T) {
	forSeeds(t, 1, func(c *cluster) {
		c.start(1, 0)
		for range 12 {
			left := pick(c.random, []time.Duration{0, health.ExpiryWarning}) + pick(c.random, []time.Duration{-10 * time.Second, time.Hour})
			cert, key := inprocess.SelfSignedPair(c.t, "runink.test", time.Now().Add(20*time.Second+left))
			_, err := v1.NewClusterServiceClient(c.api).SetAddress(c.t.Context(), &v1.SetAddressRequest{Url: "https://runink.test", Certificate: cert, Key: key})
			c.must(err)
			time.Sleep(20 * time.Second)
			f := c.findingOf("certificates")
			if strings.HasPrefix(f.Command, "runink cluster address") != (left < health.ExpiryWarning) || (f.Result == doctor.Lacking) != (left < 0) {
				c.violation("with %v left, doctor says %+v", left, f)
			}
		}
	})
}

func (r *rack) switchAllOffUntil(t time.Time) {
	r.stopServer()
	r.stopMachine()
	r.switchNodesOffUntil(t, r.startServer, r.startMachine)
}

// switchNodesOffUntil is the cheap way to let days pass. It then starts the nodes and calls restart, in a random order.
func (c *cluster) switchNodesOffUntil(t time.Time, restart ...func()) {
	c.faults++
	for _, n := range c.controls {
		restart = append(restart, c.switchOff(n).run)
	}
	for _, n := range c.workers {
		restart = append(restart, c.switchOff(n).run)
	}
	c.must(errors.Join(c.api.Close(), c.login.Close()))
	c.sleepUntil(t)
	repairs(shuffled(c.random, restart)).run()
	c.api = c.dialAsOperator()
}

// sleepUntil must be called only while no node is on.
func (c *cluster) sleepUntil(t time.Time) {
	c.skipped.Store(int64(time.Until(t)))
	time.Sleep(time.Until(t))
}

func (c *cluster) reissueOperator() {
	cert, err := c.root.IssueOperator("alice", c.operator.Leaf.PublicKey, time.Now())
	c.must(err)
	c.must(c.api.Close())
	c.operator = &tls.Certificate{Certificate: [][]byte{cert.Raw, c.root.Cert().Raw}, PrivateKey: c.operator.PrivateKey, Leaf: cert}
	c.api = c.dialAsOperator()
}

// renewOperator follows `runink operator renew`.
func (c *cluster) renewOperator() {
	c.reissueOperator()
	cert := c.operator.Leaf
	_, err := call(c.t.Context(), v1.NewIdentityServiceClient(c.api).PutOperator, &v1.PutOperatorRequest{
		Name: "alice", Key: pki.CertFingerprint(cert), Expires: timestamppb.New(cert.NotAfter),
	})
	c.must(err)
}

// rotateAuthority follows `runink cluster rotate authority`.
func (c *cluster) rotateAuthority(roots ...*pki.Authority) {
	ctx, api := c.t.Context(), v1.NewClusterServiceClient(c.api)
	offer, err := call(ctx, api.OfferAuthority, &v1.OfferAuthorityRequest{})
	c.must(err)
	chain, err := pki.SignIntermediate(roots, clusterName, offer.Csr, time.Now())
	c.must(err)
	_, err = call(ctx, api.RotateAuthority, &v1.RotateAuthorityRequest{Chain: pki.DER(chain), SealedKey: offer.SealedKey, Generation: offer.Generation})
	c.must(err)
	c.await("the old CA's revocation", func(ctx context.Context) error {
		a, err := api.GetAuthority(ctx, &v1.GetAuthorityRequest{})
		if a.GetFormer() != "" {
			return fmt.Errorf("it waits for %v", a.WaitingFor)
		}
		return err
	})
}

// rotateRoot follows `runink cluster rotate root`.
func (c *cluster) rotateRoot() {
	next, err := pki.NewRoot(clusterName, time.Now())
	c.must(err)
	c.rotateAuthority(next, c.root)
	c.root = next
	c.reissueOperator()
}
