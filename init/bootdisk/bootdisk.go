// Package bootdisk upgrades the image on the boot disk of an installed node.
//
// The new image is written alongside the current one and started once with kexec(2). At that point the disk's boot
// menu still refers to the old image, so the old image boots again after a panic, a watchdog reset or a power loss
// during the trial. When the node is ready, PID 1 of the new image calls MakeDefault, which updates the menu. After
// a power loss at any point, the disk boots either the old or the new image.
//
// A signed image is instead started once through the firmware's BootNext variable, and MakeDefault renames it to
// replace the old image.
//
// The package never decides whether the node is ready and never shuts the machine down. PID 1 does both.
//
// GRUB's save_env was rejected as an alternative: it writes to the disk before each boot, and the GRUB on older
// installations does not include it.
package bootdisk

import (
	"context"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/u-root/u-root/pkg/boot/kexec"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/node/kmod"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodedisk"
)

// Upgrade records the progress of an image upgrade. It is stored in nodecfg.UpgradeFile on the node's state disk.
type Upgrade struct {
	ID      string `json:"id"`    // ID of the request that started the upgrade
	Image   string `json:"image"` // version of the new image, or its ID if the firmware boots it
	Slot    string `json:"slot"`  // location of the new image
	Failure string `json:"failure,omitempty"`
	// Unhealthy is true if the node was already unhealthy with the old image. The new image is then kept even if the
	// node stays unhealthy.
	Unhealthy bool `json:"unhealthy,omitempty"`
}

// Read returns the record of the last upgrade from file, normally nodecfg.UpgradeFile. It returns NotFound if there
// was no upgrade or the last one succeeded.
func Read(file string) (u Upgrade, err error) {
	err = nodecfg.ReadUpgradeRecord(file, &u)
	return u, err
}

// Save replaces the record in file.
func (u Upgrade) Save(file string) error {
	const op = "record the upgrade"
	data, err := json.Marshal(u)
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	return errs.Classify(errs.Unavailable, op, fsx.WriteFileAtomic(file, data, 0o600))
}

// Find returns the partition that holds the boot menu and the images, on the same disk as the node's state. It
// returns NotFound if the node is not installed on that disk. sys is normally /sys/class/block, and mounts is
// /proc/self/mounts.
func Find(sys, mounts string) (string, error) {
	const op = "find the node's boot disk"
	text, err := os.ReadFile(mounts)
	if err != nil {
		return "", errs.E(errs.Internal, op, "%w", err)
	}
	state := ""
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 1 && f[1] == nodecfg.StateDir {
			state = filepath.Base(f[0])
		}
	}
	notInstalled := errs.E(errs.NotFound, op, "the node is not installed on the disk that holds its state")
	statePath, err := filepath.EvalSymlinks(filepath.Join(sys, state))
	if err != nil || state == "" {
		return "", notInstalled
	}
	// Encrypted state is a device-mapper device on top of the partition.
	if backing, err := os.ReadDir(filepath.Join(statePath, "slaves")); err == nil && len(backing) == 1 {
		if statePath, err = filepath.EvalSymlinks(filepath.Join(sys, backing[0].Name())); err != nil {
			return "", errs.E(errs.Internal, op, "%w", err)
		}
	}
	// In sysfs, partitions are subdirectories of their disk.
	siblings, err := filepath.Glob(filepath.Join(filepath.Dir(statePath), "*", "uevent"))
	if err != nil {
		return "", errs.E(errs.Internal, op, "%w", err)
	}
	for _, f := range siblings {
		text, err := os.ReadFile(f)
		if err != nil {
			continue // the partition was removed
		}
		for line := range strings.Lines(string(text)) {
			if strings.TrimSpace(line) == "PARTNAME="+nodedisk.ESPName {
				return filepath.Join("/dev", filepath.Base(filepath.Dir(f))), nil
			}
		}
	}
	return "", notInstalled
}

// withMounted mounts the file system on dev, calls fn with the mount point, and unmounts it.
func withMounted(dev string, fn func(root string) error) (err error) {
	const op = "mount the boot disk"
	if err := kmod.Load(kmod.FAT); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	mountPoint, err := os.MkdirTemp(nodecfg.RunDir, "bootdisk-")
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	mount := func(flags uintptr) error {
		return unix.Mount(dev, mountPoint, "vfat", flags|unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, "")
	}
	// A boot server keeps the file system mounted read-only, and a second mount must match. Remounting then makes the
	// file system writable, while the boot server's own mount stays read-only.
	err = mount(0)
	shared := errors.Is(err, unix.EBUSY)
	if shared {
		err = mount(unix.MS_RDONLY)
	}
	if err != nil {
		return errors.Join(errs.E(errs.Unavailable, op, "%s: %w", dev, err), os.Remove(mountPoint))
	}
	defer func() {
		uerr := unix.Unmount(mountPoint, 0)
		if uerr == nil {
			uerr = os.Remove(mountPoint)
		}
		if uerr != nil {
			err = errors.Join(err, errs.E(errs.Internal, op, "unmount %s: %w", dev, uerr))
		}
	}()
	if !shared {
		return fn(mountPoint)
	}
	if err := mount(unix.MS_REMOUNT); err != nil {
		return errs.E(errs.Unavailable, op, "make %s writable: %w", dev, err)
	}
	return errors.Join(fn(mountPoint), errs.Wrap(op, mount(unix.MS_REMOUNT|unix.MS_RDONLY)))
}

// idFile exists in a GRUB slot whose image was extracted from a signed image. It contains the ID of that signed
// image.
const idFile = "signed-id"

// Version returns the version of the image that the disk boots, or its ID if the image is signed. The machine may
// currently be running a different image from another source.
func Version(dev string) (version string, err error) {
	switch current, mustBeSigned, err := bootsSigned(dev); {
	case err != nil:
		return "", err
	case current != nil:
		return current.ID, nil
	case mustBeSigned:
		return "unsigned", nil
	}
	err = withMounted(dev, func(root string) error {
		slot, _, err := nodedisk.ReadMenu(root)
		if err != nil {
			return err
		}
		if id, err := os.ReadFile(filepath.Join(root, slot, nodedisk.BootDir, idFile)); !errors.Is(err, fs.ErrNotExist) {
			version = string(id)
			return err
		}
		manifest, err := os.ReadFile(filepath.Join(root, slot, nodedisk.BootDir, nodedisk.ManifestFile))
		if err != nil {
			return errs.E(errs.Corrupt, "read the boot disk", "%w", err)
		}
		version, err = nodedisk.ManifestVersion(manifest)
		return err
	})
	return version, err
}

// stageForGRUB implements Stage for a disk that boots through GRUB.
func stageForGRUB(ctx context.Context, dev string, u Upgrade, files map[string][]byte) error {
	unpack := func(dir string) error {
		for name, data := range files {
			if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
				return errs.E(errs.Exhausted, "write the image", "%w", err)
			}
		}
		return nil
	}
	return withMounted(dev, func(root string) error {
		currentSlot, cmdline, err := nodedisk.ReadMenu(root)
		if err != nil {
			return err
		}
		u.Slot = nodedisk.OtherSlot(currentSlot)
		if u.Image, err = nodedisk.FillSlot(root, u.Slot, unpack); err != nil {
			return err
		}
		return u.loadSlot(ctx, root, cmdline)
	})
}

// loadSlot records the upgrade, and arranges for the next reboot to start the image in its slot.
func (u Upgrade) loadSlot(ctx context.Context, root, cmdline string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := u.Save(nodecfg.UpgradeFile); err != nil {
		return err
	}
	if err := kexecLoad(filepath.Join(root, u.Slot, nodedisk.BootDir), cmdline); err != nil {
		return errors.Join(err, os.Remove(nodecfg.UpgradeFile))
	}
	return nil
}

// kexecLoad loads an image into kernel memory, for a later reboot with LINUX_REBOOT_CMD_KEXEC.
func kexecLoad(dir, cmdline string) (err error) {
	const op = "load the new image"
	var files []*os.File
	defer func() {
		for _, f := range files {
			err = errors.Join(err, f.Close())
		}
	}()
	for _, name := range []string{nodedisk.VmlinuzFile, nodedisk.InitramfsFile} {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return errs.E(errs.Unavailable, op, "%w", err)
		}
		files = append(files, f)
	}
	if err := kexec.FileLoad(files[0], files[1], cmdline); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err).WithHint("check that the machine has enough memory for a second image, and that kernel lockdown is off")
	}
	return nil
}

// Loaded reports whether Stage has loaded an image for the next reboot.
func Loaded() bool {
	data, err := os.ReadFile("/sys/kernel/kexec_loaded")
	return err == nil && strings.TrimSpace(string(data)) == "1"
}

// MakeDefault makes the upgrade's image the one that the disk boots by default. It is idempotent.
func (u Upgrade) MakeDefault() error {
	dev, err := Find("/sys/class/block", "/proc/self/mounts")
	if err != nil {
		return err
	}
	if u.Slot == nodedisk.TrialProgram {
		return withSignedDisk(dev, signedDisk.makeDefault)
	}
	return withMounted(dev, func(root string) error { return nodedisk.BootSlot(root, u.Slot) })
}

// End removes the record of a successful upgrade.
func End() error {
	return errs.Classify(errs.Unavailable, "finish the upgrade", os.Remove(nodecfg.UpgradeFile))
}
