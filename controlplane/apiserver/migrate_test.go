package apiserver_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/apiserver"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/feature"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

const oldStateVersion = barn.MinStateVersion - 1

func restartAt(c *inprocess.Cluster, n *inprocess.Node, stateVersion uint16) {
	n.Stop(c.T)
	n.Config.StateVersion = stateVersion
	c.StartNode(n)
}

func awaitStateVersion(c *inprocess.Cluster, want uint32) {
	c.T.Helper()
	c.Eventually(fmt.Sprint("state version ", want), func() error {
		st, err := v1.NewClusterServiceClient(c.Operator()).Status(c.Context(), &v1.ClusterStatusRequest{})
		if err == nil && st.StateVersion != want {
			err = fmt.Errorf("it is %d", st.StateVersion)
		}
		return err
	})
}

// Old state is served only after all control nodes have this release. Until then, the old release can take it back.
func TestMigrationWaitsForAllControlNodes(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.OneNodeAtVersion(t, oldStateVersion)
	n1 := c.Nodes["n1"]
	n2 := c.NewNode("n2", []string{n1.Addr}, c.CreateToken("n2", "control+worker").GetToken())
	n2.Config.StateVersion = oldStateVersion
	if _, err := apiclient.Join(c.Context(), n2.JoinOptions()); err != nil {
		t.Fatal(err)
	}
	c.StartNode(n2)
	c.WaitVoters(2)

	restartAt(c, n1, 0)
	c.Eventually("n1 names the node that it waits for", func() error {
		if status := n1.Status(); !strings.HasSuffix(status.Message, "its migration is waiting for n2") || !strings.Contains(status.Hint, "upgrade.md") {
			return fmt.Errorf("its status is %+v", status)
		}
		return nil
	})
	c.PutHerd("served-by-the-old-release", nil)
	restartAt(c, n1, oldStateVersion)
	awaitStateVersion(c, oldStateVersion)

	restartAt(c, n1, 0)
	restartAt(c, n2, 0)
	awaitStateVersion(c, barn.StateVersion)
	for _, n := range c.Nodes {
		if _, err := v1.NewHerdServiceClient(c.Operator(n.Addr)).Get(c.Context(), &v1.GetHerdRequest{Name: "served-by-the-old-release"}); err != nil {
			t.Errorf("%s: %v", n.Name, err)
		}
		c.Eventually("a snapshot on "+n.Name, func() error {
			if snapshots, err := os.ReadDir(filepath.Join(n.Options.BarnDir, "snapshots")); len(snapshots) == 0 {
				return errors.Join(errors.New("no snapshot exists"), err)
			}
			return nil
		})
	}
}

// A node that may still roll back leaves the state as it is, and serves nothing.
func TestNoMigrationOnTrial(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.OneNodeAtVersion(t, oldStateVersion)
	n := c.Nodes["n1"]
	n.OnTrial.Store(true)
	restartAt(c, n, 0)
	if _, err := v1.NewHerdServiceClient(c.Operator()).List(c.Context(), &v1.ListHerdsRequest{}); !strings.Contains(fmt.Sprint(err), "its migration is waiting for n1") {
		t.Errorf("got %v, want an error about the migration", err)
	}
	awaitStateVersion(c, oldStateVersion)
	n.OnTrial.Store(false)
	awaitStateVersion(c, barn.StateVersion)
}

func TestStateVersionCannotBeHeldBelowTheMinimum(t *testing.T) {
	c := inprocess.OneNodeAtVersion(t, oldStateVersion)
	n := c.Nodes["n1"]
	n.Stop(t)
	o := n.Options
	o.MinStateVersion = 0
	if err := apiserver.Run(t.Context(), o); !errors.Is(err, errs.Invalid) || !strings.Contains(errs.HintOf(err), "remove runink.stateversion=4") {
		t.Errorf("got %v, want a request to remove the argument", err)
	}
}

func TestOlderAgentIsRefused(t *testing.T) {
	c := inprocess.OneNode(t)
	agents := v1.NewAgentServiceClient(c.Worker("w1", inprocess.NewLiveSet()).API)
	for name, features := range map[string][]string{"an old agent": nil, "an old keeper": {feature.NodePlanVersion5}} {
		s, err := agents.Session(c.Context())
		if err == nil {
			err = s.Send(&v1.AgentMessage{Message: &v1.AgentMessage_Hello{Hello: &v1.Hello{Node: "w1", BootId: "b", Features: features}}})
		}
		if err != nil {
			t.Fatal(err)
		}
		if _, err := s.Recv(); !errors.Is(err, errs.Conflict) || !strings.Contains(errs.HintOf(err), "upgrade.md") {
			t.Errorf("%s: got %v, want a refusal with the upgrade step", name, err)
		}
	}
}

// A new plan is rejected while a control node cannot read it, and then waits for a worker that can. Stored plans run
// throughout.
func TestNewPlanDuringAnUpgrade(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.OneNodeAtVersion(t, barn.MinStateVersion)
	w := c.Worker("w1", inprocess.NewLiveSet())
	w.NotUpgraded = true
	w.Start()
	stored, current := inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{}), inprocess.SlicesPlan(1, plan.Requires{}, plan.Affinity{})
	stored.Version, current.Version = plan.Version-1, plan.Version
	if _, err := c.Runs().Submit(c.Context(), c.Request(current)); !strings.Contains(errs.HintOf(err), "upgrade all control nodes") {
		t.Errorf("got %v, want a request to upgrade the control nodes", err)
	}
	c.UpgradeTo(barn.StateVersion)
	waiting := c.Submit(current)
	c.WaitSucceeded(c.Submit(stored).Id)
	c.Eventually("the run waits for an upgraded worker", func() error {
		why, err := c.Runs().Explain(c.Context(), &v1.ExplainRunRequest{Id: waiting.Id})
		if err == nil && !strings.Contains(why.String(), feature.NodePlanVersion6) {
			err = fmt.Errorf("its explanation is %v", why)
		}
		return err
	})
	w.Stop()
	w.NotUpgraded = false
	w.Start()
	c.WaitSucceeded(waiting.Id)
}
