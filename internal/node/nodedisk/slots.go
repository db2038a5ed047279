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

// A boot disk has two image slots, so that the active image stays intact while a new one is written. A slot is a
// directory that contains BootDir. A new disk boots from FirstSlot.
const (
	FirstSlot = "."
	NextSlot  = "next"
)

// Slots returns the directories that can hold an image.
func Slots() []string { return []string{FirstSlot, NextSlot} }

// OtherSlot returns the slot that can be overwritten while the disk boots from slot.
func OtherSlot(slot string) string {
	if slot == FirstSlot {
		return NextSlot
	}
	return FirstSlot
}

var menuLine = regexp.MustCompile(`(?m)^  linux /(?:(` + NextSlot + `)/)?` + BootDir + `/` + VmlinuzFile + ` (.*)$`)

// ReadMenu returns the slot that a boot disk boots from, and its kernel command line. root is the mount point of the
// disk's file system.
func ReadMenu(root string) (slot, cmdline string, err error) {
	const op = "read the disk's boot menu"
	text, err := os.ReadFile(filepath.Join(root, MenuFile))
	if err != nil {
		return "", "", errs.E(errs.Corrupt, op, "%w", err)
	}
	m := menuLine.FindSubmatch(text)
	if m == nil {
		return "", "", errs.E(errs.Corrupt, op, "the menu has no entry for an installed image")
	}
	if slot = string(m[1]); slot == "" {
		slot = FirstSlot
	}
	return slot, string(m[2]), nil
}

// FillSlot writes an image to an inactive slot, replacing the slot's contents. writeImage must write the image's
// files to the directory passed to it. The GRUB files, which this node needs in order to install other nodes, are
// copied from the active slot. FillSlot verifies the digests of the written files and returns the image version.
func FillSlot(root, slot string, writeImage func(dir string) error) (version string, err error) {
	const op = "write the image to the inactive slot"
	active, _, err := ReadMenu(root)
	if err != nil {
		return "", err
	}
	if active == slot {
		return "", errs.E(errs.Internal, op, "slot %s is active", slot)
	}
	dir := filepath.Join(root, slot, BootDir)
	if err := errors.Join(os.RemoveAll(dir), os.MkdirAll(dir, 0o755)); err != nil {
		return "", errs.E(errs.Unavailable, op, "%w", err)
	}
	if err := writeImage(dir); err != nil {
		return "", errors.Join(err, os.RemoveAll(dir))
	}
	src, dst := os.DirFS(filepath.Join(root, active, GRUBDir)), filepath.Join(root, slot, GRUBDir)
	if err := os.CopyFS(dst, src); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", errors.Join(errs.E(errs.Exhausted, op, "%w", err), os.RemoveAll(dir))
	}
	if err := syncAll(root); err != nil {
		return "", errs.E(errs.Unavailable, op, "%w", err)
	}
	version, _, err = ReadImage(os.DirFS(dir))
	return version, err
}

// ReadImage verifies the digests of the image files in dir. It returns the image version and the newest cluster
// state version that the image supports, or 0 if the manifest does not specify one.
func ReadImage(dir fs.FS) (version string, state uint16, err error) {
	files, err := readVerified(dir, ".", ManifestFile, VmlinuzFile, InitramfsFile)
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

// BootSlot makes the disk boot the image in slot from now on, with an unchanged command line. A power loss at any
// point leaves either the old or the new menu.
//
// BootSlot renames the new menu over the old one, which on FAT changes a single directory sector. The old menu's
// clusters must not be freed before that sector is on disk. Linux frees them when the file's last descriptor is
// closed, so BootSlot keeps the old menu open until the directory has been synced.
func BootSlot(root, slot string) (err error) {
	const op = "change the disk's boot menu"
	active, cmdline, err := ReadMenu(root)
	if err != nil || active == slot {
		return err
	}
	menu := filepath.Join(root, MenuFile)
	old, err := os.Open(menu)
	if err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	defer func() { err = errors.Join(err, old.Close()) }()
	newMenu := menu + ".new"
	if err := os.WriteFile(newMenu, []byte(buildMenu(cmdline, menuEntry("Runink", slot, cmdline)+menuEntry("Runink, previous image", active, cmdline))), 0o644); err != nil {
		return errs.E(errs.Exhausted, op, "%w", err)
	}
	if err := syncAll(root); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	if err := os.Rename(newMenu, menu); err != nil {
		return errs.E(errs.Unavailable, op, "%w", err)
	}
	return errs.Classify(errs.Unavailable, op, syncAll(root))
}

// syncAll flushes the entire file system that contains root (syncfs(2)).
func syncAll(root string) error {
	f, err := os.Open(root)
	if err != nil {
		return err
	}
	return errors.Join(unix.Syncfs(int(f.Fd())), f.Close())
}
