// Package bootdisk upgrades the image on the disk that an installed node boots from.
//
// It owns the steps: the new image is written beside the one that boots, and started once, by kexec(2).
// The disk's menu still names the old image then, so whatever ends the new one early (a panic, a watchdog,
// a power cut) starts the old one again. PID 1 of the new image calls Keep when the node is ready, and that
// changes the menu. It promises that the disk boots one of the two whenever the power is cut.
//
// A signed image is started once by the firmware's BootNext, and Keep gives it the old image's name.
//
// It never decides whether the node is ready, and never ends the machine: those are PID 1's.
//
// GRUB's save_env could do the same, but it writes to the disk before each boot, and the GRUB on older installations
// lacks it.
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
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodedisk"
)

// Upgrade is how the replacement of the image goes. It is in nodecfg.UpgradeFile, on the node's state.
type Upgrade struct {
	ID      string `json:"id"`    // request id of who asked for it
	Image   string `json:"image"` // version of the new one, or its ID if the firmware starts it
	Slot    string `json:"slot"`  // where it is
	Failure string `json:"failure,omitempty"`
	// Unhealthy says that the node was so with the old image, so the new one need not be healthy to be kept.
	Unhealthy bool `json:"unhealthy,omitempty"`
}

// Read returns the record of the last upgrade, from nodecfg.UpgradeFile. NotFound if there is none, or it went
// well.
func Read(file string) (Upgrade, error) {
	const op = "read the state of the upgrade"
	var u Upgrade
	data, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return u, errs.E(errs.NotFound, op, "%w", err)
	}
	if err != nil {
		return u, errs.E(errs.Unavailable, op, "%w", err)
	}
	if err := json.Unmarshal(data, &u); err != nil {
		return u, errs.E(errs.Corrupt, op, "%s: %w", file, err)
	}
	return u, nil
}

// Save replaces the record in file.
func (u Upgrade) Save(file string) error {
	const op = "record the upgrade"
	data, err := json.Marshal(u)
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	if err := fsx.WriteFileAtomic(file, data, 0o600); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	return nil
}

// Find returns the device with the menu and the images of the disk that the node's state is on. NotFound if
// the node was not installed there. sys is /sys/class/block, mounts /proc/self/mounts.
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
	none := errs.E(errs.NotFound, op, "the node's state is not on a disk that the node was installed on")
	own, err := filepath.EvalSymlinks(filepath.Join(sys, state))
	if err != nil || state == "" {
		return "", none
	}
	// An encrypted state lies on the partition.
	if below, err := os.ReadDir(filepath.Join(own, "slaves")); err == nil && len(below) == 1 {
		if own, err = filepath.EvalSymlinks(filepath.Join(sys, below[0].Name())); err != nil {
			return "", errs.E(errs.Internal, op, "%w", err)
		}
	}
	// Partitions are folders of their disk's.
	siblings, err := filepath.Glob(filepath.Join(filepath.Dir(own), "*", "uevent"))
	if err != nil {
		return "", errs.E(errs.Internal, op, "%w", err)
	}
	for _, f := range siblings {
		text, err := os.ReadFile(f)
		if err != nil {
			continue // it went
		}
		for line := range strings.Lines(string(text)) {
			if strings.TrimSpace(line) == "PARTNAME="+nodedisk.ESPName {
				return filepath.Join("/dev", filepath.Base(filepath.Dir(f))), nil
			}
		}
	}
	return "", none
}

// mounted calls fn with the folder where the file system on dev is mounted for the time.
func mounted(dev string, fn func(root string) error) (err error) {
	const op = "mount the boot disk"
	at, err := os.MkdirTemp(nodecfg.RunDir, "bootdisk-")
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	if err := unix.Mount(dev, at, "vfat", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC, ""); err != nil {
		return errors.Join(errs.E(errs.Unavailable, op, "%s: %w", dev, err), os.Remove(at))
	}
	defer func() {
		uerr := unix.Unmount(at, 0)
		if uerr == nil {
			uerr = os.Remove(at)
		}
		if uerr != nil {
			err = errors.Join(err, errs.E(errs.Internal, op, "unmount %s: %w", dev, uerr))
		}
	}()
	return fn(at)
}

// idFile is in a slot of GRUB whose image was taken out of a signed one, and has that ID.
const idFile = "signed-id"

// Version is that of the image which the disk boots, or the ID of a signed one. The machine may run another one, from elsewhere.
func Version(dev string) (version string, err error) {
	switch boots, must, err := bootsSigned(dev); {
	case err != nil:
		return "", err
	case boots != nil:
		return boots.ID, nil
	case must:
		return "unsigned", nil
	}
	err = mounted(dev, func(root string) error {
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

// stageForGRUB is Stage for a disk with a menu.
func stageForGRUB(ctx context.Context, dev string, u Upgrade, files map[string][]byte) error {
	unpack := func(dir string) error {
		for name, data := range files {
			if err := os.WriteFile(filepath.Join(dir, name), data, 0o644); err != nil {
				return errs.E(errs.Exhausted, "write the image", "%w", err)
			}
		}
		return nil
	}
	return mounted(dev, func(root string) error {
		boots, cmdline, err := nodedisk.ReadMenu(root)
		if err != nil {
			return err
		}
		u.Slot = nodedisk.OtherSlot(boots)
		if u.Image, err = nodedisk.FillSlot(root, u.Slot, unpack); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := u.Save(nodecfg.UpgradeFile); err != nil {
			return err
		}
		if err := load(filepath.Join(root, u.Slot, nodedisk.BootDir), cmdline); err != nil {
			return errors.Join(err, os.Remove(nodecfg.UpgradeFile))
		}
		return nil
	})
}

// load has the kernel keep an image in memory, for a reboot with LINUX_REBOOT_CMD_KEXEC.
func load(dir, cmdline string) (err error) {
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
		return errs.E(errs.Unavailable, op, "%w", err).WithHint("the machine may lack memory for a second image, or lock its kernel down")
	}
	return nil
}

// Loaded reports whether Stage has an image wait for the reboot.
func Loaded() bool {
	data, err := os.ReadFile("/sys/kernel/kexec_loaded")
	return err == nil && strings.TrimSpace(string(data)) == "1"
}

// Keep has the disk boot the image of an upgrade from now on. It may be repeated.
func (u Upgrade) Keep() error {
	dev, err := Find("/sys/class/block", "/proc/self/mounts")
	if err != nil {
		return err
	}
	if u.Slot == nodedisk.TrialProgram {
		return withSignedDisk(dev, signedDisk.keep)
	}
	return mounted(dev, func(root string) error { return nodedisk.BootSlot(root, u.Slot) })
}

// End removes the record of an upgrade whose image is kept.
func End() error {
	if err := os.Remove(nodecfg.UpgradeFile); err != nil {
		return errs.E(errs.Unavailable, "end the upgrade", "%w", err)
	}
	return nil
}
