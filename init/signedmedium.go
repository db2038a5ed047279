package pid1

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/init/bootdisk"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodedisk"
	"github.com/runink/runink/internal/signer"
	"github.com/runink/runink/internal/uki"
)

// fromMedium reports whether a signed image came from a disk or an ISO, and not from the network.
func (s *signedBoot) fromMedium() bool { return s != nil && strings.HasPrefix(s.path, "EFI/BOOT/") }

// withSignedMedium calls fn while the disk or ISO that the signed image came from is mounted at nodecfg.MediumDir. If there is
// none, why says so.
func (m *machine) withSignedMedium(ctx context.Context, fn func() error) (why string, err error) {
	why, err = m.awaitMedium(ctx, nodecfg.MediumDir, m.mountSignedMedium, nodedisk.ESPLabel, nodedisk.ISOLabel)
	if why != "" || err != nil {
		return why, err
	}
	return "", errors.Join(fn(), unmount(nodecfg.MediumDir))
}

// mountSignedMedium is mountMedium for a signed image.
func (m *machine) mountSignedMedium(d labelled, at string) error {
	other := errs.E(errs.Conflict, "", "the firmware did not start %s", d.dev)
	if m.signed.partition != "" && strings.HasPrefix(d.dev, "/dev/sr") { // a forgotten CD may be found before the disk
		return other
	}
	if d.fstype == "vfat" {
		_, id, err := bootdisk.Locate(d.dev)
		if err != nil {
			return errs.E(errs.Corrupt, "", "%s: %s", d.dev, err.Error())
		}
		if id != m.signed.partition {
			return other
		}
	}
	if err := unix.Mount(d.dev, at, d.fstype, unix.MS_RDONLY|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return errs.E(errs.Corrupt, "", "mount %s: %w", d.dev, err)
	}
	if d.fstype == "vfat" {
		return nil
	}
	if text, err := readBounded(filepath.Join(at, uki.SignatureFile)); err == nil {
		if s, _, err := signer.Read([]byte(text)); err == nil && s.Name == m.signed.ID {
			return nil
		}
	}
	return errors.Join(other, unmount(at))
}

// addMediumWords adds the words that lie beside a signed image to sources.
func (m *machine) addMediumWords(ctx context.Context, sources []nodecfg.Source) (_ []nodecfg.Source, err error) {
	if !m.signed.fromMedium() {
		return sources, nil
	}
	if m.cfg.TimeScale, err = nodecfg.EarlyTimeScale(sources...); err != nil {
		return nil, err
	}
	why, err := m.withSignedMedium(ctx, func() error {
		text, err := readBounded(filepath.Join(nodecfg.MediumDir, nodedisk.WordsFile))
		sources = append(sources, nodecfg.Source{Name: nodecfg.ConfigDisk + " (the boot medium)", Text: text})
		return err
	})
	if why != "" {
		m.log.Warn("the boot medium is not found, so it gives no words", "why", why)
	}
	return sources, err
}

// installSigned writes a disk with the signed image that runs, which cannot be read back from memory.
func (m *machine) installSigned(ctx context.Context, d disk, o nodedisk.Options) error {
	o.Cmdline = strings.Join(m.signed.Without(strings.Fields(o.Cmdline)), " ")
	write := func() error {
		img, err := uki.Load(os.DirFS(nodecfg.MediumDir), m.cfg.Signer)
		if err != nil {
			return err
		}
		if img.ID != m.signed.ID {
			return errs.E(errs.Conflict, "install", "the image was replaced since this machine booted; nothing was written").WithHint("boot it again")
		}
		o.Boot = nodedisk.SignedBoot(img)
		return m.writeBootDisk(d, o)
	}
	why := "this machine booted from the network"
	if m.signed.fromMedium() {
		var err error
		if why, err = m.withSignedMedium(ctx, write); why == "" {
			return err
		}
	}
	if m.cfg.BootHost.IsValid() {
		if err := os.MkdirAll(nodecfg.MediumDir, 0o700); err != nil {
			return err
		}
		if err := m.withNetwork(ctx, "fetch-image"); err != nil {
			return err
		}
		return errors.Join(write(), os.RemoveAll(nodecfg.MediumDir))
	}
	return errs.E(errs.NotFound, findMediumOp, "%s", why).WithField("runink.install").
		WithHint("boot from a signed ISO, or name the address of `runink netboot` by runink.boothost")
}

// saveDiskWords leaves the words for an upgrade that replaces GRUB on the node's disk.
func (m *machine) saveDiskWords() {
	if m.signed == nil {
		return
	}
	line, err := installedLine(m.sources)
	if err == nil {
		err = os.WriteFile(bootdisk.WordsFile, []byte(strings.Join(m.signed.Without(strings.Fields(line)), " ")), 0o600)
	}
	if err != nil {
		m.log.Warn("an upgrade cannot replace GRUB on this node's disk", "err", err)
	}
}
