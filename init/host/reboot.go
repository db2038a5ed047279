package host

import (
	"log/slog"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
)

// RebootNow returns a function that reboots immediately, without a graceful shutdown or a sync, as PID 1 of an
// appliance does. It is used when a process that should be dead is still alive and could write data at any moment.
// Because nothing is synced, the journal's last lines are lost. The reason for the reboot is therefore written to
// the kernel log, which a serial console displays.
func RebootNow(log *slog.Logger) func(reason string) error {
	return func(reason string) error {
		if err := fsx.WriteExisting("/dev/kmsg", "<0>runink-watchdog: REBOOT NOW: "+reason+"\n"); err != nil {
			log.Error("cannot write the reason to the kernel log", "err", err)
		}
		log.Error("REBOOT NOW", "why", reason)
		err := unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)
		return errs.E(errs.Internal, "reboot", "%w", err)
	}
}
