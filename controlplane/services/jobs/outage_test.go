package jobs_test

import (
	"context"
	"fmt"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestDefaultOutagePolicy(t *testing.T) {
	for version, want := range map[uint16]string{4: "fence 300", 5: "continue 300"} {
		q := &jobQueue{Cluster: inprocess.OneNodeAtVersion(t, version)}
		put := func(policy string, seconds int64) error {
			p := &v1.Partition{Name: "p", Selector: "x", MemoryPerCpu: 1, MilliCpu: 1000, OutagePolicy: policy, OutageTimeoutSeconds: seconds}
			return q.tryPutSite(&v1.Site{Partitions: []*v1.Partition{p}})
		}
		expectAfterPlainPut := func(want string) {
			t.Helper()
			q.must(put("", 0))
			s, err := v1.NewSiteServiceClient(q.Operator()).Get(q.Context(), &v1.GetSiteRequest{})
			q.must(err)
			if policy, seconds := site.OutagePolicy(s.Partitions[0]); fmt.Sprint(policy, " ", seconds) != want {
				t.Errorf("state version %d: the policy is %s %d, want %s", version, policy, seconds, want)
			}
		}
		expectAfterPlainPut(want)
		if version == 4 {
			q.expectError(put("continue", 0), "state version 5")
			continue
		}
		q.must(put("fence", 60))
		expectAfterPlainPut("fence 60")
	}
}

// w1 runs the previous release, which kills a job when its lease ends.
func TestOutagePolicyNeedsAllNodesOfTheJob(t *testing.T) {
	q := newJobQueue(t)
	policies := make(chan *v1.OutagePolicy, 1)
	upgraded := q.Worker("w2", inprocess.NewLiveSet())
	upgraded.Jobs = true
	upgraded.Features = []string{feature.NodeOutages}
	upgraded.Work = func(ctx context.Context, as *v1.SliceAssignment) inprocess.Exit {
		policies <- as.Outage
		<-ctx.Done()
		return inprocess.Success(nil)
	}
	upgraded.Start()
	q.WaitReady("w2")
	q.putSite(&v1.Site{Partitions: []*v1.Partition{{Name: "both", Selector: feature.NodeJobs, MemoryPerCpu: 1 << 20, MilliCpu: 500}}})
	for nodes, want := range map[int32]bool{1: true, 2: false} {
		id := q.sbatch(&v1.JobSpec{Partition: "both", Nodes: nodes, Tasks: nodes, NodeNames: []string{"w2"}})
		q.waitState(id, "RUNNING")
		if policy := <-policies; (policy != nil) != want {
			t.Errorf("a job on %d nodes has the policy %v", nodes, policy)
		}
	}
}

func TestClonedNodeIsRefusedAndReported(t *testing.T) {
	q := newJobQueue(t)
	id := q.sbatch(&v1.JobSpec{})
	q.waitState(id, "RUNNING")
	for range 2 { // The second time, the leader knows the clone.
		clone, err := v1.NewAgentServiceClient(q.worker.API).Session(q.Context())
		q.must(err)
		q.must(clone.Send(&v1.AgentMessage{Message: &v1.AgentMessage_Hello{Hello: &v1.Hello{Node: "w1", BootId: "clone", Addresses: []string{"192.0.2.7"}}}}))
		_, err = clone.Recv()
		q.expectError(err, "in use by another boot")
	}
	nodes, err := v1.NewNodeServiceClient(q.Operator()).List(q.Context(), &v1.ListNodesRequest{})
	q.must(err)
	if text := nodes.String(); !strings.Contains(text, "a second machine (192.0.2.7)") {
		t.Errorf("the clone is not reported: %s", text)
	}
	q.waitState(id, "RUNNING")
}
