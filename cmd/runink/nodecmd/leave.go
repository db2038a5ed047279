package nodecmd

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/runink/runink/agent/ports"
	"github.com/runink/runink/init/host"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/netpol"
	"github.com/runink/runink/slice/cgroup"
	"github.com/runink/runink/slice/keeper"
)

func newLeaveCmd() *cobra.Command {
	var force, purge bool
	c := &cobra.Command{
		Use:   "leave",
		Short: "Undo `runink join` on an ordinary host",
		Long: `Stop and remove the systemd units that ` + "`runink join`" + ` installed on this host, along with its network
links and firewall table. The node's identity stays in ` + nodecfg.StateDir + `, so that the host can rejoin
without a token; --purge removes that as well. To remove the node from the cluster, run
` + "`runink node remove NAME`" + `.

The command refuses to run while slices are running on this host, so drain the node first. A control
node can leave only with --force.`,
		Example: "  runink leave\n  runink leave --purge",
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			const op = "leave"
			if keeper.OnAppliance() {
				return errs.E(errs.Conflict, op, "this machine is an appliance").WithHint("power it off, and run `runink node remove NAME`")
			}
			if os.Geteuid() != 0 {
				return errs.E(errs.Denied, op, "this user is not root").WithHint("run sudo runink leave")
			}
			_, serr := os.Stat(nodecfg.HostConfig)
			if !host.LocalSystemd().Installed() && serr != nil && !(purge && exists(nodecfg.NodeDir)) {
				return errNotANode(exists(nodecfg.NodeDir))
			}
			if !force && (host.LocalSystemd().IsControlNode() || purge && exists(nodecfg.BarnDir)) {
				return errs.E(errs.Conflict, op, "this host holds a replica of the cluster's state, and the cluster may need its vote").
					WithHint("first run `runink node remove NAME` or, for the last control node, `runink cluster snapshot FILE`; then add --force")
			}
			if busy, err := slicesAlive(); err != nil {
				return err
			} else if busy && !force {
				return errs.E(errs.Conflict, op, "slices are running on this host").WithHint("run `runink node drain NAME --reason …` and wait, or use --force to kill them; the control plane reschedules them on other nodes")
			}
			submitOnly := host.LocalSystemd().IsSubmitOnly()
			actions, err := host.LocalSystemd().Remove(c.Context())
			for _, line := range actions {
				fmt.Fprintln(c.OutOrStdout(), line)
			}
			if err != nil {
				return err
			}
			if submitOnly {
				// Such a host's kernel may lack nftables, and the agent has then installed nothing.
				if err := ports.Remove(); err != nil {
					fmt.Fprintln(c.ErrOrStderr(), "warning: cannot remove the firewall table for the ports of jobs:", err)
				}
			} else if err := removeNetwork(); err != nil {
				return err
			}
			paths := []string{nodecfg.RunDir, filepath.Dir(job.Socket), nodecfg.HostConfig, nodecfg.HostJoinFile, nodecfg.UpgradeFile}
			if purge {
				paths = []string{nodecfg.RunDir, filepath.Dir(job.Socket), nodecfg.StateDir}
			}
			for _, path := range paths {
				if !exists(path) {
					continue
				}
				if err := removeContent(path); err != nil {
					return errs.E(errs.Unavailable, op, "%w", err)
				}
				fmt.Fprintln(c.OutOrStdout(), "removed", path)
			}
			if !purge {
				fmt.Fprintf(c.OutOrStdout(), "the node's key and certificate remain in %s; --purge removes them\n", nodecfg.StateDir)
			}
			fmt.Fprintln(c.OutOrStdout(), "the cluster still lists this node: to remove it, run `runink node remove NAME` on the operator's machine")
			return nil
		},
	}
	c.Flags().BoolVar(&force, "force", false, "kill any running slices, and leave even if this is a control node")
	c.Flags().BoolVar(&purge, "purge", false, "also remove the node's key, certificate, caches and logs")
	return c
}

// errNotANode returns the error for a host on which there is nothing to undo. keyRemains is true if the host still
// has the key from an earlier membership.
func errNotANode(keyRemains bool) error {
	err := errs.E(errs.NotFound, "leave", "this host is not a node")
	if keyRemains {
		return err.WithHint("the key and certificate of the former node are still in %s; run `runink leave --purge` to remove them", nodecfg.StateDir)
	}
	return err.WithHint("there is nothing to remove")
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// removeContent removes path or, if it is a mount point, its contents.
func removeContent(path string) error {
	err := os.RemoveAll(path)
	if errors.Is(err, fs.ErrNotExist) || err != nil && exists(path) && isEmptyDir(path) {
		return nil
	}
	return err
}

func isEmptyDir(dir string) bool {
	entries, err := os.ReadDir(dir)
	return err == nil && len(entries) == 0
}

// slicesAlive reports whether any slice is running in the cgroup that systemd created for the keeper.
func slicesAlive() (bool, error) {
	b, err := os.ReadFile(filepath.Join(host.KeeperGroup, cgroup.HerdsName, "cgroup.events"))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, errs.E(errs.Unavailable, "leave", "%w", err)
	}
	return !strings.Contains(string(b), "populated 0"), nil
}

// removeNetwork removes the network configuration that the agent installed. It is not needed once the last slice has
// exited.
func removeNetwork() error {
	policy, err := netpol.Open(netpol.Config{})
	if err != nil {
		return err
	}
	if err := errors.Join(policy.Unload(), ports.Remove()); err != nil {
		return err
	}
	m, err := pki.NodeDir(nodecfg.NodeDir).Member()
	if errors.Is(err, errs.NotFound) {
		return netpol.RemoveWireGuard()
	}
	if err != nil {
		return err
	}
	var prefixes []netip.Prefix
	for _, text := range []string{m.Prefix, m.ClusterPrefix} {
		p, err := netip.ParsePrefix(text)
		if err != nil {
			return errs.E(errs.Corrupt, "leave", "invalid node or cluster prefix: %w", err)
		}
		prefixes = append(prefixes, p)
	}
	return netpol.RemoveWireGuard(prefixes...)
}
