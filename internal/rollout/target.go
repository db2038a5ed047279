package rollout

import (
	"fmt"
	"maps"
	"slices"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

// Runs reports whether a node has the target, and can no longer roll back.
func Runs(t *v1.RolloutTarget, p *v1.Program) bool {
	return p.GetDigest() == t.Digest && p.GetUpgrading() == "" && len(OutdatedBinaries(t, p)) == 0
}

// OutdatedBinaries returns the names of a host's optional binaries that differ from the target's.
func OutdatedBinaries(t *v1.RolloutTarget, p *v1.Program) []string {
	installed := p.GetOthers()
	return slices.DeleteFunc(slices.Sorted(maps.Keys(installed)), func(name string) bool {
		return t.Others[name] == "" || t.Others[name] == installed[name]
	})
}

// IsAppliance reports whether a node boots the image. A systemd host always runs an agent.
func IsAppliance(n *v1.Node) bool {
	return n.GetImageDigest() != "" || n.GetProgram().GetImage() || n.GetRole() == "control"
}

// IsOtherPlatform reports whether the node is known to be unable to run the target.
func IsOtherPlatform(t *v1.RolloutTarget, n *v1.Node) bool {
	system := n.GetProgram().GetSystem()
	return system != "" && system != t.System
}

// WhyNotUpgradable returns why a node cannot get the target, with the next step, or "". outOfScope is true if the target
// is not meant for such a node. Little is known of a node that is off, so ask again when it returns.
func WhyNotUpgradable(t *v1.RolloutTarget, n *v1.Node) (reason string, outOfScope bool) {
	p, appliance := n.GetProgram(), IsAppliance(n)
	switch {
	case appliance && !t.Image:
		return "the node boots an image: use --image, or see docs/operate/upgrade.md", true
	case !appliance && t.Image:
		return "the node is a systemd host: omit --image", true
	case !IsOnline(n), Runs(t, p):
		return "", false
	case appliance && IsOtherPlatform(t, n):
		return fmt.Sprintf("the node runs %s, but the image is for %s: run this command again with an image for that platform", p.System, t.System), true
	case IsOtherPlatform(t, n):
		return fmt.Sprintf("the node runs binaries for %s, but these are for %s: upgrade it from a machine of the same platform", p.System, t.System), false
	case p == nil && n.GetRole() == "control":
		return "this command cannot replace the node's image: boot it with the new image from the network or removable media, and leave that boot " +
			"source in place (see docs/operate/upgrade.md)", true
	case p == nil:
		return "the agent cannot upgrade itself: install the new binaries on the host manually, then run systemctl restart runink-watchdog runink-keeper runink-agent", false
	case p.Netboot && t.Netboot:
		return whyNoReboot(p), true
	}
	return p.Fixed, appliance
}

func whyNoReboot(p *v1.Program) string {
	if p.GetReboots() {
		return ""
	}
	return "the node does not reboot on request, because it is a development node, or could not return without a state disk"
}

// whySkipped returns why the rollout cannot change a settled node, or "".
func whySkipped(r *v1.Rollout, n Node, stateVersion uint32) string {
	p := n.GetProgram()
	switch {
	case r.Kind == Reboot:
		return whyNoReboot(p)
	case r.Kind == Upgrade && r.Target.StateVersion < stateVersion:
		return fmt.Sprintf("the target does not support state version %d: upgrade the node to the cluster's release", stateVersion)
	case r.Kind == Upgrade:
		reason, _ := WhyNotUpgradable(r.Target, n.Node)
		return reason
	case p.GetDigest() != r.Target.Digest:
		return "the node has been upgraded again since"
	case IsControl(n.Node) && stateVersion > r.StateVersion:
		return fmt.Sprintf("the state version has increased to %d, which the previous release may be unable to read", stateVersion)
	case p.Netboot:
		return whyNoReboot(p)
	case !p.Reverts:
		return "the node cannot return by itself: run `runink node upgrade` with the previous release; sign a signed image again with --replaces"
	}
	return p.Fixed
}

// hasArrived reports whether a settled node is what the rollout wants it to be.
func hasArrived(r *v1.Rollout, s *Step, n Node) bool {
	p := n.GetProgram()
	switch {
	case r.Kind == Reboot:
		return s.BootId != "" && s.BootId != n.GetBootId()
	case r.Kind == Undo && s.Wanted == "": // the node booted the target from the network by itself
		return p.GetDigest() != r.Target.Digest
	case r.Kind == Undo:
		return p.GetDigest() == s.Wanted
	}
	return Runs(r.Target, p)
}

// ResendDelay is how long a node may take to act on an order before it is repeated.
const ResendDelay = 20 * time.Second

// DueOrder returns what to tell a node that has not begun its restart, or nil. An order can be lost, so the caller
// repeats it. The caller must have stored the step, and must check MustHandOver.
func DueOrder(r *v1.Rollout, s *Step, c *Cluster) *v1.ReplaceProgram {
	n := c.Nodes[s.Name]
	if s.Phase != Restarting || !n.isSettled() || hasArrived(r, s, n) || IsControl(n.Node) && !c.canSpare(s.Name) {
		return nil
	}
	order := &v1.ReplaceProgram{Id: s.Order}
	switch {
	case r.Kind == Reboot || s.Netboot:
		order.Reboot = s.BootId
	case r.Kind == Undo:
		order.Previous = s.Wanted
	default:
		order.Release = r.Target.Release
	}
	return order
}
