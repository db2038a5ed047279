package pid1

import (
	"context"
	"errors"
	"io/fs"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/efi"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/uki"
)

// signedBoot is the signed image that the machine booted, and where the firmware found it (efi.BootedFrom).
type signedBoot struct {
	uki.Info
	path, partition string
}

// readUEFI mounts the firmware's variables, and learns whether a signed image runs.
func (m *machine) readUEFI(context.Context) error {
	err := unix.Mount("efivarfs", efi.Dir, "efivarfs", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // a BIOS has none
		m.log.Warn("the firmware's variables cannot be read", "err", err)
	}
	info, err := uki.Booted()
	if err != nil || info == nil {
		return err
	}
	m.signed = &signedBoot{Info: *info}
	if m.signed.path, m.signed.partition, err = efi.BootedFrom(efi.Machine()); err != nil {
		return err
	}
	on, err := efi.SecureBoot(efi.Machine())
	m.log.Info("signed image", "id", info.ID, "secure_boot", on, "from", m.signed.path)
	return err
}

// enrol gives the site's keys to firmware in setup mode if runink.enroll asks for it, and reboots: this boot was not
// checked, so nothing may be sealed to it.
func (m *machine) enrol(context.Context) error {
	if m.signed == nil {
		if m.cfg.Enroll == "" {
			return nil
		}
		return errs.E(errs.Invalid, "enrol the site's keys", "only a signed image has them").WithField("runink.enroll").WithHint("boot an image of `runink image sign`")
	}
	vars := efi.Machine()
	if m.cfg.Enroll != "" {
		done, err := efi.Enrol(vars, m.signed.Enrolment, m.cfg.Enroll == nodecfg.EnrollBeside)
		if err != nil {
			return err
		}
		if done {
			m.end(request{reboot, "the site's keys are enrolled"})
		}
	}
	on, err := efi.SecureBoot(vars)
	if err == nil && !on {
		m.log.Warn("Secure Boot is off: this machine boots any image",
			"hint", "boot with runink.enroll=yes in the firmware's setup mode, and switch Secure Boot on in its menu")
	}
	return err
}
