package jobs_test

import (
	"fmt"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

func TestDefaultOutagePolicy(t *testing.T) {
	q := &jobQueue{Cluster: inprocess.OneNode(t)}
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
			t.Errorf("the policy is %s %d, want %s", policy, seconds, want)
		}
	}
	expectAfterPlainPut("continue 300")
	q.must(put("fence", 60))
	expectAfterPlainPut("fence 60")
}

func TestClonedNodeIsRefusedAndReported(t *testing.T) {
	q := newJobQueue(t)
	id := q.sbatch(&v1.JobSpec{})
	q.waitState(id, "RUNNING")
	for range 2 { // The second time, the leader knows the clone.
		clone, err := v1.NewAgentServiceClient(q.worker.API).Session(q.Context())
		q.must(err)
		q.must(clone.Send(&v1.AgentMessage{Message: &v1.AgentMessage_Hello{Hello: &v1.Hello{Node: "w1", BootId: "clone", Features: inprocess.ReleaseFeatures(), Addresses: []string{"192.0.2.7"}}}}))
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
