package pid1

import (
	"context"
	"errors"
	"time"

	"github.com/runink/runink/init/bootdisk"
	"github.com/runink/runink/internal/efi"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodedisk"
)

// How long a node may take to be ready with a new image, and how long it has to stay so, before the time
// scale.
const (
	trialPatience = 3 * time.Minute
	trialHold     = 10 * time.Second
)

// onTrial reports whether the firmware started this image once, so that any reboot leads back to the old one.
func (m *machine) onTrial() bool { return m.signed != nil && m.signed.path == nodedisk.TrialProgram }

// limitTrial ends a trial that waits for ever before tryImage begins, for example at a locked disk.
func (m *machine) limitTrial(context.Context) error {
	if m.onTrial() {
		if err := efi.Unlist(efi.Machine()); err != nil {
			m.log.Warn("the trial's entry stays in the boot order", "err", err)
		}
		m.trialTimer = time.AfterFunc(m.scaled(trialPatience), func() {
			m.end(request{reboot, "back to the image before: the boot did not finish in time"})
		})
	}
	return nil
}

// tryImage ends an upgrade of the image on this node's disk. If this boot is the new image's, the disk keeps
// it once the node is ready, and otherwise the machine reboots into the old one, which its menu names. If the
// old one runs again, it says so.
func (m *machine) tryImage(ctx context.Context, file, statusDir string) {
	if m.trialTimer != nil {
		m.trialTimer.Stop()
	}
	u, err := bootdisk.Read(file)
	switch {
	case errors.Is(err, errs.NotFound), err == nil && u.Failure != "":
		return
	case err != nil:
		m.log.Error("how the upgrade went is not known", "err", err)
		return
	case u.Image != m.image.Version && (m.signed == nil || u.Image != m.signed.ID):
		m.upgradeFailed(file, u, m.whyBack(efi.Machine(), u))
		return
	}
	m.log.Info("this image is new: it stays if the node gets ready", "image", u.Image)
	why, end := "", time.Now().Add(m.scaled(trialPatience))
	for part, has := range map[string]bool{"agent": m.cfg.Role.Worker(), "server": m.cfg.Role.Control()} {
		if has && why == "" && err == nil {
			why, err = nodecfg.AwaitReady(ctx, statusDir, part, max(time.Until(end), m.scaled(trialHold)), m.scaled(trialHold))
		}
	}
	if m.cfg.Role.Worker() && !u.Unhealthy && why == "" && err == nil { // The agent is also ready without its extensions or GPUs.
		why, err = nodecfg.AwaitReady(ctx, statusDir, nodecfg.HealthStatus, max(time.Until(end).Round(time.Second), m.scaled(trialHold)), 0)
	}
	if ctx.Err() != nil {
		return // the machine ends, and starts with the old image
	}
	if err == nil && why == "" {
		if err = u.Keep(); err == nil {
			m.log.Info("the node is ready: the disk boots this image from now on", "image", u.Image)
			// The record stays over that reboot, so that `runink node upgrade` waits before it takes the next node.
			if m.revoke(true) {
				m.askEnd(request{reboot, sealAgain})
			} else if err := bootdisk.End(); err != nil {
				m.log.Error("the end of the upgrade is not recorded", "err", err)
			}
			return
		}
	}
	if err != nil {
		why = err.Error()
	}
	m.upgradeFailed(file, u, why)
	m.askEnd(request{reboot, "back to the image before: " + why})
}

// whyBack says why the old image runs during an upgrade, and removes the trial from the firmware.
func (m *machine) whyBack(vars efi.Vars, u bootdisk.Upgrade) string {
	if u.Slot == nodedisk.TrialProgram {
		cause, err := efi.SkippedBoot(vars)
		if err = errors.Join(err, efi.ForgetBoot(vars)); err != nil {
			m.log.Warn("the trial's boot entry was not read or removed", "err", err)
		} else if cause != "" {
			return cause + "; update the firmware, or switch off its setting that locks the boot order"
		}
	}
	return "the machine started again before the node was ready with image " + u.Image
}

func (m *machine) upgradeFailed(file string, u bootdisk.Upgrade, why string) {
	m.log.Error("the new image is not kept", "image", u.Image, "why", why)
	u.Failure = why
	if err := u.Save(file); err != nil {
		m.log.Error("the end of the upgrade is not recorded", "err", err)
	}
}
