package files

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// RemoveAbandoned removes the temporary files that killed writers have left next to the sink's file. It reads the
// whole directory, so a caller with many files should not call it for each.
func (s *FileSink) RemoveAbandoned() error {
	const op = "remove temporary output"
	probe := *s // Stage must resolve the target again, because the run may take a while to get there.
	if err := probe.resolveTarget(); err != nil || probe.stream {
		return err
	}
	dir, ownPrefix := probe.tempLocation(0)
	entries, err := os.ReadDir(dir)
	if isGoneOrForeign(err) {
		return nil
	}
	for _, e := range entries {
		rest, isTemp := strings.CutPrefix(e.Name(), strings.TrimSuffix(ownPrefix, "0-"))
		writer, _, hasSuffix := strings.Cut(rest, "-")
		pid, parseErr := strconv.Atoi(writer)
		if isTemp && hasSuffix && parseErr == nil && pid > 0 && e.Type().IsRegular() && errors.Is(unix.Kill(pid, 0), unix.ESRCH) {
			err = errors.Join(err, removeUnlocked(filepath.Join(dir, e.Name())))
		}
	}
	if err != nil {
		return WrapError(op, err)
	}
	return nil
}

// markInUse locks a temporary file, because its process ID means nothing in another container or on another machine.
func markInUse(f *os.File) {
	// If the file system has no locks, removeUnlocked cannot take one either, and keeps the file.
	_ = unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB)
}

func removeUnlocked(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0) // NFS grants an exclusive lock only to a writer.
	if err == nil {
		if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) == nil {
			err = os.Remove(path)
		}
		err = errors.Join(err, f.Close())
	}
	if isGoneOrForeign(err) {
		return nil
	}
	return err
}

// isGoneOrForeign reports whether err says that there is nothing for this user to remove.
func isGoneOrForeign(err error) bool {
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, os.ErrPermission)
}
