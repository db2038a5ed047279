package pid1

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"time"

	"github.com/diskfs/go-diskfs/filesystem/ext4"
	"github.com/google/uuid"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/fault"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodedisk"
)

// How long a disk may take to appear, before time scaling. Virtual disks appear as soon as their module is loaded,
// but other disks are detected asynchronously.
const (
	diskWaitNamed   = 20 * time.Second // for a disk that was specified explicitly
	diskWaitDefault = time.Second
)

// mountState mounts the node's state at nodecfg.StateDir. It uses the disk specified by runink.state, and formats
// that disk on the first boot. The state is kept in memory if runink.state is none, or if no disk is specified and
// no disk has the default serial. A disk that holds other data is rejected and left untouched.
func (m *machine) mountState(ctx context.Context) error {
	const op = "mount the state disk"
	d, memoryReason, err := m.chooseState(ctx, m.waitForDisk)
	if err != nil {
		return err
	}
	if memoryReason != "" {
		return m.mountMemory(memoryReason)
	}
	device, err := m.prepareState(ctx, d)
	if err != nil {
		return err
	}
	if err := unix.Mount(device, nodecfg.StateDir, "ext4", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOATIME, "errors=remount-ro"); err != nil {
		if wasReset, err := resetUnmountable(d.path(), device); err != nil {
			return errs.Wrap(op, err)
		} else if wasReset {
			m.halt(shutdownRequest{reboot, "an earlier release created a file system on " + d.path() + " that Linux could never mount; the next boot creates a new one"})
		}
		return errs.E(errs.Corrupt, op, "mount %s: %w", d.path(), err).
			WithHint("the file system on %s is damaged: take an image of the disk and check it with e2fsck on another machine, or zero its first and last MiB to start with empty state", d.path())
	}
	m.state = d.path()
	m.con.printLine(statusLine(nodecfg.DiskStatus, m.diskStatus))
	if err := nodecfg.WriteStatus(nodecfg.StatusDir, nodecfg.DiskStatus, m.diskStatus); err != nil {
		return err
	}
	m.growState(device, nodecfg.StateDir)
	return createStateDirs(nodecfg.StateDir, nodecfg.NodeDir, nodecfg.GenerationFile)
}

// resetUnmountable detects a file system that Linux can never have mounted (see nodedisk.Ext4.NeverMountable), and
// which therefore holds no data. It marks such a disk as unfinished, so that the next boot formats it again. device
// is either the disk itself or its decrypted mapping.
func resetUnmountable(path, device string) (wasReset bool, err error) {
	content, err := os.Open(device)
	if err != nil {
		return false, err
	}
	defer content.Close()
	if super, err := nodedisk.ReadExt4(content); err != nil || !super.NeverMountable() {
		return false, err
	}
	raw, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return false, err
	}
	return true, errors.Join(writeSector(raw, madeOffset, make([]byte, sectorSize)), raw.Close())
}

// chooseState returns the disk for the node's state. If the state is to be kept in memory instead, memoryReason says
// why. wait must behave like waitForDisk.
func (m *machine) chooseState(ctx context.Context, wait func(ctx context.Context, field, selector string, explicit bool) (disk, error)) (d disk, memoryReason string, err error) {
	selector, explicit := stateSelector(m.cfg.State)
	if selector == "none" {
		return disk{}, "runink.state=none", nil
	}
	d, err = wait(ctx, "runink.state", selector, explicit)
	// Do not fall back to memory during the trial of an upgrade. The node was booted from a disk, so if no disk is
	// found, the new image has no driver for it. Such an image cannot read runink.state from the disk either, and
	// must be rolled back.
	if errors.Is(err, errNoDisk) && !explicit && !m.onTrial() {
		return disk{}, "no disk has serial " + nodecfg.DefaultStateSerial, checkMemoryFallback(m.cfg.Role, err)
	}
	return d, "", err
}

// checkMemoryFallback returns an error for a control node, which may keep its state in memory only if the operator
// explicitly configured that. notFoundErr reports that the default disk was not found, and lists the available
// disks.
func checkMemoryFallback(role nodecfg.Role, notFoundErr error) error {
	if !role.Control() {
		return nil
	}
	return errs.E(errs.NotFound, "mount the state disk", "a control node stores the cluster's state, but no state disk is specified: %w", notFoundErr).
		WithHint("add runink.install=path:/dev/… to install the node on an empty disk, or runink.state=path:/dev/… to store only its state " +
			"there; with runink.state=none, the state is lost at the next reboot")
}

// mountMemory mounts a tmpfs for the state, and warns that the state will not survive a reboot.
func (m *machine) mountMemory(reason string) error {
	if err := unix.Mount("tmpfs", nodecfg.StateDir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=0700,size=50%"); err != nil {
		return errs.E(errs.Internal, "mount state in memory", "%w", err)
	}
	m.state = "memory"
	m.log.Warn("state is in memory: the node's identity and data will be lost on reboot", "why", reason)
	return createStateDirs(nodecfg.StateDir, nodecfg.NodeDir, nodecfg.GenerationFile)
}

// waitForDisk waits for the disk that matches selector. field is the configuration key that selector came from.
func (m *machine) waitForDisk(ctx context.Context, field, selector string, explicit bool) (disk, error) {
	op := "find the disk for " + field
	wait := m.scaled(diskWaitDefault)
	if explicit {
		wait = m.scaled(diskWaitNamed)
	}
	timeout := time.NewTimer(wait)
	defer timeout.Stop()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		disks, err := listDisks("/sys/block")
		if err != nil {
			return disk{}, errs.E(errs.Internal, op, "%w", err)
		}
		d, err := pickDisk(disks, field, selector)
		if !errors.Is(err, errNoDisk) {
			return d, err
		}
		select {
		case <-tick.C:
		case <-timeout.C:
			notFoundErr := errs.E(errs.NotFound, op, "%s: %w; %s", selector, err, describeDisks(disks)).WithField(field)
			if field != "runink.state" {
				return disk{}, notFoundErr.WithHint("attach the disk, or specify another one")
			}
			return disk{}, notFoundErr.WithHint("attach the disk, specify another one, or set runink.state=none to keep the state in memory")
		case <-ctx.Done():
			return disk{}, ctx.Err()
		}
	}
}

// prepareState ensures that d holds a state file system and, if d is a partition, that it extends to the end of its
// disk. It returns the device to mount.
//
// The order matters. d is classified first, so that a foreign partition is never grown. An empty partition is
// labelled before it is grown, because the added space may contain old data, which would make the partition look
// foreign.
func (m *machine) prepareState(ctx context.Context, d disk) (device string, err error) {
	var class diskClass
	claim := func(dev *os.File) (err error) {
		class, err = claimDisk(dev, d.path())
		return err
	}
	if err := withDisk(d.path(), claim); err != nil {
		return "", err
	}
	m.growPartition(d)
	raw, err := os.OpenFile(d.path(), os.O_RDWR, 0)
	if err != nil {
		return "", err
	}
	defer func() {
		if m.crypt == nil {
			err = cmp.Or(err, raw.Close())
		}
	}()
	id, err := stateID(raw)
	if err != nil {
		return "", err
	}
	if m.cfg.Wipe == "state:"+id.String() {
		class, err = diskEmpty, m.discardState(ctx, raw)
	} else if (class == diskEmpty || class == diskUnfinished) && m.joinsByAttestation() { // attest before formatting, or a boot without Secure Boot would create an unencrypted disk
		err = m.attest(ctx)
	}
	if err != nil {
		return "", err
	}
	noSealReason, err := sealUnavailableReason()
	switch {
	case err != nil:
	case class == diskEncrypted:
		device, err = m.openEncrypted(ctx, raw, id, noSealReason == "")
	case class == diskFormatted || noSealReason != "":
		device, err = d.path(), formatIfNeeded(raw, d.path(), class, m.log.Info)
	default:
		device, err = m.formatEncrypted(raw)
	}
	m.diskStatus = m.encryptionStatus(id, noSealReason)
	return device, err
}

// withDisk opens a disk or partition for exclusive access and calls do with it.
func withDisk(path string, do func(*os.File) error) error {
	const op = "mount the state disk"
	dev, err := os.OpenFile(path, os.O_RDWR|unix.O_EXCL, 0)
	if err != nil {
		return errs.E(errs.Internal, op, "%w", err).WithHint("is %s in use?", path)
	}
	err = do(dev)
	if cerr := dev.Close(); err == nil && cerr != nil {
		err = errs.E(errs.Internal, op, "close %s: %w", path, cerr)
	}
	return err
}

// claimDisk classifies dev, and writes the intent label if it is empty. A foreign disk is rejected and left
// untouched. name is used in error messages.
func claimDisk(dev *os.File, name string) (diskClass, error) {
	const op = "prepare the state disk"
	size, err := dev.Seek(0, io.SeekEnd)
	if err != nil {
		return diskForeign, errs.E(errs.Internal, op, "%s: %w", name, err)
	}
	class, reason, err := classifyDisk(dev, size)
	if err != nil {
		return diskForeign, errs.Wrap(op+" "+name, err)
	}
	switch class {
	case diskForeign:
		return class, errs.E(errs.Conflict, op, "%s is neither a state disk nor empty: %s; nothing was written", name, reason).
			WithField("runink.state").
			WithHint("attach an empty disk, zero the first and last MiB of %s if its data is not needed, or set runink.state=none", name)
	case diskEmpty:
		id, err := uuid.NewRandom()
		if err == nil {
			err = writeSector(dev, intentOffset, nodedisk.Label(nodedisk.StateIntent, id))
		}
		if err == nil {
			err = fault.Hit("init.disk.intent-written")
		}
		if err != nil {
			return class, errs.Wrap("format the state disk "+name, err)
		}
	}
	return class, nil
}

// formatIfNeeded creates the file system on a disk, unless the disk is already formatted. class is the result of
// claimDisk.
func formatIfNeeded(dev *os.File, name string, class diskClass, logInfo func(msg string, args ...any)) error {
	if class == diskFormatted {
		return nil
	}
	size, err := dev.Seek(0, io.SeekEnd)
	if err != nil {
		return errs.E(errs.Internal, "format the state disk", "%s: %w", name, err)
	}
	if class == diskUnfinished {
		logInfo("formatting the state disk again: the previous attempt was interrupted", "name", name)
	} else {
		logInfo("formatting the state disk", "name", name, "bytes", size)
	}
	return errs.Wrap("format the state disk "+name, formatDisk(dev, size))
}

// formatDisk writes the file system and then the second label sector, both with the UUID from the intent label. See
// label.go for why the order matters.
func formatDisk(dev *os.File, size int64) error {
	id, err := stateID(dev)
	if err != nil {
		return err
	}
	var sectorsPerBlock uint8
	if sector, err := unix.IoctlGetInt(int(dev.Fd()), unix.BLKSSZGET); err == nil && sector > 1024 { // a regular file has no sector size
		sectorsPerBlock = uint8(sector / sectorSize) // Linux cannot mount a file system whose blocks are smaller than the disk's sectors
	}
	if err := makeFileSystem(dev, size, id, sectorsPerBlock); err != nil {
		return err
	}
	return writeSector(dev, madeOffset, nodedisk.Label(nodedisk.StateMade, id))
}

// makeFileSystem creates the ext4 file system. On a large disk, the file system initially covers only part of the
// disk, and growState extends it later. If sectorsPerBlock is 0, the block size is chosen automatically.
func makeFileSystem(dev *os.File, size int64, id uuid.UUID, sectorsPerBlock uint8) error {
	if err := nodedisk.MakeGrowingExt4(dev, size, ext4.Params{UUID: &id, VolumeName: "runink-state", SectorsPerBlock: sectorsPerBlock}); err != nil {
		return errs.E(errs.Internal, "create ext4 file system", "%w", err)
	}
	if err := fault.Hit("init.disk.file-system-written"); err != nil {
		return err
	}
	return dev.Sync()
}

// checkCanDiscard verifies that the node can recover after its state is discarded. If the new disk would be
// encrypted, the TPM must be able to seal a key. If the node joins by attestation, it must be able to rejoin.
func (m *machine) checkCanDiscard(ctx context.Context) error {
	noSealReason, err := sealUnavailableReason()
	if err == nil && noSealReason == "" {
		_, err = sealKey([]byte("probe"))
	}
	if err == nil && m.joinsByAttestation() {
		err = m.attest(ctx)
	}
	return err
}

// discardState marks a disk as unfinished and gives it a new UUID.
func (m *machine) discardState(ctx context.Context, dev *os.File) error {
	if err := m.checkCanDiscard(ctx); err != nil {
		return err
	}
	if err := writeSector(dev, madeOffset, make([]byte, sectorSize)); err != nil {
		return err
	}
	return writeSector(dev, intentOffset, nodedisk.Label(nodedisk.StateIntent, uuid.New()))
}

func writeSector(dev *os.File, offset int64, sector []byte) error {
	if _, err := dev.WriteAt(sector, offset); err != nil {
		return err
	}
	return dev.Sync()
}

// createStateDirs creates the directories that must exist before any component starts. On a new disk, it also
// generates a random generation ID.
func createStateDirs(state, node, generation string) error {
	const op = "prepare the state directory"
	if err := os.Chmod(state, 0o700); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	if err := os.MkdirAll(node, 0o700); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	if _, err := os.Stat(generation); err == nil {
		return nil
	} else if !os.IsNotExist(err) {
		return errs.E(errs.Internal, op, "%w", err)
	}
	var id [16]byte
	if _, err := rand.Read(id[:]); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	return errs.Classify(errs.Internal, op, fsx.WriteFileAtomic(generation, []byte(hex.EncodeToString(id[:])+"\n"), 0o600))
}
