// Package upgrade starts the rollout of a release or an image, and follows it. If the cluster cannot store rollouts yet,
// the package runs the rollout itself.
//
// An upgrade starts only if every selected node that is online can be upgraded. The package never resumes a node that
// an operator drained.
package upgrade

import (
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/rollout"
	"github.com/runink/runink/internal/slicesx"
)

// Options configures Run.
type Options struct {
	Group Group
	Pace
	Detach   bool // return as soon as the cluster runs the rollout
	Progress io.Writer
	// Upload stores the archive at path in the cluster, owned by release.Owner, and returns its digest.
	Upload func(ctx context.Context, path string) (digest string, err error)
}

// Run upgrades nodes to target, control nodes first.
func Run(ctx context.Context, api *apiclient.Client, target Target, o Options) (*Result, error) {
	u := &nodeUpgrade{
		nodes: v1.NewNodeServiceClient(api), cluster: v1.NewClusterServiceClient(api), rollouts: v1.NewRolloutServiceClient(api), target: target, Options: o,
		upload: func(ctx context.Context, extraBinaries []string) (string, error) {
			if err := allowTargetImage(ctx, api, target); err != nil {
				return "", err
			}
			return uploadRelease(ctx, o.Upload, target.withBinaries(extraBinaries))
		},
		checkNodes: func(ctx context.Context, nodes []*v1.Node) error {
			if !target.isImage {
				return nil
			}
			return checkExtensions(ctx, v1.NewSystemServiceClient(api), target.imageDir, nodes)
		},
	}
	return u.run(ctx)
}

// nodeUpgrade is one call of Run.
type nodeUpgrade struct {
	Options
	nodes      v1.NodeServiceClient
	cluster    v1.ClusterServiceClient
	rollouts   v1.RolloutServiceClient
	target     Target
	upload     func(ctx context.Context, extraBinaries []string) (digest string, err error)
	checkNodes func(ctx context.Context, nodes []*v1.Node) error
}

// Result is the outcome of an upgrade.
type Result struct {
	Version  string        `json:"version"`
	Digest   string        `json:"program"` // digest of runink, or the image version
	Upgraded []string      `json:"upgraded"`
	UpToDate []string      `json:"had"`               // nodes that already had the release
	Skipped  []SkippedNode `json:"others"`            // nodes that must be upgraded another way, or are upgraded later
	Rollout  uint32        `json:"rollout,omitempty"` // ID, if the cluster runs the upgrade
}

// SkippedNode is a node that must be upgraded another way. Hint explains how.
type SkippedNode struct {
	Node string `json:"node"`
	Hint string `json:"next"`
}

const opUpgrade = "node upgrade"

func (u *nodeUpgrade) run(ctx context.Context) (*Result, error) {
	s, err := u.survey(ctx)
	if err != nil {
		return nil, err
	}
	outdated := u.outdated(s.nodes)
	r, err := u.roll(ctx, s.nodes)
	if err != nil {
		return nil, err
	}
	if !u.Detach {
		if err := u.reportMissingBinaries(ctx, r); err != nil {
			return nil, err
		}
	}
	return u.result(s, outdated, r)
}

func (u *nodeUpgrade) outdated(nodes []*v1.Node) []*v1.Node {
	target := u.target.message()
	return slicesx.Without(nodes, func(n *v1.Node) bool { return rollout.Runs(target, n.GetProgram()) })
}

// roll uploads the archive and rolls it out.
func (u *nodeUpgrade) roll(ctx context.Context, nodes []*v1.Node) (_ *v1.Rollout, err error) {
	r := &v1.Rollout{Kind: rollout.Upgrade, State: rollout.Running, Target: u.target.message(), Limits: u.Limits(len(nodes))}
	for _, n := range nodes {
		r.Nodes = append(r.Nodes, &rollout.Step{Name: n.GetName(), Phase: rollout.Pending})
	}
	outdated := u.outdated(nodes)
	needed := len(outdated) > 0
	if !needed && len(nodes) > 0 {
		if needed, err = u.mustTakeOver(ctx, r); err != nil {
			return nil, err
		}
	}
	if !needed {
		for _, step := range r.Nodes {
			step.Phase = rollout.Done
		}
		return r, nil
	}
	keepNeededBinaries(r.Target, outdated)
	if r.Target.Release, err = u.upload(ctx, slices.Sorted(maps.Keys(r.Target.Others))); err != nil {
		return nil, err
	}
	r, err = u.rollouts.Start(ctx, &v1.StartRolloutRequest{Nodes: Names(nodes), Target: r.Target, Limits: r.Limits, Reason: "upgrade to " + u.target.name()})
	if err != nil || u.Detach {
		return r, err
	}
	return Follow(ctx, u.rollouts, r, u.Progress)
}

// mustTakeOver reports whether an earlier rollout still wants to change the program of one of r's nodes.
func (u *nodeUpgrade) mustTakeOver(ctx context.Context, r *v1.Rollout) (bool, error) {
	list, err := u.rollouts.List(ctx, &v1.ListRolloutsRequest{})
	steps := stepsByNode(r)
	return slices.ContainsFunc(list.GetRollouts(), func(other *v1.Rollout) bool {
		return other.Kind != rollout.Reboot && !rollout.IsFinished(other) &&
			slices.ContainsFunc(other.Nodes, func(s *rollout.Step) bool { return rollout.Remains(s) && steps[s.Name] != nil })
	}), err
}

// Names returns the names of nodes.
func Names(nodes []*v1.Node) (names []string) {
	for _, n := range nodes {
		names = append(names, n.GetName())
	}
	return names
}

// keepNeededBinaries removes the optional binaries that no node needs. A node that is off may need any.
func keepNeededBinaries(t *v1.RolloutTarget, nodes []*v1.Node) {
	maps.DeleteFunc(t.Others, func(name, _ string) bool {
		return !slices.ContainsFunc(nodes, func(n *v1.Node) bool {
			return !rollout.IsOnline(n) || slices.Contains(rollout.OutdatedBinaries(t, n.GetProgram()), name)
		})
	})
}

func stepsByNode(r *v1.Rollout) map[string]*rollout.Step {
	steps := map[string]*rollout.Step{}
	for _, s := range r.Nodes {
		steps[s.Name] = s
	}
	return steps
}

// reportMissingBinaries names the optional binaries that upgraded nodes have, but the target lacks.
func (u *nodeUpgrade) reportMissingBinaries(ctx context.Context, r *v1.Rollout) error {
	list, err := u.nodes.List(ctx, &v1.ListNodesRequest{})
	if err != nil {
		return err
	}
	steps := stepsByNode(r)
	for _, n := range list.GetNodes() {
		if steps[n.Name].GetPhase() != rollout.Done {
			continue
		}
		if missing := u.target.missingBinaries(n); len(missing) > 0 {
			fmt.Fprintf(u.Progress, "%s: did not upgrade %s; to upgrade them too, put the new binaries next to %s\n", n.Name, strings.Join(missing, ", "), u.target.programs.Engine)
		}
	}
	return nil
}

// result fails if a node that the user named does not run the target. outdated are the nodes that lacked it at first.
func (u *nodeUpgrade) result(s *survey, outdated []*v1.Node, r *v1.Rollout) (*Result, error) {
	out := &Result{
		Version: u.target.version, Digest: u.target.digest, Rollout: r.Id,
		Upgraded: []string{}, UpToDate: []string{}, Skipped: append([]SkippedNode{}, s.skipped...),
	}
	steps, lacked := stepsByNode(r), Names(outdated)
	for _, name := range Names(s.nodes) {
		switch step := steps[name]; {
		case !slices.Contains(lacked, name):
			out.UpToDate = append(out.UpToDate, name)
		case step.Phase == rollout.Done:
			out.Upgraded = append(out.Upgraded, name)
		case len(u.Group.Names) > 0 && !u.Detach:
			return nil, Unchanged(r, step)
		default:
			out.Skipped = append(out.Skipped, SkippedNode{name, whyUnchanged(r, step)})
		}
	}
	return out, nil
}
