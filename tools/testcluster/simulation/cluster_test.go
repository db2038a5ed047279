package simulation

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/tools/testcluster/simnet"
)

const (
	clusterName = "simulation"
	herd        = "analytics"
	userID      = 2001
	// settleTimeout limits each wait for a cluster that has no faults.
	settleTimeout = 10 * time.Minute
)

// cluster is one simulated cluster. Only the test's goroutine starts and stops nodes.
type cluster struct {
	*history
	t       *testing.T
	seed    uint64
	random  *rand.Rand // for the test's goroutine
	dir     string
	network *simnet.Network
	oracle  *oracle
	// stateVersion is the newest state version of the release that a control node starts with. Zero means today's.
	stateVersion uint16

	root     *pki.Authority
	operator *tls.Certificate
	desk     *simnet.Process   // the users' machine, whose links never fail
	api      *apiclient.Client // the operator's
	login    *apiclient.Client // the submit host's

	background sync.WaitGroup
	hosts      int
	faults     int            // injected so far
	controls   []*controlNode // the members
	workers    []*workerNode
	submitHost *node
	divided    *dividedRuns // nil unless the test has such runs
	world      tableWorld
}

func newCluster(t *testing.T, h *history, seed uint64) *cluster {
	c := &cluster{history: h, t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 1)), network: simnet.New(seed), oracle: newOracle(h)}
	var err error
	c.dir, err = os.MkdirTemp("/dev/shm", "runink-simulation-") // a real fsync would take most of the time
	c.must(err)
	t.Cleanup(c.close)
	c.root, err = pki.NewRoot(clusterName, time.Now())
	c.must(err)
	key, err := pki.NewKey()
	c.must(err)
	cert, err := c.root.IssueOperator("alice", key.Public(), time.Now())
	c.must(err)
	c.operator = pki.TLSCertificate(key, []*x509.Certificate{cert, c.root.Cert()})
	c.desk = c.network.NewProcess(c.newAddress())
	return c
}

func (c *cluster) close() {
	for _, n := range c.nodes() {
		n.process.kill()
	}
	c.desk.Kill()
	c.background.Wait()
	time.Sleep(time.Minute) // lets the libraries' goroutines reach their timeouts
	c.checkGoroutines()
	c.must(removeTree(c.dir))
}

// must ends the test if err is not nil.
func (c *cluster) must(err error) {
	c.t.Helper()
	if err != nil {
		c.violation("%v", err)
		c.t.FailNow()
	}
}

// newAddress switches on a new host. Its address is from the range that RFC 5737 reserves for documentation.
func (c *cluster) newAddress() netip.Addr {
	c.hosts++
	address := netip.AddrFrom4([4]byte{192, 0, 2, byte(c.hosts)})
	c.network.SetPower(address, true)
	return address
}

func (c *cluster) nodes() (all []*node) {
	for _, n := range c.controls {
		all = append(all, n.node)
	}
	for _, n := range c.workers {
		all = append(all, n.node)
	}
	return all
}

// start builds the cluster. The workers join before the second control node, so they must learn of the others later.
func (c *cluster) start(controls, workers int) {
	c.bootstrap()
	for range workers {
		c.addWorker()
	}
	for range controls - 1 {
		c.addControl()
	}
	c.addSubmitHost()
	c.awaitHealthy()
}

func (c *cluster) bootstrap() {
	n := c.newControl()
	n.config.Operator = pki.CertFingerprint(c.operator.Leaf)
	key, err := n.identity().Key()
	c.must(err)
	fingerprint, err := pki.Fingerprint(key.Public())
	c.must(err)
	n.startProcess()
	api := c.dial(pki.ClientOptions{KeyPin: fingerprint, Certificate: c.operatorCertificate})
	_, err = apiclient.Bootstrap(c.t.Context(), api, apiclient.BootstrapOptions{
		Root: c.root, Operator: c.operator.Leaf, Cluster: clusterName, Node: n.name, Fingerprint: fingerprint, RequestID: "bootstrap",
	})
	c.must(errors.Join(err, api.Close()))
	c.api = c.dialAsOperator()
}

// addSubmitHost admits a node through which jobs are submitted. It needs no agent, because it runs nothing.
func (c *cluster) addSubmitHost() {
	n := c.newNode("login", nodecfg.RoleWorker)
	n.join()
	c.label(n.name, "submit-host")
	c.submitHost = n
	c.dialAsSubmitHost()
}

func (c *cluster) dialAsSubmitHost() {
	c.login = c.dial(pki.ClientOptions{Root: c.root.Cert(), Now: time.Now, Certificate: c.submitHost.identity().TLSCertificate})
}

func (c *cluster) label(node, key string) {
	_, err := v1.NewNodeServiceClient(c.api).Label(c.t.Context(), &v1.LabelNodeRequest{Name: node, Set: map[string]string{key: "true"}})
	c.must(err)
}

func (c *cluster) operatorCertificate() (*tls.Certificate, error) { return c.operator, nil }

func (c *cluster) dialAsOperator() *apiclient.Client {
	return c.dial(pki.ClientOptions{Root: c.root.Cert(), Now: time.Now, AllowExpiredCA: true, Certificate: c.operatorCertificate})
}

// dial returns a client that starts with a random control node, and is closed when the test ends.
func (c *cluster) dial(o pki.ClientOptions) *apiclient.Client {
	api, err := apiclient.New(apiclient.Config{
		Addresses: shuffled(c.random, c.apiAddresses()), Store: pki.NodeDir(c.newDir("client")), TLS: pki.ClientTLS(o), Dial: c.desk.Dial,
	})
	c.must(err)
	c.t.Cleanup(func() { c.must(api.Close()) })
	return api
}

func (c *cluster) newDir(prefix string) string {
	dir, err := os.MkdirTemp(c.dir, prefix+"-")
	c.must(err)
	return dir
}

// removeTree also removes an agent's read-only directories, which os.RemoveAll can only do as root.
func removeTree(dir string) error {
	err := filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.IsDir() {
			return err
		}
		return os.Chmod(path, 0o700)
	})
	if err != nil {
		return err
	}
	return os.RemoveAll(dir)
}

func (c *cluster) apiAddresses() (all []string) {
	for _, n := range c.controls {
		all = append(all, netip.AddrPortFrom(n.address, nodecfg.PortAPI).String())
	}
	return all
}

// await calls check every second until it succeeds, and ends the test after settleTimeout.
func (c *cluster) await(what string, check func(context.Context) error) {
	c.t.Helper()
	for deadline := time.Now().Add(settleTimeout); ; time.Sleep(time.Second) {
		if c.t.Failed() {
			c.t.FailNow()
		}
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Minute)
		err := check(ctx)
		cancel()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			c.must(fmt.Errorf("waited %v for %s: %w", settleTimeout, what, err))
		}
	}
}

// awaitHealthy waits until all control nodes vote and have caught up, and all workers are ready.
func (c *cluster) awaitHealthy() {
	c.t.Helper()
	c.await("all voters", func(ctx context.Context) error {
		resp, err := v1.NewClusterServiceClient(c.api).ListMembers(ctx, &v1.ListMembersRequest{Health: true})
		lags := func(m *v1.Member) bool {
			return !m.Voter && !m.Spare || m.Health == nil || m.Health.Behind > 0 || m.Health.Rebuilding != ""
		}
		if err == nil && (len(resp.Members) != len(c.controls) || slices.ContainsFunc(resp.Members, lags)) {
			return fmt.Errorf("the members are %v", resp.Members)
		}
		return err
	})
	for _, w := range c.workers {
		c.await(w.name+" to be ready", func(ctx context.Context) error {
			n, err := v1.NewNodeServiceClient(c.api).Get(ctx, &v1.GetNodeRequest{Name: w.name})
			if err == nil && (n.State != "ready" || !w.keeper.hasLease()) {
				return fmt.Errorf("it is %s, and has a lease: %t", n.State, w.keeper.hasLease())
			}
			return err
		})
	}
}

// untilAnswered repeats a call for as long as it fails because of a fault.
func untilAnswered[T any](ctx context.Context, call func() (T, error)) (T, error) {
	for {
		result, err := call()
		transient := errors.Is(err, errs.Unavailable) || errors.Is(err, errs.Timeout) || errors.Is(err, errs.Exhausted)
		if !transient || retry.Sleep(ctx, time.Second) != nil {
			return result, err
		}
	}
}

func pick[T any](r *rand.Rand, from []T) T { return from[r.IntN(len(from))] }

func shuffled[T any](r *rand.Rand, list []T) []T {
	list = slices.Clone(list)
	r.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
	return list
}

func upTo(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}

// newRandom returns a generator for a user whose number of draws depends on timing.
func (c *cluster) newRandom() *rand.Rand { return rand.New(rand.NewPCG(c.seed, c.random.Uint64())) }
