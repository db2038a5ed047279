package bootdisk

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/efi"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodedisk"
	"github.com/runink/runink/internal/uki"
)

// WordsFile is where the PID 1 of a signed image leaves the words that belong beside it on a disk.
const WordsFile = nodecfg.RunDir + "/disk-words"

// signedDisk is a boot disk whose images the firmware starts. kexec cannot load them, and would leave the old image's
// measurements in the TPM.
type signedDisk struct {
	esp       nodedisk.ESP
	partition efi.Partition
	vars      efi.Vars
	record    string // file of the Upgrade
	words     string // WordsFile
}

// stage writes img beside the image that boots, and has the firmware start it once. If the disk has GRUB, that goes.
func (d signedDisk) stage(u Upgrade, img *uki.Image, cfg nodecfg.Config) error {
	boots, err := d.esp.Signed()
	if err != nil {
		return err
	}
	words, err := d.wordsBeside(boots)
	if err != nil {
		return err
	}
	if err := checkSameNode(img.Info, words, cfg); err != nil {
		return err
	}
	if boots == nil {
		if err := d.esp.DropGRUB(words); err != nil {
			return err
		}
	}
	if err := d.esp.WriteTrial(img.Program); err != nil {
		return err
	}
	u.Image, u.Slot = img.ID, nodedisk.TrialProgram
	if err := u.Save(d.record); err != nil {
		return err
	}
	if err := efi.BootOnce(d.vars, d.partition, nodedisk.TrialProgram); err != nil {
		return errors.Join(errs.Wrap("set the firmware's next boot", err), os.Remove(d.record))
	}
	return nil
}

func (d signedDisk) wordsBeside(boots *uki.Info) ([]string, error) {
	if boots != nil {
		return d.esp.Words()
	}
	text, err := os.ReadFile(d.words)
	return nodecfg.Source{Text: string(text)}.Words(), err
}

// keep changes the disk last, so that firmware that fails leaves the old image.
func (d signedDisk) keep() error {
	if err := efi.ForgetBoot(d.vars); err != nil {
		return err
	}
	return d.esp.KeepTrial()
}

// checkSameNode refuses an image whose signed words would make the machine another node, or none.
func checkSameNode(img uki.Info, words []string, now nodecfg.Config) error {
	const op = "check the signed arguments"
	next, err := img.With(words)
	if err != nil {
		return errs.Wrap(op, err)
	}
	for _, v := range []struct{ what, next, now string }{
		{"architecture", img.Arch, runtime.GOARCH},
		{"cluster", next.Cluster, now.Cluster},
		{"role", string(next.Role), string(now.Role)},
		{"node", next.Node, now.Node},
	} {
		if v.next != "" && v.next != v.now {
			return errs.E(errs.Conflict, op, "the image is for %s %s, and not for %s", v.what, v.next, v.now).WithHint("sign an image for this node")
		}
	}
	return nil
}

// partitionFile is a nodedisk.Disk.
type partitionFile struct{ *os.File }

func (p partitionFile) Fresh() error { return unix.IoctlSetInt(int(p.Fd()), unix.BLKFLSBUF, 0) }

func withESP(dev string, flags int, fn func(nodedisk.ESP) error) error {
	f, err := os.OpenFile(dev, flags, 0)
	if err != nil {
		return errs.E(errs.Unavailable, "open the boot disk", "%w", err)
	}
	esp, err := nodedisk.OpenESP(partitionFile{f})
	if err == nil {
		err = fn(esp)
	}
	return errors.Join(err, f.Close())
}

func withSignedDisk(dev string, fn func(signedDisk) error) error {
	partition, _, err := Locate(dev)
	if err != nil {
		return err
	}
	return withESP(dev, os.O_RDWR|unix.O_EXCL, func(esp nodedisk.ESP) error {
		return fn(signedDisk{esp, partition, efi.Machine(), nodecfg.UpgradeFile, WordsFile})
	})
}

// Locate returns the place and the UUID of the EFI system partition dev.
func Locate(dev string) (efi.Partition, string, error) {
	sys, err := filepath.EvalSymlinks(filepath.Join("/sys/class/block", filepath.Base(dev)))
	if err != nil {
		return efi.Partition{}, "", err
	}
	disk, err := os.Open(filepath.Join("/dev", filepath.Base(filepath.Dir(sys))))
	if err != nil {
		return efi.Partition{}, "", err
	}
	defer disk.Close()
	size, err := disk.Seek(0, io.SeekEnd)
	if err != nil {
		return efi.Partition{}, "", err
	}
	p, id, err := nodedisk.FindESP(disk, size)
	return p, id.String(), err
}

// bootsSigned returns the signed image that the disk boots, if any, and whether the next one must be signed. That also holds
// for a disk with GRUB when Secure Boot is on, because the firmware refuses GRUB. An unsigned image expects GRUB.
func bootsSigned(dev string) (boots *uki.Info, must bool, err error) {
	if running, err := uki.Booted(); running == nil || err != nil {
		return nil, false, err
	}
	err = withESP(dev, os.O_RDONLY, func(esp nodedisk.ESP) (err error) {
		boots, err = esp.Signed()
		return err
	})
	if err != nil || boots != nil {
		return boots, true, err
	}
	must, err = efi.SecureBoot(efi.Machine())
	return nil, must, err
}
