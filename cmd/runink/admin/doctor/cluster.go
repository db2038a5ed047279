package doctor

import (
	"context"
	"crypto/x509"
	"os"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/cmd/runink/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/health"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/pki"
)

// controlPlaneTimeout is how long doctor waits for a control node.
const controlPlaneTimeout = 10 * time.Second

// checkCluster checks this machine's certificates and the connection to the control plane.
func (c Client) checkCluster(ctx context.Context) []Finding {
	var out []Finding
	if m, err := pki.NodeDir(nodecfg.NodeDir).TLSCertificate(); err == nil && m.Leaf != nil {
		out = append(out, checkExpiry("this node's certificate", m.Leaf, time.Now(), "nodes renew their certificates automatically; check the console to see why renewal failed"))
	}
	cfg, err := clientconfig.Load()
	if err != nil {
		return append(out, findingFromError("configuration", "", err))
	}
	if cfg.Current == "" && c.Context == "" {
		return append(out, Finding{
			Name: "configuration", Result: Unknown, Reason: "no cluster is configured in " + cfg.Path,
			NextStep: "run `runink context add` to use an existing cluster, or `runink cluster init NAME` to create one",
		})
	}
	name, cc, err := cfg.Select(c.Context)
	if err != nil {
		return append(out, findingFromError("configuration", "", err))
	}
	out = append(out, Finding{Name: "configuration", Result: OK, Reason: "context " + name + " in " + cfg.Path})
	if cc.APIKey == "" && os.Getenv(clientconfig.EnvAPIKey) == "" {
		certs, err := pki.LoadCerts(cfg.File(name, "operator.crt"))
		if err != nil {
			return append(out, findingFromError("operator's certificate", "", errs.E(errs.KindOf(err), "", "%w", err).WithHint("use the machine where the cluster was created, or an API key ($%s)", clientconfig.EnvAPIKey)))
		}
		out = append(out, checkExpiry("operator's certificate", certs[0], time.Now(), "run `runink operator renew` on the machine where `runink cluster init` was run"))
	}
	return append(out, c.checkControlPlane(ctx, cfg, name, cc)...)
}

// checkExpiry checks a certificate's validity period. It also warns during the last tenth of the certificate's
// lifetime.
func checkExpiry(name string, cert *x509.Certificate, now time.Time, nextStep string) Finding {
	c := Finding{Name: name, Result: OK, Reason: "valid until " + cert.NotAfter.Local().Format(time.DateTime)}
	switch lifetime := cert.NotAfter.Sub(cert.NotBefore); {
	case now.After(cert.NotAfter):
		c.Result, c.Reason, c.NextStep = Lacking, "expired at "+cert.NotAfter.Local().Format(time.DateTime), nextStep
	case now.Before(cert.NotBefore):
		c.Result, c.Reason, c.NextStep = Lacking, "not valid until "+cert.NotBefore.Local().Format(time.DateTime)+": this machine's clock is behind", "set the clock"
	case cert.NotAfter.Sub(now) < lifetime/10:
		c.Result, c.Reason, c.NextStep = Warning, "expires at "+cert.NotAfter.Local().Format(time.DateTime)+", which is soon", nextStep
	}
	return c
}

func (c Client) checkControlPlane(ctx context.Context, cfg *clientconfig.Config, name string, cc *clientconfig.Context) []Finding {
	api, err := c.Dial(cfg, name, cc)
	if err != nil {
		return []Finding{findingFromError(health.ControlPlane, "", err)}
	}
	defer api.Close()
	out, hasLeader := clusterFindings(ctx, api)
	if !hasLeader {
		return out
	}
	ctx, cancel := context.WithTimeout(ctx, controlPlaneTimeout)
	defer cancel()
	before := time.Now()
	clock, err := v1.NewJoinServiceClient(api).Clock(ctx, &v1.ClockRequest{})
	if err != nil {
		return append(out, findingFromError("clock of the cluster", "", err))
	}
	return append(out, skewCheck(clock.GetNow().AsTime(), before, time.Now(), cc.ClockOffset))
}

// maxSkew is the largest clock difference at which newly issued certificates are still valid on every machine.
const maxSkew = time.Minute

// skewCheck compares the cluster's clock with the local clock. before and after are the local times at which the
// request started and ended. offset is the configured, intentional difference.
func skewCheck(clusterTime, before, after time.Time, offset string) Finding {
	c := Finding{Name: "clock of the cluster", Result: OK, Reason: "within a minute of this machine's clock"}
	if offset != "" {
		c.Reason = "differs by " + offset + ", as configured"
		return c
	}
	skew := time.Duration(0)
	switch {
	case clusterTime.Before(before):
		skew = clusterTime.Sub(before)
	case clusterTime.After(after):
		skew = clusterTime.Sub(after)
	}
	if skew.Abs() > maxSkew {
		c.Result, c.Reason, c.NextStep = Lacking, "differs from this machine's clock by "+skew.Round(time.Second).String(), "correct the clock that is wrong, because certificate validation depends on it"
	}
	return c
}
