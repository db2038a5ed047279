package nodecmd

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/agent"
	"github.com/runink/runink/agent/rejoin"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/node/netboot"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/trust/pki"
	"github.com/runink/runink/slice/keeper"
)

// newRejoiner connects package rejoin to this machine. Only an appliance is ever rebooted.
func newRejoiner(o apiclient.JoinOptions, slices agent.Keeper) (rejoin.Worker, error) {
	w := rejoin.Worker{Join: o, Slices: slices.List, TPM: cachedTPMFingerprint()}
	if !isImageNode(o.NodeDir) {
		return w, nil
	}
	cmdline, err := os.ReadFile("/proc/cmdline")
	if err != nil {
		return w, err
	}
	origin, err := netboot.ParseOrigin(string(cmdline))
	if err != nil {
		return w, err
	}
	boot := &rejoin.Boot{Reboot: func() error { return unix.Kill(1, nodecfg.SignalReboot) }}
	boot.Diskless, err = isDiskless(o.NodeDir)
	switch {
	case origin != nil:
		boot.Origin = *origin
		boot.NextConfig = origin.FetchConfig
	case boot.Diskless && o.Config.Attest:
		boot.Server = o.Config.BootHost
	default: // a reboot would not bring a new token
		return w, err
	}
	boot.AskServer = boot.FetchCluster
	w.Boot = boot
	return w, err
}

// isImageNode excludes `runink dev`, whose PID 1 is this program too.
func isImageNode(dir pki.NodeDir) bool { return keeper.OnAppliance() && dir == nodecfg.NodeDir }

// isDiskless reports whether a reboot discards the node's identity.
func isDiskless(dir pki.NodeDir) (bool, error) {
	if !isImageNode(dir) {
		return false, nil
	}
	var state unix.Statfs_t
	err := unix.Statfs(nodecfg.StateDir, &state)
	return state.Type == unix.TMPFS_MAGIC, os.NewSyscallError("statfs", err)
}

// afterFailedJoin tries to remove the cause of an appliance's failure, and returns that cause. PID 1 then starts the
// process again.
func afterFailedJoin(ctx context.Context, o apiclient.JoinOptions, cause error) error {
	if o.Config.Role.Control() || !isImageNode(o.NodeDir) || ctx.Err() != nil {
		return cause
	}
	w, err := newRejoiner(o, keeper.NewClient(nodecfg.KeeperSock))
	if err != nil {
		return errors.Join(cause, err)
	}
	w.AfterFailedJoin(ctx)
	return cause
}

// attester returns the value for o.Attest, which is nil unless the node joins with its TPM.
func attester(o apiclient.JoinOptions, report func(nodecfg.Status)) func(context.Context) (string, error) {
	if !o.Config.Attest {
		return nil
	}
	return func(ctx context.Context) (string, error) {
		key, err := keyFingerprint(o.NodeDir)
		if err != nil {
			return "", err
		}
		resp, err := attestation{cfg: o.Config, dir: o.NodeDir, nodeKey: key, log: o.Log}.await(ctx, report)
		return resp.GetTicket(), err
	}
}
