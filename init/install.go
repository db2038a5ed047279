package pid1

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodedisk"
)

// install writes the running image to the disk specified by runink.install, makes that disk bootable, and uses it
// for the node's state. It runs before the state is mounted, so the node creates its identity only once, directly on
// the disk. As a result, no key is copied, no replica exists twice, and the join token is used during this boot and
// never stored.
//
// If this node is already installed on the disk, install leaves the disk unchanged and needs no installation source.
// The exception is when the operator asked to wipe the disk and its state. An installed machine therefore remains
// the same node if it boots from the medium or the network again. This also holds if the image on the disk differs
// from the running image: booting never replaces the installed image.
func (m *machine) install(ctx context.Context) error {
	const op = "install"
	m.saveDiskArgs()
	if m.cfg.Install == "" {
		return nil
	}
	d, err := m.waitForDisk(ctx, "runink.install", m.cfg.Install, true)
	if err != nil {
		return err
	}
	if d.partName != "" {
		return errs.E(errs.Invalid, op, "%s is a partition", d.path()).WithField("runink.install").WithHint("specify the whole disk")
	}
	o := nodedisk.Options{
		Boot: nodedisk.Boot{Version: m.image.Version}, Cluster: m.cfg.Cluster, Node: m.cfg.Node, CA: m.cfg.CA, FormerCA: m.cfg.FormerCA, TempDir: nodecfg.RunDir,
		Wipe: m.cfg.Wipe, Names: wipeIdentifiers(d),
	}
	installed, err := m.alreadyInstalled(d, o)
	if err == nil && !installed && m.cfg.WipesState() {
		err = m.checkCanDiscard(ctx)
	}
	if err != nil {
		return err
	}
	if !installed {
		if err := m.installOn(ctx, d, o); err != nil {
			return err
		}
	} else if err := removeInstallArchive(); err != nil {
		return err
	}
	debug.FreeOSMemory() // return the memory for use by slices
	m.cfg.State = "part:" + nodecfg.StatePartition
	return nodecfg.Save(nodecfg.ConfigFile, m.cfg)
}

// alreadyInstalled reports whether this node is already installed on a disk, and logs a message if it is.
func (m *machine) alreadyInstalled(d disk, o nodedisk.Options) (installed bool, err error) {
	dev, size, err := openExclusive(d.path())
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, dev.Close()) }()
	node, err := nodedisk.FindNode(dev, size, o)
	if err != nil {
		return false, errs.Wrap("install on "+d.path(), err)
	}
	log := m.log.With("disk", d.path())
	if node.WipeValue != "" {
		log = log.With("wiped_by", node.WipeValue)
	}
	switch {
	case node.SameImage:
		log.Info("already installed: leaving the disk unchanged")
	case node.Keep:
		log.Warn("already installed with a different image: leaving the disk unchanged and continuing with the booted image",
			"running", m.image.Version)
	}
	return node.Keep, nil
}

// installOn writes the image that this machine booted from to a disk.
func (m *machine) installOn(ctx context.Context, d disk, o nodedisk.Options) error {
	const op = "install"
	disks, err := listDisks("/sys/block")
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	if err := checkNoOtherState(disks, d, m.diskHasState); err != nil {
		return err
	}
	if o.Cmdline, err = installedCmdline(m.sources); err != nil {
		return err
	}
	if m.signed != nil {
		return m.installSigned(ctx, d, o)
	}
	medium, release, err := m.openMedium(ctx)
	if err != nil {
		return err
	}
	if o.Boot, err = nodedisk.ReadBoot(medium, m.image.Version); err == nil {
		err = m.writeBootDisk(d, o)
	} else if errors.Is(err, errs.Corrupt) && hasInstallArchive() {
		err = errs.E(errs.Corrupt, op, "%w", err).WithHint("the machine may have too little memory to unpack the install archive; see the kernel's log")
	}
	return errors.Join(err, release())
}

// writeBootDisk writes a boot disk and makes the kernel reload its partition table.
func (m *machine) writeBootDisk(d disk, o nodedisk.Options) (err error) {
	dev, size, err := openExclusive(d.path())
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dev.Close()) }()
	m.log.Info("installing", "disk", d.path(), "serial", d.serial, "bytes", size, "image", o.Boot.Version)
	if _, err := nodedisk.Write(dev, size, o); err != nil {
		return errs.Wrap("install on "+d.path(), err)
	}
	if err := dev.rereadPartitionTable(); err != nil {
		return err
	}
	m.log.Info("installed: the machine can now boot from this disk", "disk", d.path())
	return nil
}

// wipeIdentifiers returns the identifiers by which an operator can confirm that a disk should be wiped. It omits
// identifiers that cannot be typed in a boot menu. A device path is not accepted, because it may refer to another
// disk at the next boot.
func wipeIdentifiers(d disk) []string {
	var names []string
	for _, n := range []struct{ kind, v string }{{"serial", d.serial}, {"wwn", d.wwn}} {
		if n.v != "" && !strings.ContainsFunc(n.v, unsafeInBootMenu) {
			names = append(names, n.kind+":"+n.v)
		}
	}
	return names
}

// checkNoOtherState rejects an installation if another disk already holds a node's state. The installation would
// abandon that state, which on a control node includes its replica. A disk with the default state serial, or a
// partition with the default state name, is assumed to hold state. Any other disk or partition is checked for a
// state label (see hasStateLabel).
func checkNoOtherState(disks []disk, target disk, hasState func(disk) (bool, error)) error {
	for _, d := range disks {
		if d.name == target.name || isPartitionOf(d, target) {
			continue
		}
		isStateDisk := d.serial == nodecfg.DefaultStateSerial || d.partName == nodecfg.StatePartition
		if !isStateDisk {
			var err error
			if isStateDisk, err = hasState(d); err != nil {
				return err
			}
		}
		if isStateDisk {
			return errs.E(errs.Conflict, "install", "%s is already a state disk; nothing was written", d.path()).WithField("runink.install").
				WithHint("remove that disk from the machine, or boot without runink.install to continue with its state")
		}
	}
	return nil
}

// diskHasState reports whether a disk holds a node's state, even a partially formatted one. It returns an error for
// an unreadable disk, because that disk may hold state.
func (m *machine) diskHasState(d disk) (bool, error) {
	f, err := os.Open(d.path())
	if errors.Is(err, unix.ENOMEDIUM) {
		return false, nil // a card reader without a card
	}
	if err == nil {
		var hasLabel bool
		hasLabel, err = hasStateLabel(f)
		if cerr := f.Close(); err == nil {
			err = cerr
		}
		if err == nil {
			return hasLabel, nil
		}
	}
	return false, errs.E(errs.Unavailable, "install", "check %s for existing node state: %w; nothing was written", d.path(), err).WithField("runink.install").
		WithHint("remove that disk from the machine")
}

// hasStateLabel reports whether r has either of the two label sectors of a state disk (see label.go). It returns
// false for a device that is too small to hold both sectors.
func hasStateLabel(r io.ReaderAt) (bool, error) {
	head := make([]byte, madeOffset+sectorSize)
	if n, err := r.ReadAt(head, 0); errors.Is(err, io.EOF) && n < len(head) {
		return false, nil
	} else if err != nil && !errors.Is(err, io.EOF) {
		return false, err
	}
	_, begun := nodedisk.ReadLabel(head[intentOffset:intentOffset+sectorSize], nodedisk.StateIntent)
	_, finished := nodedisk.ReadLabel(head[madeOffset:], nodedisk.StateMade)
	return begun || finished, nil
}

// isPartitionOf reports whether d is a partition of parent. For example, sda3 is a partition of sda and nvme0n1p3 of
// nvme0n1, but sdaa3 is not a partition of sda.
func isPartitionOf(d, parent disk) bool {
	number, ok := strings.CutPrefix(d.name, parent.name)
	return ok && d.partName != "" && strings.Trim(strings.TrimPrefix(number, "p"), "0123456789") == ""
}

// installedCmdline returns the kernel command line for an installed node. It combines the current command line and
// the config disk, and omits the token and the arguments that apply only to this boot. Arguments from SMBIOS and
// fw_cfg are not included, because the machine supplies them at every boot.
func installedCmdline(sources []nodecfg.Source) (string, error) {
	const op = "write command line"
	thisBootOnly := []string{"token", "install", "wipe", "config", "state"}
	args := []string{}
	for _, s := range sources {
		if s.Name != nodecfg.CommandLine && !s.Removable() {
			continue
		}
		for _, arg := range s.Args() {
			key, _, _ := strings.Cut(arg, "=")
			skip := hasAnyPrefix(key, "BOOT_IMAGE", "BOOTIF", "initrd", "rootfstype")
			for _, k := range thisBootOnly {
				skip = skip || key == nodecfg.Prefix+k
			}
			for _, existing := range args {
				skip = skip || existing == arg && strings.HasPrefix(arg, nodecfg.Prefix)
			}
			if !skip {
				args = append(args, arg)
			}
		}
	}
	args = append(args, nodecfg.Prefix+"state=part:"+nodecfg.StatePartition)
	for _, arg := range args {
		if strings.ContainsFunc(arg, unsafeInBootMenu) {
			key, _, _ := strings.Cut(arg, "=")
			return "", errs.E(errs.Invalid, op, "the value contains characters that are not allowed in a boot menu").WithField(key).WithHint("remove this argument from the installation command line")
		}
	}
	line := strings.Join(args, " ")
	if len(line) > nodecfg.MaxKernelLine {
		return "", errs.E(errs.Invalid, op, "the command line would be %d bytes long, but the kernel's limit is %d", len(line), nodecfg.MaxKernelLine).WithHint("remove some arguments from the installation command line")
	}
	// Validate the configuration that the next boot will see, including the sources that the machine supplies.
	nextBootSources := []nodecfg.Source{{Name: nodecfg.CommandLine, Text: line}}
	for _, s := range sources {
		if s.Name != nodecfg.CommandLine && !s.Removable() {
			nextBootSources = append(nextBootSources, s)
		}
	}
	if _, err := nodecfg.ParseSources(nextBootSources...); err != nil {
		return "", errs.Wrap("validate the installed node's configuration", err)
	}
	return line, nil
}

// unsafeInBootMenu reports whether GRUB would not treat r literally in a menu.
func unsafeInBootMenu(r rune) bool {
	return r <= ' ' || r > '~' || strings.ContainsRune("'\"\\${}|&;<>#", r)
}

func hasInstallArchive() bool {
	_, err := os.Stat("/" + nodedisk.GRUBDir)
	return err == nil
}

// removeInstallArchive deletes the installation archive that was loaded with the initramfs, to free its memory.
func removeInstallArchive() error {
	return errs.Classify(errs.Internal, "free the install archive", os.RemoveAll("/"+filepath.Dir(nodedisk.BootDir)))
}

// openMedium finds the source that this machine booted from: either an archive loaded with the initramfs, or a
// medium that has Runink's file system label and contains the running image. Call release when the source is no
// longer needed.
func (m *machine) openMedium(ctx context.Context) (medium fs.FS, release func() error, err error) {
	if hasInstallArchive() {
		return os.DirFS("/"), removeInstallArchive, nil
	}
	const mountPoint = nodecfg.MediumDir
	notFoundReason, err := m.findMedium(ctx, mountPoint, nodedisk.ISOLabel)
	if err != nil {
		return nil, nil, err
	}
	if notFoundReason != "" {
		return nil, nil, errs.E(errs.NotFound, findMediumOp, "%s", notFoundReason).WithField("runink.install").
			WithHint("boot from an ISO built with bin/runink-image iso; for a network boot, load the output of bin/runink-image archive after the initramfs")
	}
	return os.DirFS(mountPoint), func() error { return unmount(mountPoint) }, nil
}
