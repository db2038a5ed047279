package nodecmd

import (
	"context"
	"log/slog"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/runink/runink/init/host"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/fence"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/slice/cgroup"
	"github.com/runink/runink/slice/keeper"
)

func newWatchdogCmd() *cobra.Command {
	var config, group string
	c := &cobra.Command{
		Use:     "watchdog",
		Short:   "Reboot this host if slices outlive their lease or their keeper (started by systemd)",
		Hidden:  true,
		Args:    cobra.NoArgs,
		Example: "  runink watchdog --config " + nodecfg.HostConfig,
		RunE: func(c *cobra.Command, _ []string) error {
			log := slog.New(slog.NewTextHandler(os.Stderr, nil)).With("component", "watchdog")
			cfg, err := nodecfg.Load(config)
			if err != nil {
				return err
			}
			release, err := fence.Hold(nodecfg.WatchdogLock)
			if err != nil {
				return err
			}
			var polls atomic.Int64
			start := time.Now()
			w := fence.Watchdog{
				Herds: filepath.Join(group, cgroup.HerdsName), Keeper: filepath.Join(group, cgroup.KeeperLeaf),
				DeadlineFile: nodecfg.DeadlineFile, K: cfg.TimeScale.Apply(fenceGrace), Log: log,
				Boottime: keeper.Boottime, Running: func() time.Duration { return time.Since(start) }, Reboot: host.RebootNow(log), Alive: func() { polls.Add(1) },
			}
			last := int64(0)
			stop := notifySystemd(c.Context(), log, func(context.Context) error {
				now := polls.Load()
				if now == last {
					return errs.E(errs.Unavailable, "monitor slices", "the watchdog loop has stalled")
				}
				last = now
				return nil
			})
			defer stop()
			log.Info("watching", "group", group, "k", w.K)
			w.Run(c.Context())
			return release()
		},
	}
	c.Flags().StringVar(&config, "config", nodecfg.HostConfig, "node configuration file, read for its time scale")
	c.Flags().StringVar(&group, "group", host.KeeperGroup, "cgroup of the keeper's unit")
	return c
}
