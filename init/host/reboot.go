package host

import (
	"errors"
	"log/slog"
	"os"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// writeFile writes to an existing control file. It does not create the file.
func writeFile(file, text string) error {
	f, err := os.OpenFile(file, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteString(text)
	return errors.Join(err, f.Close())
}

// RebootNow returns a function that reboots immediately, without a graceful shutdown or a sync, as PID 1 of an
// appliance does. It is used when a process that should be dead is still alive and could write data at any moment.
// Because nothing is synced, the journal's last lines are lost. The reason for the reboot is therefore written to
// the kernel log, which a serial console displays.
func RebootNow(log *slog.Logger) func(reason string) error {
	return func(reason string) error {
		if err := writeFile("/dev/kmsg", "<0>runink-watchdog: REBOOT NOW: "+reason+"\n"); err != nil {
			log.Error("cannot write the reason to the kernel log", "err", err)
		}
		log.Error("REBOOT NOW", "why", reason)
		err := unix.Reboot(unix.LINUX_REBOOT_CMD_RESTART)
		return errs.E(errs.Internal, "reboot", "%w", err)
	}
}
