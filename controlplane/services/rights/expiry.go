package rights

import (
	"cmp"
	"context"
	"crypto/x509"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/address"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/trust/pki"
)

const week = 7 * day

// credential is something with an expiry time that a person has to renew. docs/operate/expiry.md lists them all.
type credential struct {
	name    string
	expires time.Time
	notice  time.Duration // zero means health.ExpiryWarning
	vital   bool          // its expiry breaks the cluster, and not only one client
	advice  string
	command string
}

// Checks implements service.Checker.
func (i *server) Checks() []service.Check {
	return []service.Check{
		expiryCheck("certificates", clusterCertificates),
		expiryCheck("certificates", i.addressCertificate),
		expiryCheck("API keys", apiKeys),
	}
}

func expiryCheck(name string, list func(barn.View) ([]credential, error)) service.Check {
	return service.Check{Name: name, Run: func(_ context.Context, v barn.View) (problems []*v1.HealthProblem, err error) {
		all, err := list(v)
		for _, c := range all {
			if time.Until(c.expires) < cmp.Or(c.notice, health.ExpiryWarning) {
				problems = append(problems, c.problem())
			}
		}
		return problems, err
	}}
}

func (c credential) problem() *v1.HealthProblem {
	p := &v1.HealthProblem{Severity: health.Warning, Subject: c.name, Advice: c.advice, Command: c.command}
	verb := " expires at "
	if time.Now().After(c.expires) {
		verb = " expired at "
		if c.vital {
			p.Severity = health.Critical
		}
	}
	p.Reason = c.name + verb + c.expires.UTC().Format(time.RFC3339)
	return p
}

const withRootKey = "on the machine that has root.key, run"

// clusterCertificates returns the certificates of the CAs and the operators.
func clusterCertificates(v barn.View) ([]credential, error) {
	c, ok, err := identity.ReadCluster(v)
	if err != nil || !ok {
		return nil, err
	}
	chain, err := pki.ParseChain(c.Chain)
	if err != nil {
		return nil, err
	}
	sliceCA, err := x509.ParseCertificate(c.SliceCA)
	if err != nil {
		return nil, err
	}
	root := pki.Roots(chain)[0]
	all := []credential{
		{name: "the root CA", expires: root.NotAfter, advice: withRootKey, command: "runink cluster rotate root"},
		{name: "the node CA", expires: chain[0].NotAfter, vital: true, advice: withRootKey, command: "runink cluster rotate authority"},
		{name: "the slice CA", expires: sliceCA.NotAfter, vital: true, advice: withRootKey, command: "runink cluster rotate authority"},
	}
	for _, f := range c.FormerCAs {
		former, err := x509.ParseCertificate(f.SliceCA)
		if err != nil {
			return nil, err
		}
		all = append(all, credential{
			name: "the former slice CA " + pki.CertFingerprint(former), expires: former.NotAfter,
			advice: "stop the runs that are older than the last rotation, and submit them again", command: "runink stop RUN",
		})
	}
	operators, err := identity.Operators(v)
	for _, o := range operators {
		if !o.Revoked {
			all = append(all, operatorCertificate(o, c, root))
		}
	}
	return all, err
}

func operatorCertificate(o identity.Operator, c identity.Cluster, root *x509.Certificate) credential {
	cert := credential{name: "the certificate of operator " + o.Name, expires: o.Expires, advice: withRootKey, command: "runink operator renew"}
	// The first operator gets a certificate together with each root, and the cluster has no record of those.
	withRoot := root.NotBefore.Add(pki.Backdate + pki.OperatorLife)
	if o.Expires.IsZero() || o.Key == c.Operator && withRoot.After(o.Expires) {
		cert.expires = withRoot
	}
	if o.Key != c.Operator {
		cert.advice = "to issue a new one with `runink operator add`, first run"
		cert.command = "runink operator revoke " + o.Name
	}
	return cert
}

func (i *server) addressCertificate(v barn.View) ([]credential, error) {
	leaf, err := address.Certificate(i.h, v)
	if leaf == nil {
		return nil, err
	}
	a, err := identity.ReadAddress(v)
	c := credential{
		name: "the certificate of " + a.URL, expires: leaf.NotAfter, vital: true,
		command: "runink cluster address " + a.URL + " --cert FILE --key FILE",
	}
	if a.ACME.Directory != "" {
		c.notice = leaf.NotAfter.Sub(leaf.NotBefore) / 4 // the leader renews it when a third remains
		c.advice = "its automatic renewal keeps failing; to see why, run"
		c.command = "runink cluster address"
	}
	return []credential{c}, err
}

// apiKeys omits a herd's key if it was meant to be temporary, or if nobody has missed it for a week.
func apiKeys(v barn.View) (all []credential, err error) {
	keys, err := identity.Keys(v)
	for _, k := range keys {
		life := k.Lifetime()
		boots := k.Role == identity.KeyNetboot
		if k.Revoked || !boots && (life <= week || time.Since(k.Expires) > week) {
			continue
		}
		owner := strings.TrimSpace(cmp.Or(k.Herd, k.Role) + " " + cmp.Or(k.Name, k.Account))
		all = append(all, credential{
			name: "API key " + k.ID + " (" + owner + ")", expires: k.Expires, notice: min(life/2, health.ExpiryWarning), vital: boots && k.IdleDays == 0,
			advice: "revoke the key if it is no longer needed; otherwise run", command: "runink apikey renew " + k.ID,
		})
	}
	return all, err
}
