//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/testcluster/simnode"
	"github.com/runink/runink/tools/wait"
)

func noError(t *testing.T, all ...error) {
	t.Helper()
	if err := errors.Join(all...); err != nil {
		t.Fatal(err)
	}
}

// simulatedFleet returns workers that have tokens and are powered off.
func simulatedFleet(t *testing.T, c *namespaces.Cluster, count int) (simnode.Site, simnode.Fleet) {
	t.Helper()
	site, err := simnode.NewSite(t.Context(), c, t.TempDir())
	noError(t, err)
	fleet, err := site.Fleet(t.Context(), 0, count)
	t.Cleanup(func() {
		fleet.PowerOff()
		noError(t, site.Close())
	})
	noError(t, err)
	return site, fleet
}

// usePartialPeerLists admits enough nodes to make the cluster large.
func usePartialPeerLists(t *testing.T, c *namespaces.Cluster) {
	t.Helper()
	_, fleet := simulatedFleet(t, c, nodecfg.LargeCluster)
	for _, n := range fleet {
		noError(t, n.Join(t.Context()))
	}
}

// largeCluster is three control nodes and 500 simulated workers.
type largeCluster struct {
	*namespaces.Cluster
	t     *testing.T
	site  simnode.Site
	fleet simnode.Fleet
	api   *apiclient.Client
}

// awaitState waits until the API shows the current boots of the nodes in the given state, and returns all nodes.
func (c largeCluster) awaitState(ctx context.Context, fleet simnode.Fleet, state string) map[string]*v1.Node {
	c.t.Helper()
	listed := map[string]*v1.Node{}
	wait.For(ctx, c.t, "the state "+state, func() error {
		list, err := v1.NewNodeServiceClient(c.api).List(ctx, &v1.ListNodesRequest{})
		if err != nil {
			return err
		}
		for _, n := range list.Nodes {
			listed[n.Name] = n
		}
		for _, n := range fleet {
			if got, own := listed[n.Config.Node], n.Status(); got.GetState() != state || got.GetBootId() != own.Boot {
				return fmt.Errorf("the node has %+v, and the API shows %v", own, got)
			}
		}
		return nil
	})
	return listed
}

func (c largeCluster) awaitVoters(ctx context.Context) {
	c.t.Helper()
	wait.For(ctx, c.t, "all control nodes", func() error {
		status, err := v1.NewClusterServiceClient(c.api).Status(ctx, &v1.ClusterStatusRequest{})
		if err == nil && len(status.VotersAway) > 0 {
			return fmt.Errorf("%v do not respond", status.VotersAway)
		}
		return err
	})
}

// converge waits until all workers hold a new lease and are ready.
func (c largeCluster) converge(ctx context.Context, event string) map[string]*v1.Node {
	c.t.Helper()
	began := keeper.Boottime()
	wait.For(ctx, c.t, "leases after "+event, func() error { return c.fleet.Summary(began).Err() })
	listed := c.awaitState(ctx, c.fleet, "ready")
	c.t.Logf("converged %s after %s", (keeper.Boottime() - began).Round(100*time.Millisecond), event)
	return listed
}

// bootWhileLeaderFails boots all workers at once. It cuts off the leader as soon as the first worker has a session.
func (c largeCluster) bootWhileLeaderFails(ctx context.Context, event string) map[string]*v1.Node {
	c.t.Helper()
	c.awaitVoters(ctx)
	leader, err := c.Leader(ctx)
	noError(c.t, err)
	c.fleet.PowerOn(ctx)
	for c.fleet.Summary(0).Sessions == 0 && ctx.Err() == nil {
		time.Sleep(time.Millisecond) // wait.For polls too rarely to catch the first session
	}
	noError(c.t, leader.Plug(false), leader.PowerOff())
	c.t.Logf("the leader failed while %d workers had no lease", c.fleet.Summary(0).Waiting)
	listed := c.converge(ctx, event)
	noError(c.t, leader.Plug(true), leader.Boot(ctx))
	c.awaitVoters(ctx)
	return listed
}

// keepsJobs gives every worker a job. It then disconnects the leader together with half of the workers.
func (c largeCluster) keepsJobs(ctx context.Context) {
	c.t.Helper()
	noError(c.t, c.site.SubmitJobs(ctx, len(c.fleet)))
	checkJobs := func() error { return c.fleet.Summary(0).CheckJobs(len(c.fleet)) }
	wait.For(ctx, c.t, "a job on every worker", checkJobs)
	leader, err := c.Leader(ctx)
	noError(c.t, err)
	noError(c.t, leader.Plug(false), leader.PowerOff())
	silent := c.fleet[:len(c.fleet)/2]
	for _, n := range silent {
		n.Plug(false)
	}
	c.awaitState(ctx, silent, "lost")
	for _, n := range silent {
		n.Plug(true)
	}
	c.converge(ctx, "a failover under jobs")
	wait.For(ctx, c.t, "the new leader's assignments", func() error { return c.fleet.Summary(0).CheckAssignments() })
	noError(c.t, checkJobs())
}

// A large cluster recovers without an operator when all nodes boot at once, even if the leader fails meanwhile. Nodes
// that flap do not disturb the others, and a failover loses no job.
//
//test:covers controlplane/runs controlplane/apiserver internal/apiclient agent/session.go tools/testcluster/simnode
func TestLargeClusterRecovers(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), 9*time.Minute)
	defer cancel()
	c := largeCluster{Cluster: threeNodes(ctx, t, 0), t: t}
	cfg, err := c.CLI.APIConfig()
	noError(t, err)
	c.api, err = apiclient.New(cfg)
	noError(t, err)
	defer c.api.Close()
	c.site, c.fleet = simulatedFleet(t, c.Cluster, 500)

	prefixes := map[string]bool{}
	for _, n := range c.bootWhileLeaderFails(ctx, "the first join") {
		prefixes[n.Prefix] = true
	}
	if want := len(c.fleet) + len(c.Nodes); len(prefixes) != want {
		t.Errorf("%d nodes have %d distinct prefixes", want, len(prefixes))
	}

	cutPower := func() {
		for _, n := range c.Nodes {
			noError(t, n.PowerOff())
		}
		c.fleet.PowerOff()
	}
	bootControlNodes := func() {
		for _, n := range c.Nodes {
			noError(t, n.Boot(ctx))
		}
	}
	cutPower()
	bootControlNodes()
	c.awaitState(ctx, c.fleet, "lost") // no node may stay ready only because its leader is gone too
	c.bootWhileLeaderFails(ctx, "a power cut, with the control nodes back first")
	cutPower()
	c.fleet.PowerOn(ctx)
	bootControlNodes()
	before := c.converge(ctx, "a power cut, with the workers back first")

	flapping, steady := c.fleet[:len(c.fleet)/10], c.fleet[len(c.fleet)/10:]
	counts := steady.Summary(0)
	for range 2 {
		for _, n := range flapping {
			n.Plug(false)
		}
		c.awaitState(ctx, flapping, "lost")
		for _, n := range flapping {
			if n.Status().Deadline > keeper.Boottime() {
				t.Errorf("%s was declared lost while it held a lease", n.Config.Node)
			}
			n.Plug(true)
		}
		c.converge(ctx, "links came back")
		for range 3 {
			flapping.PowerOff()
			flapping.PowerOn(ctx)
			c.awaitState(ctx, flapping[:1], "ready") // the others are in various stages of connecting
		}
		c.converge(ctx, "repeated reboots")
	}
	// Each new session gets one desired state.
	if now := steady.Summary(0); now.Expiries != counts.Expiries || now.Updates-counts.Updates > now.Sessions-counts.Sessions {
		t.Errorf("the steady nodes went from %+v to %+v while others flapped", counts, now)
	}
	after := c.awaitState(ctx, c.fleet, "ready")
	for _, n := range steady {
		if name := n.Config.Node; after[name].Revision != before[name].Revision && n.Status().Sessions == 1 {
			t.Errorf("the state of %s was rewritten while others flapped", name)
		}
	}
	c.keepsJobs(ctx)
}

// One user submits a million array elements and polls squeue in many loops. Another user's commands and jobs still
// complete, and no node loses its lease.
//
//test:covers controlplane/services/jobs controlplane/service/queries.go agent/job
func TestBusyUserDoesNotStarveOthers(t *testing.T) {
	s := newJobSite(t.Context(), t)
	s.mustRun("user", "put", "bob", "--uid", "2002", "--gid", fmt.Sprint(jobGID), "--herds", "lab")
	asAda := s.shell(t)
	asAda(`sbatch -Q --array=1-1000000 --exclusive -o /dev/null --wrap 'sleep 1'
		for i in $(seq 48); do (while test -d "$PWD" -a ! -e stop; do squeue && touch polled$i; done; touch stopped$i) >/dev/null 2>&1 & done
		await 'test $(ls polled* | wc -l) = 48'`, "")

	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	defer cancel()
	for _, step := range []struct{ line, want string }{
		{`sinfo -ho %R -p batch`, "batch"},
		{`sbatch -QH -J held -o /dev/null --wrap true && squeue --me -ho %j`, "held"},
		{`scancel --me`, ""},
		{`srun -Q -p all -w n3 hostname`, "n3"},
		{`srun -Q hostname`, "n2"}, // the node for which the array is waiting
	} {
		began, cmd := time.Now(), s.host.Shell(ctx, 2002, jobGID, s.root+"/home", step.line)
		cmd.Env, cmd.WaitDelay = []string{"PATH=" + s.root + "/software/bin:" + os.Getenv("PATH")}, time.Second
		if out, err := cmd.CombinedOutput(); err != nil || strings.TrimSpace(string(out)) != step.want {
			t.Errorf("%s: %v\n%s\nwant %q", step.line, err, out, step.want)
		}
		t.Logf("%s took %s", step.line, time.Since(began).Round(time.Millisecond))
	}
	asAda(`touch stop; await 'test $(ls stopped* | wc -l) = 48'; scancel --me; await '[ -z "$(squeue -h)" ]'`, "")
	if log, err := os.ReadFile(s.c.Nodes[0].Log(namespaces.Server)); err != nil || strings.Contains(string(log), "node lost") {
		t.Errorf("a node lost its lease, or the log is unreadable: %v", err)
	}
}
