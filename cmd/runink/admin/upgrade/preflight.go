package upgrade

import (
	"context"
	"slices"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/scheduler"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/rollout"
)

// checkVersions returns an error if the cluster and the target cannot work together.
func (u *nodeUpgrade) checkVersions(st *v1.ClusterStatusResponse, all []*v1.Node) error {
	// The target also applies to the control nodes if it is an image, or if all control nodes are systemd hosts.
	includesControlNodes := u.target.isImage || !slices.ContainsFunc(all, func(n *v1.Node) bool {
		return rollout.IsControl(n) && (rollout.IsAppliance(n) || rollout.IsOnline(n) && n.GetProgram() == nil)
	})
	currentVersion, newestVersion := st.GetStateVersion(), st.GetNewestStateVersion()
	switch {
	case len(st.GetUpgradeFirst()) > 0 && !includesControlNodes:
		return errs.E(errs.Conflict, opUpgrade, "these control nodes run an older release or are unavailable: %s", strings.Join(st.GetUpgradeFirst(), ", ")).
			WithHint("upgrade or start them first (see docs/operate/upgrade.md)")
	case u.target.stateVersion < currentVersion:
		return errs.E(errs.Conflict, opUpgrade, "%s supports state version %d, but the cluster uses %d", u.target.name(), u.target.stateVersion, currentVersion).
			WithHint("use a release at least as new as the control nodes' release, which `runink version` shows")
	case u.target.stateVersion > newestVersion && !includesControlNodes:
		return errs.E(errs.Conflict, opUpgrade, "%s supports state version %d, but control node %s supports only %d", u.target.name(), u.target.stateVersion, st.GetAnsweredBy(), newestVersion).
			WithHint("upgrade the control nodes first (see docs/operate/upgrade.md)")
	}
	return nil
}

// Group selects nodes. The zero value selects all.
type Group struct {
	Names []string
	Label string // KEY or KEY=VALUE
}

// Filter returns the group's nodes, control nodes first. Errors: NotFound.
func (g Group) Filter(all []*v1.Node) ([]*v1.Node, error) {
	const op = "select nodes"
	for _, name := range g.Names {
		if !slices.ContainsFunc(all, func(n *v1.Node) bool { return n.GetName() == name }) {
			return nil, errs.E(errs.NotFound, op, "node %q not found", name).WithField("NAME").WithHint("run `runink node list` to list nodes")
		}
	}
	var controls, workers []*v1.Node
	for _, n := range all {
		switch {
		case len(g.Names) > 0 && !slices.Contains(g.Names, n.GetName()), g.Label != "" && !scheduler.HasLabel(n.GetLabels(), g.Label):
		case rollout.IsControl(n):
			controls = append(controls, n)
		default:
			workers = append(workers, n)
		}
	}
	if len(controls)+len(workers) == 0 {
		return nil, errs.E(errs.NotFound, op, "no node has the label %s", g.Label).WithField("--nodes-with").WithHint("run `runink node list` to see the labels")
	}
	return append(controls, workers...), nil
}

// survey is the cluster as the command finds it.
type survey struct {
	nodes   []*v1.Node // those that the target applies to
	skipped []SkippedNode
}

// survey returns an error if a selected node cannot be upgraded.
func (u *nodeUpgrade) survey(ctx context.Context) (*survey, error) {
	st, err := u.cluster.Status(ctx, &v1.ClusterStatusRequest{})
	if err != nil {
		return nil, err
	}
	if err := apiclient.CheckRelease(st); err != nil {
		return nil, errs.Wrap(opUpgrade, err)
	}
	all, err := u.listNodes(ctx)
	if err != nil {
		return nil, err
	}
	if err := u.checkVersions(st, all); err != nil {
		return nil, err
	}
	group, err := u.Group.Filter(all)
	if err != nil {
		return nil, err
	}
	s, target := &survey{}, u.target.message()
	var blocked []string
	for _, n := range group {
		reason, outOfScope := rollout.WhyNotUpgradable(target, n)
		if mismatch := u.target.signedArgsMismatch(n); mismatch != "" && rollout.IsAppliance(n) && !rollout.IsOtherPlatform(target, n) {
			reason, outOfScope = mismatch, true
		}
		switch {
		case reason == "":
			s.nodes = append(s.nodes, n)
		case outOfScope && len(u.Group.Names) == 0:
			s.skipped = append(s.skipped, SkippedNode{n.GetName(), reason})
		default:
			blocked = append(blocked, n.GetName()+": "+reason)
		}
	}
	if len(blocked) > 0 {
		return nil, errs.E(errs.Conflict, opUpgrade, "%s", strings.Join(blocked, "; ")).
			WithHint("nothing was changed; to upgrade only the other nodes, pass their names")
	}
	// Also check the skipped nodes, which will get the image from the network or from removable media.
	return s, u.checkNodes(ctx, slices.DeleteFunc(group, func(n *v1.Node) bool {
		return rollout.IsOtherPlatform(target, n) || u.target.signedArgsMismatch(n) != ""
	}))
}

// sessionWait is how long the agents may take to reach a new leader.
const sessionWait = 10 * time.Second

// listNodes returns all nodes with their programs.
func (u *nodeUpgrade) listNodes(ctx context.Context) (all []*v1.Node, err error) {
	err = pollFor(ctx, sessionWait, func() (bool, error) {
		list, err := u.nodes.List(ctx, &v1.ListNodesRequest{})
		all = list.GetNodes()
		return !slices.ContainsFunc(all, lacksReport), err
	})
	for i, n := range all {
		if lacksReport(n) {
			n.State = "joining"
		}
		if n.State != "control" || !u.target.isImage {
			continue
		}
		if all[i], err = u.nodes.Get(ctx, &v1.GetNodeRequest{Name: n.Name}); err != nil {
			return nil, err
		}
		if all[i].Program == nil {
			all[i].State = "lost"
		}
	}
	return all, err
}

// lacksReport reports whether a node counts as online, although its agent has not described its program.
func lacksReport(n *v1.Node) bool {
	return rollout.IsOnline(n) && n.State != "control" && n.GetProgram().GetSystem() == ""
}
