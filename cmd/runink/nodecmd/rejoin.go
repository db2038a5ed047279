package nodecmd

import (
	"context"
	"errors"
	"os"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/node/netboot"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/rejoin"
	"github.com/runink/runink/slice/keeper"
)

// newRejoiner connects package rejoin to this machine. Only an appliance is ever rebooted.
func newRejoiner(o apiclient.JoinOptions, keeperSocket string) (rejoin.Worker, error) {
	w := rejoin.Worker{Join: o, Slices: keeper.NewClient(keeperSocket).List}
	if !keeper.OnAppliance() {
		return w, nil
	}
	cmdline, err := os.ReadFile("/proc/cmdline")
	if err != nil {
		return w, err
	}
	origin, err := netboot.ParseOrigin(string(cmdline))
	if origin == nil {
		return w, err
	}
	var state unix.Statfs_t
	if err := unix.Statfs(nodecfg.StateDir, &state); err != nil {
		return w, os.NewSyscallError("statfs", err)
	}
	w.Boot = &rejoin.Boot{
		Origin: *origin, Diskless: state.Type == unix.TMPFS_MAGIC, AskServer: origin.FetchCluster,
		Reboot: func() error { return unix.Kill(1, nodecfg.SignalReboot) },
	}
	return w, nil
}

// afterFailedStart tries to remove the cause of an appliance's failure, and returns that cause. PID 1 then starts the
// process again.
func afterFailedStart(ctx context.Context, o apiclient.JoinOptions, cause error) error {
	if o.Config.Role.Control() || !keeper.OnAppliance() || ctx.Err() != nil {
		return cause
	}
	w, err := newRejoiner(o, nodecfg.KeeperSock)
	if err != nil {
		return errors.Join(cause, err)
	}
	w.AfterFailedStart(ctx, cause)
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
		resp, err := attestation{cfg: o.Config, nodeKey: key, log: o.Log}.await(ctx, report)
		return resp.GetTicket(), err
	}
}
