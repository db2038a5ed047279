package pid1

import (
	"context"
	"errors"
	"time"

	"github.com/runink/runink/internal/node/fence"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodeclock"
)

// enforceDeadlines stops each slice at its deadline even if the keeper hangs, until ctx is done.
func (m *machine) enforceDeadlines(ctx context.Context) {
	start := time.Now()
	w := fence.Watchdog{
		Herds: nodecfg.CgroupHerds, Keeper: cgroupOf("keeper"), DeadlineFile: nodecfg.DeadlineFile, K: m.scaled(killDeadline), Log: m.log,
		Boottime: nodeclock.Machine{}.Boot, Running: func() time.Duration { return time.Since(start) },
		Reboot: func(reason string) error {
			m.rebootNow(reason)
			return nil
		},
	}
	w.Run(ctx)
}

// handleKeeperExit ensures that no slice outlives the keeper that supervised it. A job that may run beside its
// replacement is no reason to reboot. The next keeper refuses to start until that job has died.
func (m *machine) handleKeeperExit(ctx context.Context, c *child) {
	if c.status.Exited() && c.status.ExitStatus() == nodecfg.ExitDeadman {
		m.rebootNow("the keeper's deadman found a slice still alive after it was killed")
	}
	m.log.Warn("the keeper exited: killing all slices")
	killErr := killGroup(ctx, nodecfg.CgroupHerds, m.scaled(killDeadline))
	if killErr == nil {
		return
	}
	if reboot, err := fence.PoliciesOf(nodecfg.DeadlineFile).NeedsReboot(nodecfg.CgroupHerds); reboot {
		m.rebootNow("slices outlived the keeper: " + errors.Join(killErr, err).Error())
	}
	m.log.Error("a job has not died yet", "err", killErr)
}
