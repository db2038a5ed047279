package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/release"
)

func newNodeUpgradeCmd() *cobra.Command {
	var binary, image string
	var timeout time.Duration
	c := &cobra.Command{
		Use: "upgrade [NAME…]", Short: "Give nodes another release, one after the other",
		Long: `Replace every program of Runink that a host under systemd has, one node after the other: all such
nodes, or those that are named. Each is drained, gets the programs, restarts its units, and takes work
again when it is ready. The programs are those of this command, or those of --binary.

With --image the nodes are those that boot from their own disk. Each gets the image beside the one it
has, and reboots. --image takes the folder of a metal image ("make metal") or of a signed one.

A node that is not ready with the new release within minutes goes back to the one it had, by itself.
The command then stops with an error that names the node. Typed again, it goes on: nodes that have the
release are left alone.

Nothing is changed if a node is lost, or if one of the nodes cannot be upgraded this way. An unhealthy
node is upgraded too. Nodes that boot from the network or a medium get a new image there.`,
		Example: "  runink node upgrade\n  runink node upgrade n4 n5 --binary ./runink\n  runink node upgrade --image build/metal",
		RunE: withAPI(func(c *cobra.Command, api *apiclient.Client, args []string) error {
			if timeout <= 0 {
				return errs.E(errs.Invalid, opUpgrade, "%s is no time to wait", timeout).WithField("--timeout").WithHint("10m is the default")
			}
			var o offer
			var err error
			if image != "" {
				o, err = offeredImage(image)
			} else {
				o, err = offered(c.Context(), binary)
			}
			if err != nil {
				return err
			}
			u := &nodeUpgrade{
				nodes: v1.NewNodeServiceClient(api), cluster: v1.NewClusterServiceClient(api), offer: o, timeout: timeout, poll: time.Second,
				say: func(format string, args ...any) { fmt.Fprintf(c.ErrOrStderr(), format+"\n", args...) },
				upload: func(ctx context.Context, others []string) (string, error) {
					if err := allowOffer(ctx, api, o, image); err != nil {
						return "", err
					}
					return uploadRelease(ctx, newUploader(api, release.Owner, c.ErrOrStderr()), o.with(others))
				},
			}
			if image != "" {
				u.check = func(ctx context.Context, nodes []*v1.Node) error {
					return checkExtensions(ctx, v1.NewSystemServiceClient(api), image, nodes)
				}
			}
			out, err := u.run(c.Context(), args)
			if err != nil {
				return err
			}
			return emitJSON(c, out, out.print)
		}),
	}
	c.Flags().StringVar(&binary, "binary", "", "the new runink, with the other programs beside it; default: the one that is typed")
	c.Flags().StringVar(&image, "image", "", "upgrade nodes that boot from their own disk, with the metal image in this folder")
	c.MarkFlagsMutuallyExclusive("binary", "image")
	c.Flags().DurationVar(&timeout, "timeout", 10*time.Minute, "how long a node may take to be drained, and then to be ready again")
	addOutputFlag(c)
	return c
}

// nodeUpgrade upgrades nodes one after the other.
type nodeUpgrade struct {
	nodes   v1.NodeServiceClient
	cluster v1.ClusterServiceClient
	offer   offer
	timeout time.Duration // for each thing that a node is waited for
	poll    time.Duration
	say     func(format string, args ...any)
	upload  func(ctx context.Context, others []string) (digest string, err error)
	check   func(ctx context.Context, nodes []*v1.Node) error // optional

	archives map[string]string // digests of what was uploaded, by the names of the other programs in it
}

// upgraded is what came of it.
type upgraded struct {
	Version  string      `json:"version"`
	Program  string      `json:"program"` // digest of runink, or the version of the image
	Upgraded []string    `json:"upgraded"`
	Had      []string    `json:"had"`    // it already
	Others   []otherNode `json:"others"` // nodes that get a release in another way
}

type otherNode struct {
	Node string `json:"node"`
	Next string `json:"next"`
}

func (u *upgraded) print(w io.Writer) {
	for _, n := range u.Upgraded {
		row(w, n, "runs "+u.Version+" "+shortDigest(u.Program))
	}
	for _, n := range u.Had {
		row(w, n, "ran it already")
	}
	for _, n := range u.Others {
		row(w, n.Node, "unchanged: "+n.Next)
	}
}

const (
	opUpgrade = "node upgrade"
	// upgradeReason begins the reason for which this command drains a node. One that it left drained is
	// given work again when it is typed once more.
	upgradeReason = "runink node upgrade"
	imageNext     = "it boots an image: --image, or docs/operate/upgrade.md"
	hostNext      = "it is a host under systemd: leave --image out"
	// sinceUpgrades is the state version from which on the control plane can have nodes upgraded.
	sinceUpgrades = 2
)

func (u *nodeUpgrade) run(ctx context.Context, names []string) (*upgraded, error) {
	out := &upgraded{Version: u.offer.version, Program: u.offer.digest, Upgraded: []string{}, Had: []string{}, Others: []otherNode{}}
	all, err := u.well(ctx)
	if err != nil {
		return nil, err
	}
	todo, err := u.choose(all, names, out)
	if err == nil && u.check != nil {
		// This includes the nodes that will get the image from the network or a medium.
		err = u.check(ctx, slices.DeleteFunc(slices.Clone(all), func(n *v1.Node) bool {
			return len(names) > 0 && !slices.Contains(names, n.GetName()) || u.offer.forOtherSystem(n) || u.offer.signedForOthers(n) != ""
		}))
	}
	if err != nil {
		return nil, err
	}
	u.archives = map[string]string{}
	for _, n := range todo { // An upload that fails must leave every node as it is.
		if u.has(n) {
			continue
		}
		if _, err := u.archive(ctx, n); err != nil {
			return nil, err
		}
	}
	for i, n := range todo {
		if i > 0 { // a node may have been lost meanwhile
			if _, err := u.well(ctx); err != nil {
				return nil, err
			}
		}
		list := &out.Upgraded
		if u.has(n) {
			list = &out.Had
		}
		if err := u.one(ctx, n); err != nil {
			return nil, err
		}
		*list = append(*list, n.GetName())
	}
	return out, nil
}

// archive uploads what a node needs, unless that was done for another node, and returns its digest.
func (u *nodeUpgrade) archive(ctx context.Context, n *v1.Node) (digest string, err error) {
	others := u.offer.outdated(n)
	key := strings.Join(others, " ")
	if u.archives[key] == "" {
		u.archives[key], err = u.upload(ctx, others)
	}
	return u.archives[key], err
}

// well returns the nodes of a cluster that may lose one for a while, and refuses any other.
func (u *nodeUpgrade) well(ctx context.Context) ([]*v1.Node, error) {
	st, err := u.cluster.Status(ctx, &v1.ClusterStatusRequest{})
	if err != nil {
		return nil, err
	}
	list, err := u.nodes.List(ctx, &v1.ListNodesRequest{})
	if err != nil {
		return nil, err
	}
	// The offer may be the one that the control nodes get: an image, or programs where all of them are hosts.
	forControl := u.offer.image || !slices.ContainsFunc(list.GetNodes(), func(n *v1.Node) bool { return controls(n) == 1 && isAppliance(n) })
	has, newest := max(st.GetStateVersion(), 1), max(st.GetNewestStateVersion(), 1)
	switch {
	case len(st.GetUpgradeFirst()) > 0 && (has < sinceUpgrades || !forControl):
		return nil, errs.E(errs.Conflict, opUpgrade, "control nodes run an older release or are away: %s", strings.Join(st.GetUpgradeFirst(), ", ")).
			WithHint("upgrade or start them first (docs/operate/upgrade.md)")
	case len(st.GetVotersAway()) > 0:
		return nil, errs.E(errs.Unavailable, opUpgrade, "control nodes do not answer: %s", strings.Join(st.GetVotersAway(), ", ")).
			WithHint("start them first; `runink node remove NAME` if one does not come back")
	case u.offer.stateVersion < has:
		return nil, errs.E(errs.Conflict, opUpgrade, "%s understands state version %d, and the cluster has %d", u.offer.name(), u.offer.stateVersion, has).
			WithHint("take the release of the control nodes, or a later one: `runink version` shows it")
	case u.offer.stateVersion > newest && !forControl:
		return nil, errs.E(errs.Conflict, opUpgrade, "%s understands state version %d, and control node %s only %d", u.offer.name(), u.offer.stateVersion, st.GetAnsweredBy(), newest).
			WithHint("upgrade the control nodes first (docs/operate/upgrade.md)")
	case has < sinceUpgrades:
		return nil, errs.E(errs.Conflict, opUpgrade, "the cluster has state version %d, and upgrades need %d", has, sinceUpgrades).
			WithHint("it rises when no control node holds it back with runink.stateversion (docs/operate/upgrade.md)")
	}
	for _, n := range list.GetNodes() {
		if runsSlices(n) && !sleeps(n) && !slices.Contains([]string{"ready", "draining", "drained", "unhealthy"}, n.GetState()) {
			return nil, errs.E(errs.Unavailable, opUpgrade, "node %s is %s, and a cluster is upgraded only while all its nodes answer", n.GetName(), n.GetState()).
				WithHint("`runink doctor` says what it lacks; `runink node remove %s` if it does not come back", n.GetName())
		}
	}
	return list.GetNodes(), nil
}

func sleeps(n *v1.Node) bool {
	return slices.Contains([]string{"stopping", "asleep", "waking"}, n.GetState())
}

func runsSlices(n *v1.Node) bool { return n.GetRole() != string(nodecfg.RoleControl) }

// has reports whether a node runs what is offered, and is to keep it.
func (u *nodeUpgrade) has(n *v1.Node) bool { return u.hasRunink(n) && len(u.offer.outdated(n)) == 0 }

// hasRunink is has without regard to the other programs.
func (u *nodeUpgrade) hasRunink(n *v1.Node) bool {
	return n.GetProgram().GetDigest() == u.offer.digest && n.GetProgram().GetUpgrading() == ""
}

// choose returns the nodes to upgrade, control nodes first: those that are named, or all of their kind.
// Nothing is done if one of them cannot be upgraded.
func (u *nodeUpgrade) choose(all []*v1.Node, names []string, out *upgraded) (todo []*v1.Node, err error) {
	for _, name := range names {
		if !slices.ContainsFunc(all, func(n *v1.Node) bool { return n.GetName() == name }) {
			return nil, errs.E(errs.NotFound, opUpgrade, "there is no node %q", name).WithField("NAME").WithHint("`runink node list` shows them")
		}
	}
	var cannot []string
	for _, n := range all {
		named := slices.Contains(names, n.GetName())
		if len(names) > 0 && !named {
			continue
		}
		why, other := u.cannot(n)
		switch {
		case why == "":
			todo = append(todo, n)
		case other && !named:
			out.Others = append(out.Others, otherNode{n.GetName(), why})
		default:
			cannot = append(cannot, n.GetName()+": "+why)
		}
	}
	if len(cannot) > 0 {
		return nil, errs.E(errs.Conflict, opUpgrade, "%s", strings.Join(cannot, "; ")).
			WithHint("nothing was changed; name the other nodes to upgrade those alone")
	}
	slices.SortStableFunc(todo, func(a, b *v1.Node) int { return cmp.Compare(controls(b), controls(a)) })
	return todo, nil
}

// controls is 1 for a control node.
func controls(n *v1.Node) int {
	if nodecfg.Role(n.GetRole()).Control() {
		return 1
	}
	return 0
}

// isAppliance reports whether a node boots the image. A control node without an agent says nothing of itself, and a host
// under systemd always has one, which names its program.
func isAppliance(n *v1.Node) bool {
	return n.GetImageDigest() != "" || controls(n) == 1 && n.GetProgram() == nil
}

// cannot says why a node cannot be upgraded by this command, and what to do instead; other: it gets its
// releases in another way than the nodes that this command is for.
func (u *nodeUpgrade) cannot(n *v1.Node) (why string, other bool) {
	p := n.GetProgram()
	appliance := isAppliance(n)
	switch {
	case sleeps(n):
		return "it sleeps: wake it with `runink node power on " + n.GetName() + "`, then type this again", true
	case appliance && !u.offer.image:
		return imageNext, true
	case !appliance && u.offer.image:
		return hostNext, true
	case appliance && u.offer.forOtherSystem(n):
		return fmt.Sprintf("it runs %s, and the image is for %s: type this again with an image of its kind", p.GetSystem(), u.offer.system), true
	case u.offer.signedForOthers(n) != "":
		return u.offer.signedForOthers(n), true
	case p == nil && appliance && runsSlices(n): // its agent would say
		return "it runs the first release: boot it once from the network or a medium with the new image, then type this again (docs/operate/upgrade.md)", true
	case p == nil && appliance:
		return "its image is not replaced from here: boot it from the network or a medium with the new one, and leave that in place (docs/operate/upgrade.md)", true
	case p == nil:
		return "its agent is of a release that cannot replace itself: install the new programs there by hand, then systemctl restart runink-watchdog runink-keeper runink-agent", false
	case u.has(n):
		return "", false
	case !appliance && u.offer.forOtherSystem(n):
		return fmt.Sprintf("it runs programs for %s, and these are for %s: upgrade it from a machine of its kind", p.GetSystem(), u.offer.system), false
	}
	return p.GetFixed(), appliance
}

// one upgrades a node, unless it has the programs, and gives it work again if this command took it away.
func (u *nodeUpgrade) one(ctx context.Context, n *v1.Node) error {
	name := n.GetName()
	ours := strings.HasPrefix(n.GetDrainReason(), upgradeReason)
	before, err := u.cluster.Status(ctx, &v1.ClusterStatusRequest{})
	if err != nil {
		return err
	}
	ready, err := u.readyWorkers(ctx)
	if err != nil {
		return err
	}
	if n.GetCordoned() && ours && !unhealthy(n) {
		ready++
	}
	if !u.has(n) {
		if !n.GetCordoned() {
			u.say("%s: its work is moved to other nodes", name)
			if _, err := u.nodes.Drain(ctx, &v1.DrainNodeRequest{Name: name, Reason: upgradeReason + " to " + u.offer.name()}); err != nil {
				return err
			}
			ours = true
		}
		if err := u.drained(ctx, name, ours); err != nil {
			return err
		}
		u.say("%s: it restarts with %s", name, u.offer.name())
		if n, err = u.replace(ctx, n, ours); err != nil {
			return err
		}
		if !u.has(n) { // An agent of release 70f593ee names no other programs, so only the new agent has told of them.
			u.say("%s: it restarts again for %s", name, strings.Join(u.offer.outdated(n), ", "))
			if n, err = u.replace(ctx, n, ours); err != nil {
				return err
			}
		}
	}
	if kept := u.offer.lacks(n); len(kept) > 0 {
		u.say("%s: it keeps %s; to replace them too, put the new ones beside %s", name, strings.Join(kept, ", "), u.offer.programs.Engine)
	}
	if ours {
		if _, err := u.nodes.Resume(ctx, &v1.ResumeNodeRequest{Name: name}); err != nil {
			return err
		}
	}
	kept := time.Now()
	last, err := u.until(ctx, func() (string, error) {
		st, err := u.cluster.Status(ctx, &v1.ClusterStatusRequest{})
		// The wait is bounded, because runink.stateversion may hold the version for good.
		if slices.Contains(st.GetUpgradeFirst(), name) && time.Since(kept) < min(askAgain, u.timeout/2) {
			return "the leader has not seen the end of its trial", nil
		}
		if err != nil {
			return "", err
		}
		now, err := u.readyWorkers(ctx)
		if err != nil || voting(st) >= voting(before) && now >= ready {
			return "", err
		}
		return fmt.Sprintf("%d of %d control nodes vote, %d of %d nodes are ready", voting(st), voting(before), now, ready), nil
	})
	if err != nil {
		return err
	}
	if last != "" {
		return errs.E(errs.Timeout, opUpgrade, "node %s is upgraded, and the cluster is not as it was before within %s: %s", name, u.timeout, last).
			WithHint("`runink node list` and `runink doctor` show who is missing; then type the command again")
	}
	if n, err = u.nodes.Get(ctx, &v1.GetNodeRequest{Name: name}); err != nil {
		return err
	} else if unhealthy(n) {
		u.say("%s: upgraded, and unhealthy as before; `runink node list` says why", name)
	} else {
		u.say("%s: ready", name)
	}
	return nil
}

// readyWorkers counts from the list of nodes, because leaders of different releases count differently in their status.
func (u *nodeUpgrade) readyWorkers(ctx context.Context) (ready int, err error) {
	list, err := u.nodes.List(ctx, &v1.ListNodesRequest{})
	for _, n := range list.GetNodes() {
		if n.GetState() == "ready" {
			ready++
		}
	}
	return ready, err
}

func unhealthy(n *v1.Node) bool { return n.GetState() == "unhealthy" }

// isDrained also recognizes an unhealthy node without slices, whose state does not show the drain.
func isDrained(n *v1.Node) bool {
	return n.GetState() == "drained" || unhealthy(n) && n.GetCordoned() && proto.Size(n.GetAllocated()) == 0
}

// voting counts the control nodes that vote and answer.
func voting(st *v1.ClusterStatusResponse) int { return int(st.GetVoters()) - len(st.GetVotersAway()) }

// drained waits until no slice runs on a node.
func (u *nodeUpgrade) drained(ctx context.Context, name string, ours bool) error {
	last, err := u.until(ctx, func() (string, error) {
		n, err := u.nodes.Get(ctx, &v1.GetNodeRequest{Name: name})
		if err != nil || isDrained(n) {
			return "", err
		}
		return "it is " + n.GetState(), nil
	})
	if err != nil || last == "" {
		return err
	}
	if ours {
		if _, err := u.nodes.Resume(ctx, &v1.ResumeNodeRequest{Name: name}); err != nil {
			return err
		}
	}
	return errs.E(errs.Timeout, opUpgrade, "the work of node %s was not moved away within %s: %s; the node was not changed", name, u.timeout, last).
		WithHint("`runink ps` and `runink explain RUN` say what finds no other place; wait for it, or give --timeout")
}

// askAgain is how long after it was told a node may not know of its upgrade: a new leader may have
// begun before it heard.
const askAgain = 20 * time.Second

// replace has a node take the programs, and waits until it is known to work with them. It returns the node as it is then.
func (u *nodeUpgrade) replace(ctx context.Context, n *v1.Node, ours bool) (*v1.Node, error) {
	digest, err := u.archive(ctx, n)
	if err != nil {
		return nil, err
	}
	name, sent, wasUnhealthy := n.GetName(), u.offer.outdated(n), unhealthy(n)
	arrived := func() bool {
		return u.hasRunink(n) && !slices.ContainsFunc(u.offer.outdated(n), func(other string) bool { return slices.Contains(sent, other) })
	}
	req := &v1.UpgradeNodeRequest{RequestId: apiclient.NewRequestID(), Name: name, Release: digest}
	if _, err := u.nodes.Upgrade(ctx, req); err != nil {
		return nil, err
	}
	asked := time.Now()
	last, err := u.until(ctx, func() (string, error) {
		var err error
		if n, err = u.nodes.Get(ctx, &v1.GetNodeRequest{Name: name}); err != nil {
			return "", err
		}
		p := n.GetProgram()
		switch {
		case p == nil:
			return "it is " + n.GetState() + ", without a session", nil
		case p.GetFailed() == req.GetRequestId(), arrived() && isDrained(n) && (wasUnhealthy || !unhealthy(n)):
			return "", nil
		case p.GetDigest() == "": // a new agent that is still hashing its program would refuse the request
			return "it has not said what it runs", nil
		case p.GetUpgrading() == "" && !arrived() && time.Since(asked) > askAgain:
			asked = time.Now()
			if _, err := u.nodes.Upgrade(ctx, req); err != nil {
				return "", err
			}
		}
		return fmt.Sprintf("it is %s and runs %s", n.GetState(), shortDigest(p.GetDigest())), nil
	})
	switch {
	case err != nil:
		return nil, err
	case last != "":
		return nil, errs.E(errs.Timeout, opUpgrade, "node %s is not back within %s: %s", name, u.timeout, last).
			WithHint("it goes back to its old release by itself, and stays drained; %s", u.whereToLook())
	case n.GetProgram().GetFailed() != req.GetRequestId():
		return n, nil
	}
	if ours {
		if _, err := u.nodes.Resume(ctx, &v1.ResumeNodeRequest{Name: name}); err != nil {
			return nil, err
		}
	}
	return nil, errs.E(errs.Unavailable, opUpgrade, "node %s runs its old release again: %s", name, n.GetProgram().GetFailure()).
		WithHint("%s; then type the command again", u.whereToLook())
}

func (u *nodeUpgrade) whereToLook() string {
	if u.offer.image {
		return "its console says more"
	}
	return "on that host, journalctl -u runink-upgrade -u runink-agent says more"
}

// until calls fn until it returns "", an error, or the time is up: then last is what it returned. A control
// plane that does not answer may be the node that restarts.
func (u *nodeUpgrade) until(ctx context.Context, fn func() (string, error)) (last string, err error) {
	for end := time.Now().Add(u.timeout); ; {
		last, err = fn()
		if k := errs.KindOf(err); err != nil && (k == errs.Unavailable || k == errs.Timeout) && ctx.Err() == nil {
			last, err = err.Error(), nil
		}
		if err != nil || last == "" || time.Now().After(end) {
			return last, err
		}
		if err := pause(ctx, u.poll); err != nil {
			return "", err
		}
	}
}
