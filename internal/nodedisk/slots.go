package nodedisk

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// A boot disk has room for two images: one beside the other, so that the one that boots stays whole while
// another comes. A slot is the folder that has BootDir in it. Every disk begins with the first.
const (
	FirstSlot = "."
	NextSlot  = "next"
)

// Slots are where an image may be.
func Slots() []string { return []string{FirstSlot, NextSlot} }

// OtherSlot is the one that an image may be written to while the disk boots from slot.
func OtherSlot(slot string) string {
	if slot == FirstSlot {
		return NextSlot
	}
	return FirstSlot
}

var menuLine = regexp.MustCompile(`(?m)^  linux /(?:(` + NextSlot + `)/)?` + BootDir + `/` + VmlinuzFile + ` (.*)$`)

// ReadMenu says which slot a boot disk boots, and with which command line. root is where its file system
// is mounted.
func ReadMenu(root string) (slot, cmdline string, err error) {
	const op = "read the disk's boot menu"
	text, err := os.ReadFile(filepath.Join(root, MenuFile))
	if err != nil {
		return "", "", errs.E(errs.Corrupt, op, "%w", err)
	}
	m := menuLine.FindSubmatch(text)
	if m == nil {
		return "", "", errs.E(errs.Corrupt, op, "it starts no image that was installed")
	}
	if slot = string(m[1]); slot == "" {
		slot = FirstSlot
	}
	return slot, string(m[2]), nil
}

// FillSlot writes an image into a slot that does not boot, in the place of what is there. archive writes the
// image's files into the folder that it is given. GRUB's parts, with which this node installs others, come
// from the slot that boots. It returns the version of the image, whose digests are checked on the disk.
func FillSlot(root, slot string, archive func(dir string) error) (version string, err error) {
	const op = "write the image beside the one that boots"
	boots, _, err := ReadMenu(root)
	if err != nil {
		return "", err
	}
	if boots == slot {
		return "", errs.E(errs.Internal, op, "slot %s boots", slot)
	}
	dir := filepath.Join(root, slot, BootDir)
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return "", errs.E(errs.Unavailable, op, "%w", err)
	}
	if err := archive(dir); err != nil {
		return "", errors.Join(err, os.RemoveAll(dir))
	}
	from, to := os.DirFS(filepath.Join(root, boots, GRUBDir)), filepath.Join(root, slot, GRUBDir)
	if err := os.CopyFS(to, from); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", errors.Join(errs.E(errs.Exhausted, op, "%w", err), os.RemoveAll(dir))
	}
	if err := syncAll(root); err != nil {
		return "", errs.E(errs.Unavailable, op, "%w", err)
	}
	version, _, err = ReadImage(os.DirFS(dir))
	return version, err
}

// ReadImage checks the digests of an image's files in a folder, and returns its version, and the newest state of a
// cluster that it understands: 0 if it does not say.
func ReadImage(dir fs.FS) (version string, state uint16, err error) {
	files, err := readSums(dir, ".", ManifestFile, VmlinuzFile, InitramfsFile)
	if err != nil {
		return "", 0, err
	}
	var m struct {
		StateVersion uint16 `json:"state_version"`
	}
	if err := json.Unmarshal(files[ManifestFile], &m); err != nil {
		return "", 0, errs.E(errs.Corrupt, "read the image", "%s: %w", ManifestFile, err)
	}
	version, err = ManifestVersion(files[ManifestFile])
	return version, m.StateVersion, err
}

// BootSlot has a disk boot the image in a slot from now on, with the command line that it has. A power cut
// at any moment leaves the menu from before or the new one.
//
// On FAT the rename is a change of one sector, the folder's. What the old menu took is freed when the last
// who has it open closes it, and that is after the folder is on the disk.
func BootSlot(root, slot string) (err error) {
	const op = "change the disk's boot menu"
	boots, cmdline, err := ReadMenu(root)
	if err != nil || boots == slot {
		return err
	}
	menu := filepath.Join(root, MenuFile)
	old, err := os.Open(menu)
	if err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	next := menu + ".new"
	if err := os.WriteFile(next, []byte(menuOf(cmdline, entryOf("Runink", slot, cmdline)+entryOf("Runink, the image before", boots, cmdline))), 0o644); err != nil {
		return errs.E(errs.Exhausted, op, "%w", err)
	}
	if err := syncAll(root); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	if err := os.Rename(next, menu); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	if err := syncAll(root); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	return nil
}

// syncAll brings all of a file system to its disk (syncfs(2)).
func syncAll(root string) error {
	f, err := os.Open(root)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(f.Fd())), f.Close())
}
