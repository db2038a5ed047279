package streams_test

import (
	"encoding/json"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/artifacts"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
)

// codeOfCheckpoint returns the code digest of the plan that Compare returns, or "".
func codeOfCheckpoint(c *inprocess.Cluster, rollback bool) string {
	c.T.Helper()
	req := &v1.CompareStreamRequest{Herd: "analytics", Name: "test", Rollback: rollback, WithPlan: true}
	last, err := v1.NewStreamServiceClient(c.Operator()).Compare(c.Context(), req)
	var p plan.Plan
	if len(last.GetPlan()) > 0 {
		err = json.Unmarshal(last.Plan, &p)
	}
	if err != nil {
		c.T.Fatal(err)
	}
	return p.CodeDigest
}

func submitCode(c *inprocess.Cluster, code string, change *v1.StreamChange) string {
	p := inprocess.StreamPlan("test", 2)
	p.CodeDigest = code
	return c.MustSubmitStream(p, change)
}

// runToCheckpoint runs a version of the pipeline until it has stopped at a checkpoint.
func runToCheckpoint(c *inprocess.Cluster, code string, change *v1.StreamChange) *v1.Run {
	c.T.Helper()
	id := submitCode(c, code, change)
	c.AwaitRun(id, "runs", func(r *v1.Run) bool { return r.State == "running" })
	if _, err := v1.NewStreamServiceClient(c.Operator()).Stop(c.Context(), &v1.StopStreamRequest{Id: id}); err != nil {
		c.T.Fatal(err)
	}
	return c.WaitSucceeded(id)
}

func deleteRun(c *inprocess.Cluster, id string) {
	c.Eventually("the run is deleted", func() error {
		_, err := c.Runs().Delete(c.Context(), &v1.DeleteRunRequest{Id: id, RequestId: apiclient.NewRequestID()})
		return err
	})
}

func TestCheckpointKeepsItsBundle(t *testing.T) {
	t.Parallel()
	c, state := inprocess.StreamCluster(t)
	inprocess.Stream{Every: 20 * time.Millisecond}.Install(c.Worker("w1", inprocess.NewLiveSet())).Start()
	want := func(last, rollback string) {
		t.Helper()
		if got := [2]string{codeOfCheckpoint(c, false), codeOfCheckpoint(c, true)}; got != [2]string{last, rollback} {
			t.Errorf("the checkpoints have the plans %q, want %q and %q", got, last, rollback)
		}
	}
	want("", "")
	first := runToCheckpoint(c, "first", nil)
	deleteRun(c, first.Id)
	want("first", "")
	deleteRun(c, runToCheckpoint(c, "second", nil).Id)
	want("second", "first")
	if owners := artifacts.Referrers(state(), first.BundleDigest); len(owners) != 1 {
		t.Errorf("the first bundle is referenced by %v, want only the rollback", owners)
	}
	runToCheckpoint(c, "third", &v1.StreamChange{Rollback: true})
	want("third", "first")
	if _, err := v1.NewStreamServiceClient(c.Operator()).Delete(c.Context(), &v1.DeleteStreamRequest{Herd: "analytics", Name: "test"}); err != nil {
		t.Fatal(err)
	}
	if owners := artifacts.Referrers(state(), first.BundleDigest); len(owners) > 0 {
		t.Errorf("after its stream was deleted, the first bundle is referenced by %v", owners)
	}
}

// A checkpoint from before the upgrade has the bundle of the last run, and keeps it when that is no longer the last.
func TestOlderCheckpointGetsTheBundleOfItsRun(t *testing.T) {
	t.Parallel()
	for name, supersede := range map[string]func(c *inprocess.Cluster, run string){
		"deleted": deleteRun,
		"followed by a run without checkpoints": func(c *inprocess.Cluster, _ string) {
			p := inprocess.StreamPlan("test", 2)
			p.Slices[0].Requires.Labels = []string{"absent"}
			c.MustSubmitStream(p, nil)
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := inprocess.OneNodeAtVersion(t, feature.CheckpointPlans.Version()-1)
			inprocess.Stream{Every: 20 * time.Millisecond}.Install(c.Worker("w1", inprocess.NewLiveSet())).Start()
			run := runToCheckpoint(c, "old", nil)
			c.UpgradeTo(feature.CheckpointPlans.Version())
			before := codeOfCheckpoint(c, false)
			supersede(c, run.Id)
			if after := codeOfCheckpoint(c, false); before != "old" || after != "old" {
				t.Errorf("the checkpoint has the plan %q and then %q, want the old one", before, after)
			}
		})
	}
}
