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
	"github.com/runink/runink/internal/nodecfg"
	"github.com/runink/runink/internal/nodedisk"
)

// How long a disk may take to appear, before the time scale. Virtual disks are there when
// their module is loaded; others are found in the background.
const (
	diskWaitNamed   = 20 * time.Second // somebody named it
	diskWaitDefault = time.Second
)

// mountState puts the node's state where its processes look for it: on the disk that
// runink.state names, made on its first boot, or in memory where that is what was asked
// for or no disk with the default serial is there. A disk that holds anything else is
// refused untouched.
func (m *machine) mountState(ctx context.Context) error {
	const op = "mount the state disk"
	d, memory, err := m.chooseState(ctx, m.waitForDisk)
	if err != nil {
		return err
	}
	if memory != "" {
		return m.mountMemory(memory)
	}
	device, err := m.prepareState(ctx, d)
	if err != nil {
		return err
	}
	if err := unix.Mount(device, nodecfg.StateDir, "ext4", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOATIME, "errors=remount-ro"); err != nil {
		if dropped, err := dropUnmountable(d.path(), device); err != nil {
			return errs.Wrap(op, err)
		} else if dropped {
			m.end(request{reboot, "an earlier release made a file system on " + d.path() + " that Linux has never mounted; the next boot makes a new one"})
		}
		return errs.E(errs.Corrupt, op, "mount %s: %w", d.path(), err).
			WithHint("the file system of %s is damaged: take an image of it, check it with e2fsck on another machine, or zero its first and last MiB to start with an empty one", d.path())
	}
	m.state = d.path()
	m.con.line(statusLine(nodecfg.DiskStatus, m.diskStatus))
	if err := nodecfg.WriteStatus(nodecfg.StatusDir, nodecfg.DiskStatus, m.diskStatus); err != nil {
		return err
	}
	m.growState(device, nodecfg.StateDir)
	return stateFolders(nodecfg.StateDir, nodecfg.NodeDir, nodecfg.GenerationFile)
}

// dropUnmountable leaves a disk unmade if the file system on device, which is the disk or its decrypted view, could never be used.
func dropUnmountable(path, device string) (dropped bool, err error) {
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

// chooseState finds the disk of the node's state; or memory says why it is kept in memory.
// wait waits for a disk, as waitForDisk does.
func (m *machine) chooseState(ctx context.Context, wait func(ctx context.Context, field, want string, explicit bool) (disk, error)) (d disk, memory string, err error) {
	want, explicit := wantedState(m.cfg.State)
	if want == "none" {
		return disk{}, "runink.state=none", nil
	}
	d, err = wait(ctx, "runink.state", want, explicit)
	// An image on trial was started from a disk. Without a driver for it, it has lost runink.state too, and must go back.
	if errors.Is(err, errNoDisk) && !explicit && !m.onTrial() {
		return disk{}, "no disk has serial " + nodecfg.DefaultStateSerial, mayForget(m.cfg.Role, err)
	}
	return d, "", err
}

// mayForget refuses state in memory, which nobody asked for, to a control node; missing says
// that the default disk is not there, and which are.
func mayForget(role nodecfg.Role, missing error) error {
	if !role.Control() {
		return nil
	}
	return errs.E(errs.NotFound, "mount the state disk", "a control node keeps the cluster's state, and no disk for it is named: %w", missing).
		WithHint("add runink.install=path:/dev/… to install the node on an empty disk, or runink.state=path:/dev/… for its state alone; runink.state=none loses the state with this boot")
}

// mountMemory makes state that ends with this boot, and says so.
func (m *machine) mountMemory(why string) error {
	if err := unix.Mount("tmpfs", nodecfg.StateDir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=0700,size=50%"); err != nil {
		return errs.E(errs.Internal, "mount state in memory", "%w", err)
	}
	m.state = "memory"
	m.log.Warn("state is in memory: the node's identity and data end with this boot", "why", why)
	return stateFolders(nodecfg.StateDir, nodecfg.NodeDir, nodecfg.GenerationFile)
}

// waitForDisk waits for the disk that the key field names.
func (m *machine) waitForDisk(ctx context.Context, field, want string, explicit bool) (disk, error) {
	op := "find the disk of " + field
	wait := m.scaled(diskWaitDefault)
	if explicit {
		wait = m.scaled(diskWaitNamed)
	}
	limit := time.NewTimer(wait)
	defer limit.Stop()
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		disks, err := listDisks("/sys/block")
		if err != nil {
			return disk{}, errs.E(errs.Internal, op, "%w", err)
		}
		d, err := pickDisk(disks, field, want)
		if !errors.Is(err, errNoDisk) {
			return d, err
		}
		select {
		case <-tick.C:
		case <-limit.C:
			missing := errs.E(errs.NotFound, op, "%s: %w; %s", want, err, describeDisks(disks)).WithField(field)
			if field != "runink.state" {
				return disk{}, missing.WithHint("attach the disk, or name another")
			}
			return disk{}, missing.WithHint("attach the disk, name another, or write runink.state=none to keep state in memory")
		case <-ctx.Done():
			return disk{}, ctx.Err()
		}
	}
}

// prepareState makes sure that d holds our file system, and that it reaches to the end of the
// disk it is on. Somebody else's partition does not grow: it is judged first. One that is
// empty is ours by its label before it grows, for what lies behind it then belongs to no
// partition, and need not be zero. It returns the device to mount.
func (m *machine) prepareState(ctx context.Context, d disk) (device string, err error) {
	var v verdict
	claim := func(dev *os.File) (err error) {
		v, err = claimDisk(dev, d.path())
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
		v, err = empty, m.discardState(ctx, raw)
	} else if (v == empty || v == unmade) && m.attests() { // else a boot without Secure Boot would leave a plain disk
		err = m.attest(ctx)
	}
	if err != nil {
		return "", err
	}
	lacks, err := cannotSeal()
	switch {
	case err != nil:
	case v == encrypted:
		device, err = m.openEncrypted(ctx, raw, id, lacks == "")
	case v == ours || lacks != "":
		device, err = d.path(), finishDisk(raw, d.path(), v, m.log.Info)
	default:
		device, err = m.makeEncrypted(raw)
	}
	m.diskStatus = m.encryptionStatus(id, lacks)
	return device, err
}

// withDisk opens a disk, or a partition, for nobody else.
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

// claimDisk says what dev is, and makes it ours by its label if it is empty. What is somebody
// else's is refused untouched; name is for messages.
func claimDisk(dev *os.File, name string) (verdict, error) {
	const op = "prepare the state disk"
	size, err := dev.Seek(0, io.SeekEnd)
	if err != nil {
		return foreign, errs.E(errs.Internal, op, "%s: %w", name, err)
	}
	v, why, err := judge(dev, size)
	if err != nil {
		return foreign, errs.Wrap(op+" "+name, err)
	}
	switch v {
	case foreign:
		return v, errs.E(errs.Conflict, op, "%s is not a state disk, and it is not empty: %s; nothing was written", name, why).
			WithField("runink.state").
			WithHint("attach an empty disk; or, if nothing on %s is needed, zero its first and last MiB; or write runink.state=none", name)
	case empty:
		id, err := uuid.NewRandom()
		if err == nil {
			err = writeSector(dev, intentOffset, nodedisk.Label(nodedisk.StateIntent, id))
		}
		if err == nil {
			err = fault.Hit("init.disk.intent-written")
		}
		if err != nil {
			return v, errs.Wrap("make the state disk "+name, err)
		}
	}
	return v, nil
}

// finishDisk makes the file system of a disk that claimDisk found to be v.
func finishDisk(dev *os.File, name string, v verdict, say func(msg string, args ...any)) error {
	if v == ours {
		return nil
	}
	size, err := dev.Seek(0, io.SeekEnd)
	if err != nil {
		return errs.E(errs.Internal, "make the state disk", "%s: %w", name, err)
	}
	if v == unmade {
		say("making the state disk again: the last attempt was cut off", "name", name)
	} else {
		say("making the state disk", "name", name, "bytes", size)
	}
	if err := makeDisk(dev, size); err != nil {
		return errs.Wrap("make the state disk "+name, err)
	}
	return nil
}

// makeDisk writes file system and label behind the label of the intent, whose UUID they
// have. See label.go for why in this order.
func makeDisk(dev *os.File, size int64) error {
	id, err := stateID(dev)
	if err != nil {
		return err
	}
	var sectorsPerBlock uint8
	if sector, err := unix.IoctlGetInt(int(dev.Fd()), unix.BLKSSZGET); err == nil && sector > 1024 { // A plain file has no sectors.
		sectorsPerBlock = uint8(sector / sectorSize) // Linux mounts no blocks that are smaller than the disk's sectors.
	}
	if err := makeFileSystem(dev, size, id, sectorsPerBlock); err != nil {
		return err
	}
	return writeSector(dev, madeOffset, nodedisk.Label(nodedisk.StateMade, id))
}

// makeFileSystem leaves the end of a large disk to growState. It chooses the size of a block itself if sectorsPerBlock is 0.
func makeFileSystem(dev *os.File, size int64, id uuid.UUID, sectorsPerBlock uint8) error {
	if err := nodedisk.MakeGrowingExt4(dev, size, ext4.Params{UUID: &id, VolumeName: "runink-state", SectorsPerBlock: sectorsPerBlock}); err != nil {
		return errs.E(errs.Internal, "make ext4", "%w", err)
	}
	if err := fault.Hit("init.disk.file-system-written"); err != nil {
		return err
	}
	return dev.Sync()
}

// mayDiscard makes sure that a node can encrypt a new state, if it would try to, and join again, if it attests.
func (m *machine) mayDiscard(ctx context.Context) error {
	lacks, err := cannotSeal()
	if err == nil && lacks == "" {
		_, err = sealKey([]byte("probe"))
	}
	if err == nil && m.attests() {
		err = m.attest(ctx)
	}
	return err
}

// discardState leaves a disk unmade, with a new UUID.
func (m *machine) discardState(ctx context.Context, dev *os.File) error {
	if err := m.mayDiscard(ctx); err != nil {
		return err
	}
	if err := writeSector(dev, madeOffset, make([]byte, sectorSize)); err != nil {
		return err
	}
	return writeSector(dev, intentOffset, nodedisk.Label(nodedisk.StateIntent, uuid.New()))
}

func writeSector(dev *os.File, at int64, sector []byte) error {
	if _, err := dev.WriteAt(sector, at); err != nil {
		return err
	}
	return dev.Sync()
}

// stateFolders makes what must be there before any component looks, and draws the
// generation of a new disk.
func stateFolders(state, node, generation string) error {
	const op = "prepare the state folder"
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
	if err := fsx.WriteFileAtomic(generation, []byte(hex.EncodeToString(id[:])+"\n"), 0o600); err != nil {
		return errs.E(errs.Internal, op, "%w", err)
	}
	return nil
}
