package inprocess

import (
	"context"
	"crypto/ecdsa"
	"crypto/x509"
	"fmt"
	"log/slog"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/apiserver/rest"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/node/nodeclock"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/tools/testcluster"
	"github.com/runink/runink/tools/wait"
)

// Cluster is a set of in-process control nodes that communicate over TLS on loopback, together with their
// operator's credentials.
type Cluster struct {
	T            *testing.T
	Root         *pki.Authority
	OperatorKey  *ecdsa.PrivateKey
	OperatorCert *x509.Certificate
	RecoveryKey  string           // set by Bootstrap
	Nodes        map[string]*Node // the control nodes, by name
	Timeout      time.Duration    // limits each call and each wait

	// Command executes a runink command on behalf of Run. Only the tests of cmd/runink can set it, because the
	// command-line code is in package main.
	Command func(ctx context.Context, args ...string) (string, error)

	// These fields are passed to apiserver.Options when a node starts. Changing them does not affect running nodes.
	Engine            string
	Leases            runs.Timing
	Tune              []func(service.Set)
	TuneHTTP          func(*rest.Limits)
	TuneBlobs         func(*artifacts.Config)
	CertificateTime   func() time.Time
	ClusterTime       func(nodeclock.Reading)
	ClockConfirmed    func() bool
	AgentReceivesTime func() bool

	log  *slog.Logger
	logs logTail
}

// New returns a cluster with a root CA and an operator, but no nodes yet.
func New(t *testing.T) *Cluster {
	t.Helper()
	return testcluster.Start(t, newCluster, t)
}

func newCluster(_ context.Context, t *testing.T) (*Cluster, error) {
	root, err := pki.NewRoot("test", time.Now())
	if err != nil {
		return nil, err
	}
	key, err := pki.NewKey()
	if err != nil {
		return nil, err
	}
	cert, err := root.IssueOperator("alice", key.Public(), time.Now())
	if err != nil {
		return nil, err
	}
	c := &Cluster{T: t, Root: root, OperatorKey: key, OperatorCert: cert, Nodes: map[string]*Node{}, Timeout: time.Minute}
	c.log = c.logs.newLogger()
	return c, nil
}

// Context returns a context that expires after c.Timeout, or when the test ends.
func (c *Cluster) Context() context.Context {
	ctx, cancel := context.WithTimeout(c.T.Context(), c.Timeout)
	c.T.Cleanup(cancel)
	return ctx
}

// Addrs returns the API addresses of the control nodes n1, n2 and so on.
func (c *Cluster) Addrs() []string {
	var out []string
	for i := 1; i <= len(c.Nodes); i++ {
		if n, ok := c.Nodes[fmt.Sprintf("n%d", i)]; ok {
			out = append(out, n.Addr)
		}
	}
	return out
}

// Eventually polls fn until it returns nil, and fails the test after c.Timeout.
func (c *Cluster) Eventually(what string, fn func() error) {
	c.T.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), c.Timeout)
	defer cancel()
	wait.For(ctx, c.T, what, fn)
}

// ShortLeases makes the detection of a lost node take seconds instead of half a minute.
var ShortLeases = runs.Timing{Lease: time.Second, Kill: 500 * time.Millisecond, Drift: 0.01}

// OneNode returns a cluster with one control node, short leases and the herd "analytics".
func OneNode(t *testing.T, tune ...func(service.Set)) *Cluster {
	t.Helper()
	c := New(t)
	c.Leases, c.Tune = ShortLeases, tune
	c.Bootstrap()
	c.PutHerd("analytics", &v1.Resources{})
	return c
}

// ThreeNodes returns a cluster with three voters, short leases and the herd "analytics".
func ThreeNodes(t *testing.T) *Cluster {
	t.Helper()
	c := New(t)
	c.Leases = ShortLeases
	c.StartThreeVoters()
	c.PutHerd("analytics", &v1.Resources{})
	return c
}

// OneNodeAtVersion is like OneNode, but bootstraps the cluster at an older state version, to write the state that UpgradeTo finds.
func OneNodeAtVersion(t *testing.T, version uint16) *Cluster {
	t.Helper()
	c := New(t)
	c.Leases = ShortLeases
	n := c.NewNode("n1", nil, "")
	n.Config.StateVersion = version
	c.StartNode(n)
	if _, err := c.SendBootstrap(n, "bootstrap-1"); err != nil {
		t.Fatal(err)
	}
	c.PutHerd("analytics", nil)
	return c
}

// UpgradeTo restarts the only node as a release that supports the given state version.
func (c *Cluster) UpgradeTo(version uint16) {
	c.T.Helper()
	n := c.Nodes["n1"]
	n.Stop(c.T)
	c.Leases, n.Config.StateVersion = ShortLeases, version
	c.StartNode(n)
	c.Eventually("the state version rises", func() error {
		st, err := v1.NewClusterServiceClient(c.Operator()).Status(c.Context(), &v1.ClusterStatusRequest{})
		if err == nil && st.GetStateVersion() != uint32(version) {
			err = fmt.Errorf("state version is %d", st.GetStateVersion())
		}
		return err
	})
}
