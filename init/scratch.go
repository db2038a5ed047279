package pid1

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/diskfs/go-diskfs/filesystem/ext4"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/node/devmapper"
	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/node/nodedisk"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicesx"
)

// mountScratch creates nodecfg.ScratchDir on the drives in runink.scratch. A drive that is missing or holds other
// data is reported and left untouched. It does not stop the boot, because the node can work without it.
func (m *machine) mountScratch(ctx context.Context) error {
	if len(m.cfg.Scratch) == 0 {
		return nil
	}
	disks, err := m.awaitScratchDrives(ctx)
	if err != nil {
		return err
	}
	paths, length, problems := claimDrives(disks, m.cfg.Scratch, func(d disk) (int64, error) {
		length, err := claimDrive(d.path())
		if err != nil {
			m.log.Info("drive is not used for scratch", "name", d.path(), "err", err)
		}
		return length, err
	})
	if len(paths) > 0 {
		m.loadCryptModules()
		if err := createScratch(paths, length); err != nil {
			problems = append(problems, err.Error())
		} else {
			m.log.Info("scratch drives mounted", "name", strings.Join(paths, ","), "bytes", length*int64(len(paths)))
		}
	}
	if len(problems) == 0 {
		return nil
	}
	s := nodecfg.Status{
		State: nodecfg.StateFailed, Message: strings.Join(problems, "; "),
		Hint: "check runink.scratch and reboot; to offer a drive whose data is not needed, zero its first and last MiB",
	}
	m.con.printLine(statusLine(nodecfg.ScratchStatus, s))
	return nodecfg.WriteStatus(nodecfg.StatusDir, nodecfg.ScratchStatus, s)
}

// offeredBy returns the drives that one entry of runink.scratch offers.
func offeredBy(disks []disk, selector string) ([]disk, error) {
	if selector == nodecfg.AllNVMe {
		return slicesx.Without(disks, func(d disk) bool { return d.partName != "" || !strings.HasPrefix(d.name, "nvme") }), nil
	}
	d, err := pickDisk(disks, "runink.scratch", selector)
	if err != nil {
		return nil, err
	}
	return []disk{d}, nil
}

// awaitScratchDrives lists the disks once the named ones exist and no more are appearing, or after diskWaitNamed.
func (m *machine) awaitScratchDrives(ctx context.Context) ([]disk, error) {
	var previous []disk
	for deadline := time.Now().Add(m.scaled(diskWaitNamed)); ; {
		disks, err := listDisks("/sys/block")
		starting := nvmeIsStarting()
		waiting := slices.ContainsFunc(m.cfg.Scratch, func(selector string) bool {
			offered, err := offeredBy(disks, selector)
			return err != nil || len(offered) == 0 || selector == nodecfg.AllNVMe && (starting || !slices.Equal(disks, previous))
		})
		if err != nil || !waiting || time.Now().After(deadline) {
			return disks, err
		}
		previous = disks
		if starting { // A controller's drives appear shortly after it has started.
			previous = nil
		}
		if err := retry.Sleep(ctx, m.scaled(diskWaitDefault)); err != nil {
			return nil, err
		}
	}
}

func nvmeIsStarting() bool {
	states, _ := filepath.Glob("/sys/class/nvme/*/state") // fails only for a malformed pattern
	return slices.ContainsFunc(states, func(file string) bool { return hasAnyPrefix(firstFile(file), "new", "connecting", "resetting") })
}

// claimDrives claims the offered drives, and returns the paths of those to stripe and the bytes to use of each. It
// describes each selector that yields no drive in problems.
func claimDrives(disks []disk, selectors []string, claim func(disk) (int64, error)) (paths []string, length int64, problems []string) {
	sizes := map[string]int64{}
	for _, selector := range selectors {
		offered, reason := offeredBy(disks, selector)
		found := false
		for _, d := range offered {
			n, err := claim(d)
			if err != nil {
				reason = fmt.Errorf("%s is not used: %w", d.path(), err)
				continue
			}
			found = true
			sizes[d.path()] = n
		}
		if !found {
			problems = append(problems, fmt.Sprintf("%s: %v", selector, cmp.Or(reason, errNoDisk)))
		}
	}
	paths, length = largestStripe(sizes)
	return paths, length, problems
}

// largestStripe chooses the drives that give the most space. Each drive of a stripe contributes only as much as the
// smallest, so a spare boot drive would waste most of the large ones.
func largestStripe(sizes map[string]int64) (paths []string, length int64) {
	for _, smallest := range slices.Sorted(maps.Values(sizes)) {
		chosen := slices.DeleteFunc(slices.Sorted(maps.Keys(sizes)), func(path string) bool { return sizes[path] < smallest })
		if smallest*int64(len(chosen)) > length*int64(len(paths)) {
			paths, length = chosen, smallest
		}
	}
	return paths, length
}

func claimDrive(path string) (int64, error) {
	dev, err := os.OpenFile(path, os.O_RDWR|unix.O_EXCL, 0) // fails for the state disk and the boot medium, which are in use
	if err != nil {
		return 0, err
	}
	length, err := nodedisk.ClaimScratch(dev)
	return length, errors.Join(err, dev.Close())
}

// createScratch stripes the drives, encrypts them and mounts a new file system. The key is stored nowhere, so the
// data is unreadable after a reboot, even on a machine without a TPM.
func createScratch(paths []string, length int64) error {
	striped, size, err := devmapper.Stripe("runink-stripe", paths, nodedisk.ScratchMargin, length)
	if err != nil {
		return err
	}
	key := make([]byte, 64) // AES-256 in XTS mode
	rand.Read(key)
	device, err := devmapper.Crypt("runink-scratch", striped, key, 0, size)
	clear(key)
	if err != nil {
		return err
	}
	return formatScratch(device, size, nodecfg.ScratchDir)
}

// formatScratch mounts a new file system on the parent of dir, and then creates dir.
func formatScratch(device string, size int64, dir string) error {
	dev, err := os.OpenFile(device, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	root := filepath.Dir(dir)
	err = nodedisk.MakeGrowingExt4(dev, size, ext4.Params{VolumeName: "runink-scratch", SectorsPerBlock: devmapper.CryptBlock / sectorSize})
	if err := errors.Join(err, dev.Sync(), dev.Close(), os.MkdirAll(root, 0o700)); err != nil {
		return fmt.Errorf("create the file system: %w", err)
	}
	// The file system never outlives the boot, so it needs neither barriers nor cleared inode tables.
	if err := unix.Mount(device, root, "ext4", unix.MS_NOSUID|unix.MS_NODEV|unix.MS_NOEXEC|unix.MS_NOATIME, "errors=remount-ro,nobarrier,noinit_itable"); err != nil {
		return os.NewSyscallError("mount", err)
	}
	_, _, err = growFileSystem(device, root) // adds only the last few GiB, so dir is usable even if this fails
	return errors.Join(err, os.Mkdir(dir, 0o700))
}
