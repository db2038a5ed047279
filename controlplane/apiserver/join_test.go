package apiserver_test

import (
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/apiserver"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/internal/trust/seal"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

func TestBootstrapThenStatus(t *testing.T) {
	c := inprocess.New(t)
	n := c.Bootstrap()
	st, err := v1.NewClusterServiceClient(c.Operator()).Status(c.Context(), &v1.ClusterStatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if st.GetName() != "test" || st.GetLeader() != "n1" || st.GetVoters() != 1 || st.GetNodes() != 1 {
		t.Fatalf("status = %v, want cluster test with n1 as its only node and leader", st)
	}
	kek, err := seal.RecoveryKEK(c.RecoveryKey)
	if err != nil {
		t.Fatal(err)
	}
	have, err := seal.LoadRing(n.KEKFile())
	if err != nil || have.Keys()[0].ID() != kek.ID() {
		t.Fatalf("the recovery key does not match the node's key encryption key: %v", err)
	}
	if got := c.Audit(identity.CmdBootstrap); len(got) != 1 || got[0].GetPrincipal() != "operator:alice" {
		t.Fatalf("bootstrap audit records = %v, want one by operator:alice", got)
	}
}

// Only the pinned operator may bootstrap a cluster, and only once.
func TestBootstrapOnlyOnceAndOnlyByOperator(t *testing.T) {
	c := inprocess.New(t)
	n := c.NewNode("n1", nil, "")
	c.StartNode(n)
	key, err := n.NodeDir().Key()
	if err != nil {
		t.Fatal(err)
	}
	fp, err := pki.Fingerprint(key.Public())
	if err != nil {
		t.Fatal(err)
	}

	// The node rejects a caller with a certificate from another root, and a caller without a certificate.
	other := inprocess.New(t)
	stranger := c.Dial(apiclient.Config{Addresses: []string{n.Addr}}, pki.ClientOptions{
		KeyPin: fp, Certificate: func() (*tls.Certificate, error) { return other.OperatorTLS(), nil },
	})
	if _, err := v1.NewBootstrapServiceClient(stranger).Offer(c.Context(), &v1.OfferRequest{}); !errors.Is(err, errs.Denied) {
		t.Errorf("Offer with a certificate from another root: got %v, want Denied", err)
	}
	nobody := c.Dial(apiclient.Config{Addresses: []string{n.Addr}}, pki.ClientOptions{KeyPin: fp})
	if _, err := v1.NewBootstrapServiceClient(nobody).Offer(c.Context(), &v1.OfferRequest{}); !errors.Is(err, errs.Unauthenticated) {
		t.Errorf("Offer without a certificate: got %v, want Unauthenticated", err)
	}
	// The operator connects to a different machine from the one whose console showed the fingerprint.
	mistaken := c.Dial(apiclient.Config{Addresses: []string{n.Addr}}, pki.ClientOptions{
		KeyPin: c.RootPin(), Certificate: func() (*tls.Certificate, error) { return c.OperatorTLS(), nil },
	})
	if _, err := v1.NewBootstrapServiceClient(mistaken).Offer(c.Context(), &v1.OfferRequest{}); !errors.Is(err, errs.Unauthenticated) {
		t.Errorf("Offer with a wrong fingerprint: got %v, want Unauthenticated", err)
	}
	// The node rejects an intermediate certificate for a key that it did not offer.
	op := c.Dial(apiclient.Config{Addresses: []string{n.Addr}}, pki.ClientOptions{
		KeyPin: fp, Certificate: func() (*tls.Certificate, error) { return c.OperatorTLS(), nil },
	})
	foreign, err := pki.Request(c.OperatorKey)
	if err != nil {
		t.Fatal(err)
	}
	inter, err := c.Root.SignIntermediate("test", foreign, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := v1.NewBootstrapServiceClient(op).Bootstrap(c.Context(), &v1.BootstrapRequest{
		IntermediateChain: pki.DER(inter.Chain), OperatorCert: c.OperatorCert.Raw,
	}); !errors.Is(err, errs.Invalid) {
		t.Errorf("intermediate for another key: got %v, want Invalid", err)
	}
	if _, err := n.NodeDir().Member(); !errors.Is(err, errs.NotFound) {
		t.Fatalf("a rejected bootstrap wrote a membership: %v", err)
	}

	id := apiclient.NewRequestID()
	first, err := c.SendBootstrap(n, id)
	if err != nil {
		t.Fatal(err)
	}
	again, err := c.SendBootstrap(n, id)
	if err != nil || again.GetClusterId() != first.GetClusterId() || again.GetRecoveryKey() != first.GetRecoveryKey() {
		t.Errorf("repeated request = %v, %v; want the original response", again, err)
	}
	if _, err := c.SendBootstrap(n, apiclient.NewRequestID()); !errors.Is(err, errs.Conflict) {
		t.Errorf("second bootstrap: got %v, want Conflict", err)
	}
}

// After its disk is wiped, the first node waits instead of creating a new cluster, even with the same command line.
// It can rejoin under its own name with a token.
func TestWipedNodeDoesNotBootstrap(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	c.StartThreeVoters()
	n1 := c.Nodes["n1"]
	n1.Stop(t)
	if err := os.RemoveAll(n1.Dir); err != nil {
		t.Fatal(err)
	}
	c.StartNode(n1)
	c.Eventually("waiting", func() error {
		if st := n1.Status(); st.State != nodecfg.StateWaiting {
			return fmt.Errorf("%+v", st)
		}
		return nil
	})
	if _, err := n1.NodeDir().Member(); !errors.Is(err, errs.NotFound) {
		t.Fatalf("the wiped node made itself a member: %v", err)
	}
	n1.Stop(t)
	tok, err := v1.NewNodeServiceClient(c.Operator(c.Nodes["n2"].Addr, c.Nodes["n3"].Addr)).CreateToken(c.Context(), &v1.CreateTokenRequest{Node: "n1", Role: "control+worker"})
	if err != nil {
		t.Fatal(err)
	}
	n1.Config.Token, n1.Config.Join = tok.GetToken(), []string{c.Nodes["n2"].Addr}
	if _, err := apiclient.Join(c.Context(), n1.JoinOptions()); err != nil {
		t.Fatal(err)
	}
	c.StartNode(n1)
	c.WaitVoters(3)
}

// A node's disk may hold the identity from an earlier cluster with the same name. With that identity, the node can
// neither join this cluster nor start a server. The disk is left unchanged.
func TestDiskOfAnEarlierCluster(t *testing.T) {
	c := inprocess.New(t)
	n1 := c.NewNode("n1", nil, "")
	earlier, err := pki.NewRoot("test", time.Now())
	if err != nil {
		t.Fatal(err)
	}
	d := n1.NodeDir()
	if err := errors.Join(d.SaveChain(earlier.Chain), pki.SaveKey(d.Path("key.pem"), earlier.Key), d.SaveMember(pki.Member{Cluster: "test", Node: "n1"})); err != nil {
		t.Fatal(err)
	}
	for name, start := range map[string]func() error{
		"join": func() error { _, err := apiclient.Join(c.Context(), n1.JoinOptions()); return err },
		"server": func() error {
			return apiserver.Run(c.Context(), apiserver.Options{Config: n1.Config, NodeDir: d, Listen: n1.Addr, Ready: func(net.Addr) { t.Error("the server started listening") }})
		},
	} {
		err := start()
		if !errors.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "not "+n1.Config.CA) || errs.HintOf(err) == "" {
			t.Errorf("%s: %v (hint %q)", name, err, errs.HintOf(err))
		}
	}
	if roots, err := d.Roots(); err != nil || len(roots) != 1 || !roots[0].Equal(earlier.Cert()) {
		t.Errorf("the root certificate on the disk has changed: %v", err)
	}
	n1.Config.CA = pki.CertFingerprint(earlier.Cert())
	if _, err := apiclient.Join(c.Context(), n1.JoinOptions()); err != nil {
		t.Errorf("join with the disk's own root: %v", err)
	}
}

func TestJoinRefusals(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	n1 := c.Bootstrap()
	nodes := v1.NewNodeServiceClient(c.Operator())
	good := func(node, role string) string { return c.CreateToken(node, role).GetToken() }
	revoked := c.CreateToken("w1", "worker")
	if _, err := nodes.RevokeToken(c.Context(), &v1.RevokeTokenRequest{Id: revoked.GetId()}); err != nil {
		t.Fatal(err)
	}
	short, err := nodes.CreateToken(c.Context(), &v1.CreateTokenRequest{Node: "w1", Role: "worker", TtlSeconds: 1})
	if err != nil {
		t.Fatal(err)
	}
	used := good("w1", "worker")
	attempt := func(name string, role nodecfg.Role, token, ca string) error {
		n := c.NewNode(name, []string{n1.Addr}, token)
		delete(c.Nodes, name)
		n.Config.Role, n.Config.CA = role, ca
		_, err := apiclient.Join(c.Context(), n.JoinOptions())
		if _, merr := n.NodeDir().Member(); err != nil && !errors.Is(merr, errs.NotFound) {
			t.Errorf("%s: a rejected join left a membership behind", name)
		}
		return err
	}
	if err := attempt("w1", "worker", used, c.RootPin()); err != nil {
		t.Fatal(err)
	}
	time.Sleep(min(2*time.Second, time.Until(short.GetExpires().AsTime()))) // real time, because the token's expiry is under test
	before := len(c.Audit(identity.CmdJoin))
	for name, tc := range map[string]struct {
		node  string
		role  nodecfg.Role
		token string
		why   string
	}{
		"reused":          {"w1", "worker", used, "was already used"},
		"other node":      {"w2", "worker", good("w3", "worker"), `is for node "w3"`},
		"other role":      {"w4", "worker", good("w4", "control"), "is for role control"},
		"broader role":    {"w5", "control+worker", good("w5", "worker"), "is for role worker"},
		"expired":         {"w1", "worker", short.GetToken(), "expired"},
		"revoked":         {"w1", "worker", revoked.GetToken(), "was revoked"},
		"unknown":         {"w6", "worker", "rt_aaaaaaaa_" + strings.Repeat("a", 32), "not known"},
		"wrong secret":    {"w7", "worker", used[:len(used)-4] + "aaaa", "not known"},
		"malformed token": {"w8", "worker", "password1", "not known"},
	} {
		t.Run(name, func(t *testing.T) {
			err := attempt(tc.node, tc.role, tc.token, c.RootPin())
			if !errors.Is(err, errs.Denied) || !strings.Contains(err.Error(), tc.why) {
				t.Fatalf("got %v, want denied: %s", err, tc.why)
			}
			if errs.HintOf(err) == "" {
				t.Error("the error has no hint")
			}
			if got := c.Audit(identity.CmdJoin); got[0].GetOutcome() != "denied" || got[0].GetDetail()["node"] != tc.node {
				t.Errorf("newest audit record = %v, want a denied join of this node", got[0])
			}
		})
	}
	if got := len(c.Audit(identity.CmdJoin)); got != before+9 {
		t.Errorf("%d rejections recorded, want 9", got-before)
	}
	st, err := v1.NewClusterServiceClient(c.Operator()).Status(c.Context(), &v1.ClusterStatusRequest{})
	if err != nil || st.GetNodes() != 2 {
		t.Errorf("the cluster has %v nodes, want 2: %v", st.GetNodes(), err)
	}

	t.Run("a token for the only control node", func(t *testing.T) {
		for _, role := range []string{"worker", "control", "control+worker"} {
			_, err := nodes.CreateToken(c.Context(), &v1.CreateTokenRequest{Node: "n1", Role: role})
			if !errors.Is(err, errs.Conflict) || !strings.Contains(err.Error(), "node: n1 is the only control node") || errs.HintOf(err) == "" {
				t.Errorf("as %s: %v, want a conflict", role, err)
			}
		}
		list, err := nodes.ListTokens(c.Context(), &v1.ListTokensRequest{})
		if err != nil {
			t.Fatal(err)
		}
		for _, x := range list.GetTokens() {
			if x.GetNode() == "n1" {
				t.Errorf("the token was created: %v", x)
			}
		}
	})

	t.Run("wrong pin", func(t *testing.T) {
		tok := good("w9", "worker")
		err := attempt("w9", "worker", tok, "sha256:"+strings.Repeat("0", 64))
		if !errors.Is(err, errs.Unauthenticated) || !strings.Contains(err.Error(), "check pin") {
			t.Fatalf("join with a wrong pin: got %v, want Unauthenticated", err)
		}
		c.Eventually("in the audit log", func() error {
			for _, e := range c.Audit(identity.CmdRefused) {
				if e.GetOutcome() == "denied" && e.GetDetail()["what"] == "handshake" {
					return nil
				}
			}
			return errors.New("no record of the handshake")
		})
		// The token was not sent, so it still works.
		if err := attempt("w9", "worker", tok, c.RootPin()); err != nil {
			t.Fatalf("join with the correct pin: %v", err)
		}
	})
}

// If two machines use the same token concurrently, exactly one joins. The other is rejected, and the rejection is
// audited.
func TestTwoMachinesWithOneToken(t *testing.T) {
	c := inprocess.OneNode(t)
	nodes := v1.NewNodeServiceClient(c.Operator())
	const rounds = 5 // stays within the per-address burst limit
	for i := range rounds {
		name := fmt.Sprintf("twin%d", i)
		before := c.Audit(identity.CmdJoin)
		tok := c.CreateToken(name, "worker").GetToken()
		var twins [2]*inprocess.Node
		var joinErrs [2]error
		for k := range twins {
			twins[k] = c.NewNode(name, []string{c.Nodes["n1"].Addr}, tok)
			twins[k].Config.Role = nodecfg.RoleWorker
		}
		delete(c.Nodes, name)
		var wg sync.WaitGroup
		start := make(chan struct{})
		ctx := c.Context()
		for k, n := range twins {
			o := n.JoinOptions()
			wg.Go(func() {
				<-start
				_, joinErrs[k] = apiclient.Join(ctx, o)
			})
		}
		close(start)
		wg.Wait()
		loser := 0
		if joinErrs[0] == nil {
			loser = 1
		}
		if joinErrs[1-loser] != nil || !errors.Is(joinErrs[loser], errs.Denied) || !strings.Contains(joinErrs[loser].Error(), "was already used") || errs.HintOf(joinErrs[loser]) == "" {
			t.Fatalf("%s: %v and %v, want one that joins and one that is denied", name, joinErrs[0], joinErrs[1])
		}
		if _, err := twins[loser].NodeDir().Member(); !errors.Is(err, errs.NotFound) {
			t.Errorf("%s: the rejected join left a membership behind: %v", name, err)
		}
		// The node record must belong to the machine that was admitted.
		key, err := twins[1-loser].NodeDir().Key()
		if err != nil {
			t.Fatal(err)
		}
		fp, err := pki.Fingerprint(key.Public())
		if err != nil {
			t.Fatal(err)
		}
		if n, err := nodes.Get(c.Context(), &v1.GetNodeRequest{Name: name}); err != nil || n.GetFingerprint() != fp {
			t.Errorf("%s is %v, %v; want fingerprint %s", name, n, err, fp)
		}
		var outcomes []string
		for _, e := range c.Audit(identity.CmdJoin) {
			if len(before) > 0 && e.GetIndex() <= before[0].GetIndex() {
				break // the records are sorted newest first, so the rest belong to earlier rounds
			}
			if e.GetDetail()["node"] != name {
				t.Errorf("unexpected audit record for %v", e.GetDetail())
			}
			outcomes = append(outcomes, e.GetOutcome())
		}
		if !slices.Equal(outcomes, []string{"denied", "ok"}) {
			t.Errorf("%s: unexpected audit outcomes, newest first: %v", name, outcomes)
		}
	}
}

// If a node loses the join response, it can retry with the same token and key, and is admitted.
func TestJoinAgainWithTheSameKey(t *testing.T) {
	c := inprocess.New(t)
	c.Bootstrap()
	o := c.JoinWorker("w1")
	first, err := o.NodeDir.Member()
	if err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(o.NodeDir.Path("member.json")); err != nil {
		t.Fatal(err)
	}
	second, err := apiclient.Join(c.Context(), o)
	if err != nil || second.Prefix != first.Prefix {
		t.Fatalf("second join = %v, %v; want the same prefix as the first join", second, err)
	}
	if _, err := v1.NewNodeServiceClient(c.Operator()).Remove(c.Context(), &v1.RemoveNodeRequest{Name: "w1"}); err != nil {
		t.Fatal(err)
	}
	if err := os.Remove(o.NodeDir.Path("member.json")); err != nil {
		t.Fatal(err)
	}
	if _, err := apiclient.Join(c.Context(), o); !errors.Is(err, errs.Denied) {
		t.Fatalf("a removed node's token still admits it: %v", err)
	}
}

func TestReleasedMembershipGainsAChecksum(t *testing.T) {
	c := inprocess.New(t)
	c.Bootstrap()
	o := c.JoinWorker("w1")
	released, err := o.NodeDir.Member()
	if err != nil {
		t.Fatal(err)
	}
	want := released.Checksum
	released.Checksum = ""
	data, err := json.Marshal(released)
	if err := errors.Join(err, os.WriteFile(o.NodeDir.Path("member.json"), data, 0o600)); err != nil {
		t.Fatal(err)
	}
	if _, err := apiclient.Join(c.Context(), o); err != nil {
		t.Fatal(err)
	}
	if got, err := o.NodeDir.Member(); err != nil || got.Checksum == "" || got.Checksum != want {
		t.Errorf("checksum = %q, %v; want %q", got.Checksum, err, want)
	}
}

func TestRemovedNodeIsRefused(t *testing.T) {
	c := inprocess.New(t)
	c.Bootstrap()
	o := c.JoinWorker("w1")
	cl := c.AsNode(o.NodeDir)
	status := func(cl *apiclient.Client) error {
		_, err := v1.NewClusterServiceClient(cl).Status(c.Context(), &v1.ClusterStatusRequest{})
		return err
	}
	if err := status(cl); err != nil {
		t.Fatal(err)
	}
	if _, err := v1.NewNodeServiceClient(c.Operator()).Remove(c.Context(), &v1.RemoveNodeRequest{Name: "w1"}); err != nil {
		t.Fatal(err)
	}
	if err := status(cl); !errors.Is(err, errs.Unauthenticated) {
		t.Errorf("status on the open connection: got %v, want Unauthenticated", err)
	}
	if err := status(c.AsNode(o.NodeDir)); !errors.Is(err, errs.Unauthenticated) {
		t.Errorf("status on a new connection: got %v, want Unauthenticated", err)
	}
	if err := apiclient.Renew(c.Context(), o); !errors.Is(err, errs.Unauthenticated) {
		t.Errorf("renewal: got %v, want Unauthenticated", err)
	}
	if revoked, err := o.IsRevoked(c.Context()); !revoked {
		t.Errorf("the removed node does not learn that its key is revoked: %v", err)
	}
	// A new node with the same name and a new key can join. The old key remains locked out.
	if err := os.RemoveAll(string(o.NodeDir)); err != nil {
		t.Fatal(err)
	}
	o.Config.Token = c.CreateToken("w1", "worker").GetToken()
	if _, err := apiclient.Join(c.Context(), o); err != nil {
		t.Fatal(err)
	}
	if err := status(c.AsNode(o.NodeDir)); err != nil {
		t.Errorf("status from the replacement node: %v", err)
	}
	if revoked, err := o.IsRevoked(c.Context()); revoked || err != nil {
		t.Errorf("the replacement's key: revoked is %t, with error %v", revoked, err)
	}
}

func TestNodeWithoutAnAgentIsNotJoining(t *testing.T) {
	t.Parallel()
	c := inprocess.OneNode(t)
	c.JoinAs("n2", nodecfg.RoleControl)
	for name, want := range map[string]string{"n1": "joining", "n2": "control"} {
		if n, err := v1.NewNodeServiceClient(c.Operator()).Get(c.Context(), &v1.GetNodeRequest{Name: name}); n.GetState() != want {
			t.Errorf("%s is in state %q, want %s: %v", name, n.GetState(), want, err)
		}
	}
}

func TestControlOnlyNodesCountAsReady(t *testing.T) {
	t.Parallel()
	c := inprocess.OneNode(t)
	c.JoinAs("n2", nodecfg.RoleControl)
	last := c.JoinAs("n3", nodecfg.RoleControl)
	ready := func(want int32) {
		c.Eventually(fmt.Sprint(want, " nodes are ready"), func() error {
			st, err := v1.NewClusterServiceClient(c.Operator()).Status(c.Context(), &v1.ClusterStatusRequest{})
			if err == nil && (st.Voters != 3 || st.NodesReady != want) {
				err = fmt.Errorf("%d voters, %d nodes ready", st.Voters, st.NodesReady)
			}
			return err
		})
	}
	ready(2) // n1 has no agent
	last.Stop(t)
	ready(1)
}

// A removed control node keeps running and stays connected to the leader. A client that calls the removed node fails
// over to another node.
func TestCallThroughARemovedControlNode(t *testing.T) {
	t.Parallel()
	c := inprocess.New(t)
	c.StartThreeVoters()
	leader, removed := c.Leader(), c.Follower()
	remove := &v1.RemoveNodeRequest{Name: removed.Name}
	if _, err := v1.NewNodeServiceClient(c.Operator(removed.Addr)).Get(c.Context(), &v1.GetNodeRequest{Name: leader.Name}); err != nil {
		t.Fatal(err)
	}
	if _, err := v1.NewNodeServiceClient(c.Operator(leader.Addr)).Remove(c.Context(), remove); err != nil {
		t.Fatal(err)
	}
	for range 4 { // Repeat the call, because a client may start with either address.
		if _, err := v1.NewHerdServiceClient(c.Operator(removed.Addr, leader.Addr)).Put(c.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "shop"}}); err != nil {
			t.Fatal(err)
		}
	}
}
