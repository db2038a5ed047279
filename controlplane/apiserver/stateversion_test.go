package apiserver_test

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// The state version is raised once all control nodes support the next version. A control node that does not support
// the cluster's version cannot join.
func TestStateVersionFollowsTheOldestControlNode(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	c := inprocess.New(t)
	n1 := c.NewNode("n1", nil, "")
	n1.Config.StateVersion = barn.MinStateVersion // behave like the previous release
	c.StartNode(n1)
	if _, err := c.SendBootstrap(n1, "bootstrap-1"); err != nil {
		t.Fatal(err)
	}
	tok := c.CreateToken("n2", "control+worker")
	n2 := c.NewNode("n2", []string{n1.Addr}, tok.GetToken())
	n2.Config.StateVersion = barn.MinStateVersion
	o := n2.JoinOptions()
	o.StateVersion = barn.MinStateVersion
	if _, err := apiclient.Join(c.Context(), o); err != nil {
		t.Fatal(err)
	}
	c.StartNode(n2)
	c.WaitVoters(2)

	waitVersion := func(version uint32, older ...string) {
		t.Helper()
		c.Eventually(fmt.Sprintf("state version %d, held back by %v", version, older), func() error {
			st, err := v1.NewClusterServiceClient(c.Operator()).Status(c.Context(), &v1.ClusterStatusRequest{})
			if err != nil {
				return err
			}
			if st.GetStateVersion() != version || !slices.Equal(st.GetUpgradeFirst(), older) {
				return fmt.Errorf("state version is %d, held back by %v", st.GetStateVersion(), st.GetUpgradeFirst())
			}
			return nil
		})
	}
	waitVersion(barn.MinStateVersion)
	leader, other := c.Leader(), n1
	if leader == n1 {
		other = n2
	}
	upgrade := func(n *inprocess.Node) {
		n.Stop(t)
		n.Config.StateVersion = 0
		c.StartNode(n)
		c.WaitVoters(2)
	}
	upgrade(leader) // the other node becomes the leader during the restart, and may remain the leader
	if _, err := v1.NewClusterServiceClient(c.Operator()).TransferLeadership(c.Context(), &v1.TransferLeadershipRequest{
		Node: leader.Name, RequestId: apiclient.NewRequestID(),
	}); err != nil {
		t.Fatal(err)
	}
	waitVersion(barn.MinStateVersion, other.Name)
	other.OnTrial.Store(true)
	upgrade(other)
	for _, n := range []*inprocess.Node{other, leader, other} {
		if _, err := v1.NewClusterServiceClient(c.Operator()).TransferLeadership(c.Context(), &v1.TransferLeadershipRequest{Node: n.Name, RequestId: apiclient.NewRequestID()}); err != nil {
			t.Fatal(err)
		}
		waitVersion(barn.MinStateVersion, other.Name)
	}
	other.OnTrial.Store(false)
	waitVersion(barn.StateVersion)

	tok = c.CreateToken("n3", "control")
	n3 := c.NewNode("n3", []string{n1.Addr}, tok.GetToken())
	n3.Config.Role = "control"
	o = n3.JoinOptions()
	o.StateVersion = barn.MinStateVersion
	if _, err := apiclient.Join(c.Context(), o); !errors.Is(err, errs.Conflict) {
		t.Errorf("join of a control node of the previous release: got %v, want Conflict", err)
	}
	o.StateVersion = barn.StateVersion
	if _, err := apiclient.Join(c.Context(), o); err != nil {
		t.Errorf("the rejected join consumed the token: %v", err)
	}
}

// A new cluster must reach the newest state version before Bootstrap returns, because the operator may immediately
// restore a backup of that version.
func TestBootstrapUsesNewestStateVersion(t *testing.T) {
	c := inprocess.New(t)
	n := c.Bootstrap()
	st, err := v1.NewClusterServiceClient(c.Operator()).Status(c.Context(), &v1.ClusterStatusRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if st.GetStateVersion() != barn.StateVersion {
		t.Errorf("%s bootstrapped a cluster at state version %d", n.Name, st.GetStateVersion())
	}
}
