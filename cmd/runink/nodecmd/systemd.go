package nodecmd

import (
	"context"
	"log/slog"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/runink/runink/internal/retry"
)

// notifySystemd reports that this service is ready as soon as check succeeds. It then sends watchdog keep-alives at
// the rate that the unit's WatchdogSec requires (see sd_notify(3)). If check fails or hangs, no keep-alive is sent,
// and systemd restarts the service. notifySystemd does nothing if systemd did not start this process. stop ends the
// notifications and waits for the goroutine to exit.
func notifySystemd(ctx context.Context, log *slog.Logger, check func(context.Context) error) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	go func() {
		defer close(done)
		interval, err := daemon.SdWatchdogEnabled(false)
		if err != nil {
			log.Warn("cannot send systemd watchdog keep-alives", "err", err)
		}
		ready := false
		for {
			wait := readyEvery
			if ready {
				if interval == 0 {
					return
				}
				wait = interval / 3
			}
			if retry.Sleep(ctx, wait) != nil {
				return
			}
			state := daemon.SdNotifyWatchdog
			if !ready {
				state = daemon.SdNotifyReady
			}
			if err := check(ctx); err != nil {
				if ready && ctx.Err() == nil {
					log.Warn("health check failed, skipping the systemd watchdog keep-alive", "err", err)
				}
				continue
			}
			sent, err := daemon.SdNotify(false, state)
			switch {
			case err != nil:
				log.Warn("cannot notify systemd", "state", state, "err", err)
			case !sent:
				return // systemd is not expecting notifications
			default:
				ready = true
			}
		}
	}()
	return func() { cancel(); <-done }
}

// readyEvery is how often a starting service is checked for readiness.
const readyEvery = 50 * time.Millisecond
