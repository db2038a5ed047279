package doctor

import (
	"context"
	"crypto/x509"
	"fmt"
	"os"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/admin/clientconfig"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/overview"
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
		out = append(out, checkExpiry("operator's certificate", certs[0], time.Now(), "sign a new certificate with the root CA, on the machine where `runink cluster init` was run"))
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
		c.Result, c.Reason, c.NextStep = Unknown, "expires at "+cert.NotAfter.Local().Format(time.DateTime)+", which is soon", nextStep
	}
	return c
}

func (c Client) checkControlPlane(ctx context.Context, cfg *clientconfig.Config, name string, cc *clientconfig.Context) []Finding {
	ctx, cancel := context.WithTimeout(ctx, controlPlaneTimeout)
	defer cancel()
	api, err := c.Dial(cfg, name, cc)
	if err != nil {
		return []Finding{findingFromError(controlPlaneName, "", err)}
	}
	defer api.Close()
	cluster := v1.NewClusterServiceClient(api)
	replica, err := cluster.Status(ctx, &v1.ClusterStatusRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
	if err != nil {
		x := findingFromError(controlPlaneName, "", err)
		if x.NextStep == "" {
			x.NextStep = "check that the address is correct (runink context list) and that the machine is running"
		}
		return []Finding{x}
	}
	before := time.Now()
	st, err := cluster.Status(ctx, &v1.ClusterStatusRequest{})
	if err != nil && replica.Leader == "" {
		return []Finding{leaderlessFinding(replica)}
	} else if err != nil {
		return []Finding{findingFromError(controlPlaneName, "", err)}
	}
	out := []Finding{quorumCheck(st, time.Since(before))}
	before = time.Now()
	clock, err := v1.NewJoinServiceClient(api).Clock(ctx, &v1.ClockRequest{})
	if err != nil {
		return append(out, findingFromError("clock of the cluster", "", err))
	}
	out = append(out, skewCheck(clock.GetNow().AsTime(), before, time.Now(), cc.ClockOffset))
	nodes, err := v1.NewNodeServiceClient(api).List(ctx, &v1.ListNodesRequest{})
	if err != nil {
		return append(out, findingFromError(nodeClocksName, "", err))
	}
	return append(out, nodeClocksCheck(nodes.GetNodes()))
}

func leaderlessFinding(replica *v1.ClusterStatusResponse) Finding {
	return Finding{
		Name: controlPlaneName, Result: Lacking,
		Reason:   fmt.Sprintf("%s responds, but has no leader; that needs %d of the %d voting control nodes", replica.AnsweredBy, replica.Voters/2+1, replica.Voters),
		NextStep: "start or unlock the other control nodes, and check their consoles; if they are lost for good, run `runink cluster recover " + replica.AnsweredBy + "`",
	}
}

func quorumCheck(st *v1.ClusterStatusResponse, took time.Duration) Finding {
	f := Finding{
		Name: controlPlaneName, Result: OK,
		Reason: fmt.Sprintf("%s responded for %s in %s: %d voting control nodes, %d of %d nodes ready", st.AnsweredBy, st.Name,
			took.Round(time.Millisecond), st.Voters, st.NodesReady, st.Nodes),
	}
	if len(st.VotersAway) > 0 {
		f.Result = Lacking
		f.Reason += "; unavailable: " + strings.Join(st.VotersAway, ", ")
		f.NextStep = fmt.Sprintf("start %s; if it is lost for good, run `runink node remove %[1]s` and add another control node", st.VotersAway[0])
	}
	return f
}

const (
	controlPlaneName = "control plane"
	nodeClocksName   = "clocks of the nodes"
	clockFixHint     = "on an appliance, check the console to see why the clock is not synchronised, and set NTP servers with runink.ntp; on a regular host, check its time service"
)

// nodeClocksCheck reports the nodes whose clocks differ from the leader's.
func nodeClocksCheck(nodes []*v1.Node) Finding {
	var skewed []string
	for _, n := range nodes {
		if n.GetClockAhead() != nil {
			skewed = append(skewed, "the clock of "+n.GetName()+" is "+overview.ClockDifference(n))
		}
	}
	if len(skewed) == 0 {
		return Finding{Name: nodeClocksName, Result: OK, Reason: "no node is known to differ from the leader by more than a few seconds"}
	}
	return Finding{Name: nodeClocksName, Result: Lacking, Reason: strings.Join(skewed, ", "), NextStep: clockFixHint}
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
