package apiserver_test

import (
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/apiserver"
	"github.com/runink/runink/controlplane/apiserver/rest"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

func TestFollowersForward(t *testing.T) {
	c := inprocess.New(t)
	c.StartThreeVoters()
	f := c.Follower()
	op := c.Operator(f.Addr)
	// A write and a linearizable read through a follower run under the caller's own identity.
	if _, err := v1.NewHerdServiceClient(op).Put(c.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "analytics"}}); err != nil {
		t.Fatal(err)
	}
	if got := c.Audit(identity.CmdHerdPut); len(got) != 1 || got[0].GetPrincipal() != "operator:alice" {
		t.Errorf("audit records = %v, want one by operator:alice", got)
	}
	k, err := v1.NewIdentityServiceClient(op).CreateKey(c.Context(), &v1.CreateKeyRequest{Herd: "analytics", Role: "admin"})
	if err != nil {
		t.Fatal(err)
	}
	// Use a new key immediately, when the follower may not have replicated it yet.
	cl := c.Dial(apiclient.Config{Addresses: []string{f.Addr}, APIKey: k.GetSecret()}, pki.ClientOptions{})
	who, err := v1.NewIdentityServiceClient(cl).WhoAmI(c.Context(), &v1.WhoAmIRequest{})
	if err != nil || who.GetPrincipal() != "key:"+k.GetKey().GetId() || who.GetHerd() != "analytics" {
		t.Errorf("WhoAmI through a follower: %v, %v", who, err)
	}
	if _, err := v1.NewHerdServiceClient(cl).Put(c.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "mine"}}); !errors.Is(err, errs.Denied) {
		t.Errorf("forwarded call without permission: got %v, want Denied", err)
	}
	// The follower serves a stale read itself.
	st, err := v1.NewClusterServiceClient(op).Status(c.Context(), &v1.ClusterStatusRequest{Consistency: v1.Consistency_CONSISTENCY_STALE})
	if err != nil || st.GetAnsweredBy() != f.Name {
		t.Errorf("stale status = %v, %v; want a response from the follower", st, err)
	}
	st, err = v1.NewClusterServiceClient(op).Status(c.Context(), &v1.ClusterStatusRequest{})
	if err != nil || st.GetAnsweredBy() != st.GetLeader() {
		t.Errorf("linearizable status = %v, %v; want a response from the leader", st, err)
	}
	// The client automatically redirects a stream to the leader.
	s, err := v1.NewClusterServiceClient(op).Snapshot(c.Context(), &v1.SnapshotRequest{})
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	for {
		m, err := s.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		n += len(m.GetData())
	}
	if n == 0 {
		t.Error("the snapshot is empty")
	}
	// A machine contacts the follower's netboot service, which calls its local server.
	own := v1.NewMachineServiceClient(c.AsNode(f.NodeDir(), f.Addr))
	const mac, uuid = "52:54:00:00:00:0a", "4c4c4544-0042-3510-8052-b4c04f4d4b32"
	if got := c.BootMachine(own, mac, uuid); got.State != "pending" {
		t.Errorf("boot through a follower = %v, want state pending", got)
	}
	if all := c.Machines(); len(all) != 1 || all[0].GetMac() != mac {
		t.Errorf("unexpected machines on the leader: %v", all)
	}
	// A worker joins through the follower.
	joinThrough(c, "w1", f.Addr)
}

func joinThrough(c *inprocess.Cluster, name, addr string) {
	c.T.Helper()
	n := c.NewNode(name, []string{addr}, c.CreateToken(name, "worker").GetToken())
	delete(c.Nodes, name)
	n.Config.Role, n.Config.Operator = "worker", ""
	if _, err := apiclient.Join(c.Context(), n.JoinOptions()); err != nil {
		c.T.Fatal(err)
	}
}

// A caller identity in gRPC metadata is trusted only when a control node sends it.
func TestForgedPrincipal(t *testing.T) {
	c := inprocess.New(t)
	c.Bootstrap()
	o := c.JoinWorker("w1")
	forged := metadata.AppendToOutgoingContext(c.Context(), apiserver.PrincipalHeader, "operator:alice", apiserver.KeyHeader, c.OperatorPin())
	for name, cl := range map[string]*apiclient.Client{
		"anonymous": c.Dial(apiclient.Config{}, pki.ClientOptions{}),
		"worker":    c.AsNode(o.NodeDir),
	} {
		if _, err := v1.NewHerdServiceClient(cl).Put(forged, &v1.PutHerdRequest{Herd: &v1.Herd{Name: "x"}}); !errors.Is(err, errs.Denied) && !errors.Is(err, errs.Unauthenticated) {
			t.Errorf("%s posing as an operator: got %v, want Denied or Unauthenticated", name, err)
		}
		who, err := v1.NewIdentityServiceClient(cl).WhoAmI(forged, &v1.WhoAmIRequest{})
		if err != nil || strings.HasPrefix(who.GetPrincipal(), "operator") {
			t.Errorf("%s was identified as %v, %v", name, who, err)
		}
	}
	who, err := v1.NewIdentityServiceClient(c.AsNode(c.Nodes["n1"].NodeDir())).WhoAmI(forged, &v1.WhoAmIRequest{})
	if err != nil || who.GetPrincipal() != "operator:alice" {
		t.Errorf("a call forwarded by a control node was identified as %v, %v", who, err)
	}
}

// A repeated request with the same ID takes effect once and returns the same response, even across a leader change.
func TestRequestIDs(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	c.StartThreeVoters()
	nodes := v1.NewNodeServiceClient(c.Operator())
	req := &v1.CreateTokenRequest{RequestId: apiclient.NewRequestID(), Node: "w1", Role: "worker"}
	first, err := nodes.CreateToken(c.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	old := c.Leader()
	old.Stop(t)
	second, err := nodes.CreateToken(c.Context(), req)
	if err != nil {
		t.Fatal(err)
	}
	if first.GetToken() != second.GetToken() || !first.GetExpires().AsTime().Equal(second.GetExpires().AsTime()) {
		t.Errorf("two tokens for one request: %v and %v", first, second)
	}
	list, err := nodes.ListTokens(c.Context(), &v1.ListTokensRequest{})
	if err != nil {
		t.Fatal(err)
	}
	seen := 0
	for _, x := range list.GetTokens() {
		if x.GetNode() == "w1" {
			seen++
		}
	}
	if seen != 1 {
		t.Errorf("w1 has %d tokens, want 1", seen)
	}
	c.StartNode(old)
	c.WaitVoters(3)
}

// Every node stops and then restarts from its disk alone.
func TestAllRestart(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	c.StartThreeVoters()
	if _, err := v1.NewHerdServiceClient(c.Operator()).Put(c.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: "analytics"}}); err != nil {
		t.Fatal(err)
	}
	for _, n := range c.Nodes {
		n.Stop(t)
		// Simulate a weekend of downtime, after which all of the cluster's certificates have expired.
		old := c.IssueExpired(n.NodeDir(), n.Name)
		chain, err := pki.ParseChain(old.Certificate)
		if err != nil {
			t.Fatal(err)
		}
		if err := n.NodeDir().SaveChain(chain); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range c.Nodes {
		c.StartNode(n)
	}
	h, err := v1.NewHerdServiceClient(c.Operator()).Get(c.Context(), &v1.GetHerdRequest{Name: "analytics"})
	if err != nil || h.GetName() != "analytics" {
		t.Fatalf("after the restart: %v, %v", h, err)
	}
}

// A removed control node leaves the quorum, and its key is revoked.
func TestMembersThroughTheAPI(t *testing.T) {
	c := inprocess.New(t)
	c.StartThreeVoters()
	removed := c.Follower()
	op := c.Operator(c.Leader().Addr)
	if _, err := v1.NewNodeServiceClient(op).Remove(c.Context(), &v1.RemoveNodeRequest{Name: removed.Name}); err != nil {
		t.Fatal(err)
	}
	c.WaitVoters(2)
	if _, err := v1.NewClusterServiceClient(c.AsNode(removed.NodeDir(), c.Leader().Addr)).Status(c.Context(), &v1.ClusterStatusRequest{}); !errors.Is(err, errs.Unauthenticated) {
		t.Errorf("call from the removed node: got %v, want Unauthenticated", err)
	}
	// Leadership moves to the requested node.
	var nextLeader string
	for _, n := range c.Nodes {
		if n != removed && n != c.Leader() {
			nextLeader = n.Name
		}
	}
	ledBy := func(name string) {
		t.Helper()
		c.Eventually("led by "+name, func() error {
			if l := c.Leader(); l == nil || l.Name != name {
				return fmt.Errorf("leader: %v", l)
			}
			return nil
		})
	}
	originalLeader := c.Leader().Name
	for _, req := range []*v1.TransferLeadershipRequest{{RequestId: "transfer-1", Node: nextLeader}, {RequestId: "transfer-2"}} {
		if _, err := v1.NewClusterServiceClient(op).TransferLeadership(c.Context(), req); err != nil {
			t.Fatal(err)
		}
		ledBy(nextLeader)
		// Repeating the request, for example after a lost response, does not move the leadership again.
		if _, err := v1.NewClusterServiceClient(op).TransferLeadership(c.Context(), req); err != nil {
			t.Fatal(err)
		}
		ledBy(nextLeader)
		nextLeader = originalLeader
	}
	if got := c.Audit(identity.CmdLeadership); len(got) != 2 {
		t.Errorf("audit records = %v, want 2 leadership transfers", got)
	}
	_ = removed.Halt() // a removed node may exit with an error
}

func TestSnapshotRestore(t *testing.T) {
	c := inprocess.New(t)
	c.Bootstrap()
	op := c.Operator()
	herds := v1.NewHerdServiceClient(op)
	put := func(name string) {
		t.Helper()
		if _, err := herds.Put(c.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: name}}); err != nil {
			t.Fatal(err)
		}
	}
	put("before")
	s, err := v1.NewClusterServiceClient(op).Snapshot(c.Context(), &v1.SnapshotRequest{})
	if err != nil {
		t.Fatal(err)
	}
	var chunks [][]byte
	for {
		m, err := s.Recv()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			t.Fatal(err)
		}
		chunks = append(chunks, m.GetData())
	}
	put("after")
	restore := func(chunks [][]byte) error {
		r, err := v1.NewClusterServiceClient(op).Restore(c.Context())
		if err != nil {
			return err
		}
		for _, d := range chunks {
			if err := r.Send(&v1.RestoreChunk{RequestId: "restore-1", Data: d}); err != nil {
				break
			}
		}
		_, err = r.CloseAndRecv()
		return err
	}
	if err := restore([][]byte{[]byte("not a snapshot")}); !errors.Is(err, errs.Corrupt) {
		t.Errorf("corrupt snapshot: got %v, want Corrupt", err)
	}
	if _, err := herds.Get(c.Context(), &v1.GetHerdRequest{Name: "after"}); err != nil {
		t.Errorf("a rejected restore changed the state: %v", err)
	}
	if err := restore(chunks); err != nil {
		t.Fatal(err)
	}
	if _, err := herds.Get(c.Context(), &v1.GetHerdRequest{Name: "before"}); err != nil {
		t.Errorf("herd created before the snapshot: %v", err)
	}
	if _, err := herds.Get(c.Context(), &v1.GetHerdRequest{Name: "after"}); !errors.Is(err, errs.NotFound) {
		t.Errorf("herd created after the snapshot: got %v, want NotFound", err)
	}
	if got := c.Audit(identity.CmdRestored); len(got) != 1 {
		t.Errorf("audit records = %v, want one restore", got)
	}
	// Repeating the request succeeds, but does not restore a second time.
	put("later")
	if err := restore(chunks); err != nil {
		t.Fatal(err)
	}
	if _, err := herds.Get(c.Context(), &v1.GetHerdRequest{Name: "later"}); err != nil {
		t.Errorf("a repeated restore undid a later change: %v", err)
	}
	if got := c.Audit(identity.CmdRestored); len(got) != 1 {
		t.Errorf("audit records after a repeated restore = %v, want one restore", got)
	}
}

// A client that offers http/1.1 is served HTTP on the same port.
func TestHTTPFrontend(t *testing.T) {
	c := inprocess.New(t)
	n := c.Bootstrap()
	tr := &http.Transport{TLSClientConfig: pki.ClientTLS(pki.ClientOptions{Root: c.Root.Cert(), Now: time.Now, NextProtos: []string{"http/1.1", "h2"}})}
	defer tr.CloseIdleConnections()
	hc := &http.Client{Transport: tr}
	get := func(path string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(c.Context(), http.MethodGet, "https://"+n.Addr+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := hc.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()
		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(body)
	}
	if code, body := get("/healthz"); code != http.StatusOK || !strings.Contains(body, "ok") {
		t.Errorf("healthz: %d %s", code, body)
	}
	if code, body := get("/v1/whoami"); code != http.StatusOK || !strings.Contains(body, "anonymous") {
		t.Errorf("REST: %d %s", code, body)
	}
	if code, body := get("/openapi.json"); code != http.StatusOK || body != string(v1.OpenAPI()) {
		t.Errorf("OpenAPI document: %d %.40s", code, body)
	}
}

// A panic in a handler fails one RPC and does not crash the replica.
func TestPanicEndsOneRPC(t *testing.T) {
	c := inprocess.New(t)
	c.Tune = append(c.Tune, withPanickyNodes)
	c.Bootstrap()
	op := c.Operator()
	if _, err := v1.NewNodeServiceClient(op).Get(c.Context(), &v1.GetNodeRequest{Name: "n1"}); !errors.Is(err, errs.Internal) {
		t.Fatalf("call to a handler that panics: got %v, want Internal", err)
	}
	if _, err := v1.NewIdentityServiceClient(op).WhoAmI(c.Context(), &v1.WhoAmIRequest{}); err != nil {
		t.Fatal(err)
	}
}

type panicky struct{ v1.NodeServiceServer }

func withPanickyNodes(all service.Set) {
	for i, d := range all {
		if d.Desc == &v1.NodeService_ServiceDesc {
			all[i].New = func(h *service.Host, r *runs.Manager) any { return panicky{d.New(h, r).(v1.NodeServiceServer)} }
		}
	}
}

func (panicky) Get(context.Context, *v1.GetNodeRequest) (*v1.Node, error) { panic("a defect") }

func TestValidationNamesTheField(t *testing.T) {
	c := inprocess.New(t)
	c.Bootstrap()
	_, err := v1.NewNodeServiceClient(c.Operator()).CreateToken(c.Context(), &v1.CreateTokenRequest{Node: "Not A Label", Role: "worker"})
	var e *errs.Error
	if !errors.As(err, &e) || e.Kind != errs.Invalid || e.Field != "node" {
		t.Fatalf("got %#v, want Invalid for the field node", err)
	}
}

// If a node is removed while it has an open stream, the stream ends at the next message.
func TestStreamEndsWithItsNode(t *testing.T) {
	c := inprocess.New(t)
	c.Bootstrap()
	o := c.JoinWorker("w1")
	s, err := v1.NewAgentServiceClient(c.AsNode(o.NodeDir)).Session(c.Context())
	if err != nil {
		t.Fatal(err)
	}
	hello := &v1.AgentMessage{Message: &v1.AgentMessage_Hello{Hello: &v1.Hello{Node: "w1", BootId: "b1", Features: inprocess.ReleaseFeatures(), Capacity: &v1.Resources{MilliCpu: 1000, Memory: 1 << 30}}}}
	if err := s.Send(hello); err != nil {
		t.Fatal(err)
	}
	if _, err := s.Recv(); err != nil {
		t.Fatalf("the session was not accepted: %v", err)
	}
	if _, err := v1.NewNodeServiceClient(c.Operator()).Remove(c.Context(), &v1.RemoveNodeRequest{Name: "w1"}); err != nil {
		t.Fatal(err)
	}
	beat := &v1.AgentMessage{Message: &v1.AgentMessage_Heartbeat{Heartbeat: &v1.Heartbeat{Seq: 1, SentBoottime: 1, Healthy: true}}}
	if err := s.Send(beat); err != nil && !errors.Is(err, io.EOF) {
		t.Fatal(err)
	}
	for {
		m, err := s.Recv()
		if err != nil {
			if !errors.Is(err, errs.Unauthenticated) && !errors.Is(err, errs.Denied) {
				t.Fatalf("the stream ended with unexpected error %v", err)
			}
			return
		}
		if m.GetHeartbeatAck() != nil {
			t.Fatal("a heartbeat from a removed node was acknowledged")
		}
	}
}

// After a restore, an operator may notice an API key that should have been excluded, and repeat the request with
// that exclusion added. The repeated request must be rejected. If it returned the first response again, the operator
// would believe that the key had been excluded.
func TestBootstrapRestoreExclusionsApplyOnce(t *testing.T) {
	c := inprocess.New(t)
	c.Bootstrap()
	c.PutHerd("analytics", nil)
	op := c.Operator()
	keys := v1.NewIdentityServiceClient(op)
	k, err := keys.CreateKey(c.Context(), &v1.CreateKeyRequest{Herd: "analytics", Role: "viewer"})
	if err != nil {
		t.Fatal(err)
	}
	backup := c.Snapshot()
	restore := func(without ...string) error {
		r, err := v1.NewClusterServiceClient(op).Restore(c.Context())
		if err != nil {
			return err
		}
		if err := r.Send(&v1.RestoreChunk{RequestId: "restore-1", Data: backup, FoundedFrom: true, WithoutKeys: without}); err != nil {
			return err
		}
		_, err = r.CloseAndRecv()
		return err
	}
	for range 2 {
		if err := restore(); err != nil {
			t.Fatal(err)
		}
	}
	if err := restore(k.GetKey().GetId()); !errors.Is(err, errs.Conflict) || !strings.Contains(errs.HintOf(err), "runink apikey revoke") {
		t.Errorf("repeated request with more exclusions: got %v, want Conflict with a hint to revoke the key", err)
	}
}

// A restore brings back data only. A node that was drained after the backup stays drained and keeps its labels.
func TestRestorePreservesNodeState(t *testing.T) {
	c := inprocess.OneNode(t)
	op := c.Operator()
	nodes := v1.NewNodeServiceClient(op)
	backup := c.Snapshot()
	if _, err := nodes.Drain(c.Context(), &v1.DrainNodeRequest{Name: "n1", Reason: "its disk is failing"}); err != nil {
		t.Fatal(err)
	}
	if _, err := nodes.Label(c.Context(), &v1.LabelNodeRequest{Name: "n1", Set: map[string]string{"zone": "a"}}); err != nil {
		t.Fatal(err)
	}
	r, err := v1.NewClusterServiceClient(op).Restore(c.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Send(&v1.RestoreChunk{RequestId: "restore-1", Data: backup}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.CloseAndRecv(); err != nil {
		t.Fatal(err)
	}
	n, err := nodes.Get(c.Context(), &v1.GetNodeRequest{Name: "n1"})
	if err != nil {
		t.Fatal(err)
	}
	if n.GetLabels()["zone"] != "a" || !n.GetCordoned() {
		t.Errorf("node after the restore = %v, want it cordoned and labelled zone=a", n)
	}
}

// A run's node is lost after the backup. The restored state places the run on that node again, and the run moves
// elsewhere once the node's lease has expired a second time.
func TestRestoreOfARunOnALostNode(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.OneNode(t)
	live := inprocess.NewLiveSet()
	release := make(chan struct{})
	agents := map[string]*inprocess.Agent{}
	for _, name := range []string{"w1", "w2"} {
		a := c.Worker(name, live)
		a.Work = inprocess.BlockUntil(release, inprocess.Success(nil))
		agents[name] = a.Start()
	}
	c.WaitReady("w1", "w2")
	run := c.WaitRunning(c.Submit(inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})).Id)
	lostNode := inprocess.NodesOf(run)["s0"]
	backup := c.Snapshot()
	agents[lostNode].SetPartitioned(true)
	c.AwaitRun(run.Id, "moved", func(r *v1.Run) bool { return r.Regions[0].Epoch == 2 && r.Regions[0].State == "running" })
	r, err := v1.NewClusterServiceClient(c.Operator()).Restore(c.Context())
	if err != nil {
		t.Fatal(err)
	}
	if err := r.Send(&v1.RestoreChunk{RequestId: "restore-1", Data: backup}); err != nil {
		t.Fatal(err)
	}
	if _, err := r.CloseAndRecv(); err != nil {
		t.Fatal(err)
	}
	run = c.AwaitRun(run.Id, "moved again", func(r *v1.Run) bool { return r.Regions[0].Epoch >= 2 && r.Regions[0].State == "running" })
	if inprocess.NodesOf(run)["s0"] == lostNode {
		t.Errorf("the run is on the lost node: %v", run.Regions[0])
	}
	close(release)
	c.WaitSucceeded(run.Id)
	live.Check(t)
}

// No header can change the caller's identity.
func TestRESTForgedIdentity(t *testing.T) {
	c := inprocess.New(t)
	n := c.Bootstrap()
	w := c.JoinWorker("w1")
	der := string(c.OperatorTLS().Certificate[0])
	for name, id := range map[string]inprocess.Credential{
		"anonymous":    {},
		"worker":       {Cert: w.NodeDir.TLSCertificate},
		"control node": {Cert: n.NodeDir().TLSCertificate},
	} {
		r := c.REST(id, n.Addr)
		for _, prefix := range []string{"", "Grpc-Metadata-", "grpcgateway-", "Grpc-Metadata-Grpcgateway-"} {
			var who struct{ Principal string }
			err := r.Get("/v1/whoami", &who,
				prefix+apiserver.PrincipalHeader, "operator:alice", prefix+apiserver.KeyHeader, c.OperatorPin(),
				prefix+rest.CertificateKey, base64.StdEncoding.EncodeToString([]byte(der)), prefix+strings.TrimSuffix(rest.CertificateKey, "-bin"), base64.StdEncoding.EncodeToString([]byte(der)))
			if err != nil || strings.HasPrefix(who.Principal, "operator") {
				t.Errorf("%s with header prefix %s was identified as %v, %v", name, prefix, who, err)
			}
		}
	}
}

// A panic in a handler fails one REST request and does not crash the replica.
func TestRESTPanic(t *testing.T) {
	c := inprocess.New(t)
	c.Tune = append(c.Tune, withPanickyNodes)
	n := c.Bootstrap()
	r := c.REST(c.AsOperator(), n.Addr)
	_, err := r.Do(http.MethodGet, "/v1/nodes/n1", "")
	if a, ok := errors.AsType[*inprocess.HTTPError](err); !ok || a.Code != 500 || a.Err.Kind != errs.Internal {
		t.Errorf("request to a handler that panics: got %v, want status 500 and Internal", err)
	}
	if _, err := r.Do(http.MethodGet, "/v1/whoami", ""); err != nil {
		t.Error(err)
	}
}
