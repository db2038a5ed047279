package nodecmd

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/agent/hardware"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/slice/cgroup"
	"github.com/runink/runink/slice/keeper"
)

// fenceGrace is the time that slices have to die after their lease expires (K in the fencing protocol). setupTimeout
// limits the setup of one sandbox. Both are multiplied by the node's TimeScale.
const (
	fenceGrace   = 5 * time.Second
	setupTimeout = 10 * time.Second
)

func newKeeperCmd() *cobra.Command {
	var cfg keeper.Config
	var scale retry.Scale
	var config string
	var delegated bool
	cmd := &cobra.Command{
		Use:    "keeper",
		Short:  "Start, monitor and kill this node's slices",
		Hidden: true,
		Args:   cobra.NoArgs,
		Example: "  runink keeper                                     # as PID 1 runs it on an appliance\n" +
			"  runink keeper --unenforced --socket /tmp/k.sock   # on a development host",
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg.Log = slog.New(slog.NewTextHandler(os.Stderr, nil)).With("component", "keeper")
			if !cmd.Flags().Changed("watchdog") {
				cfg.Watchdog = keeper.OnAppliance()
			}
			if cfg.Watchdog && keeper.OnAppliance() { // Under `runink dev`, this binary is also PID 1, but the disk belongs to the host.
				cfg.SharedDisk = nodecfg.StateDir
				cfg.DeadlineFile = nodecfg.DeadlineFile
			}
			if scale == 0 {
				node, err := nodecfg.Load(config)
				switch {
				case err == nil:
					scale = node.TimeScale
				case errors.Is(err, fs.ErrNotExist):
					scale = 1
				default:
					return err
				}
			}
			if scale < 1 {
				return errs.E(errs.Invalid, "start keeper", "%g is less than 1", scale).WithField("--timescale").WithHint("omit the flag, or use a value of at least 1")
			}
			cfg.FenceGrace = scale.Apply(fenceGrace)
			cfg.SetupTimeout = scale.Apply(setupTimeout)
			cfg.ParkFor = scale.Apply(keeper.ParkFor)
			if delegated {
				if err := enterDelegated(&cfg); err != nil {
					return err
				}
			}
			k, err := keeper.New(cmd.Context(), cfg)
			if err != nil {
				return err
			}
			stop := notifySystemd(cmd.Context(), cfg.Log, func(ctx context.Context) error {
				c := keeper.NewClient(cfg.Socket) // a new client each time, to check that the keeper still accepts connections
				defer c.Close()
				_, err := c.Capabilities(ctx)
				return err
			})
			defer stop()
			err = k.Run(cmd.Context())
			if errors.Is(err, keeper.ErrFenced) {
				cfg.Log.Error("the machine must reboot", "err", err)
				os.Exit(keeper.ExitFenced)
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&cfg.Socket, "socket", nodecfg.KeeperSock, "Unix socket to listen on")
	f.StringVar(&cfg.StateDir, "state", nodecfg.RunDir+"/keeper", "directory for the records of running slices, on a tmpfs")
	f.StringVar(&cfg.CgroupRoot, "cgroup-root", nodecfg.CgroupHerds, "cgroup v2 directory that contains the herds")
	f.BoolVar(&cfg.Unenforced, "unenforced", false, "run even if this host cannot enforce full isolation, and report what is missing")
	f.BoolVar(&cfg.Watchdog, "watchdog", false, "the parent process kills the slices if the keeper dies, and reboots if the keeper exits with status 86 (default: true if this binary is PID 1)")
	f.StringVar(&config, "config", nodecfg.ConfigFile, "node configuration file, read for its time scale")
	f.BoolVar(&delegated, "delegated", false, "run slices under this process's own cgroup, which systemd has delegated and runink-watchdog.service monitors")
	f.Float64Var((*float64)(&scale), "timescale", 0, "multiplier for every timeout; 0 uses the node's configuration")
	return cmd
}

// enterDelegated takes over the cgroup that systemd delegated to the keeper's unit, and limits the total memory of
// all slices, as PID 1 does on an appliance.
func enterDelegated(cfg *keeper.Config) error {
	const op = "start keeper"
	herds, err := cgroup.EnterLeaf(nodecfg.CgroupRoot)
	if err != nil {
		return errs.Wrap(op, err)
	}
	cfg.CgroupRoot, cfg.WatchdogLock, cfg.DeadlineFile = herds, nodecfg.WatchdogLock, nodecfg.DeadlineFile
	total, err := hardware.TotalMemory(os.DirFS("/"))
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	tree, err := cgroup.Open(herds)
	if err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	if !tree.Enforces("memory") {
		return nil // the keeper either refuses to start or reports the limit as not enforced
	}
	return errs.Wrap(op, tree.SetMemoryMax(total-nodecfg.Reserve(total)))
}
