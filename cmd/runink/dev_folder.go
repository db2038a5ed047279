package main

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/init/devnode"
	"github.com/runink/runink/internal/errs"
)

// devFolder has the data and logs of a cluster of `runink dev`, and its operator's files.
type devFolder struct {
	path    string
	discard bool
	lock    *os.File
}

// config is the operator's configuration file.
func (f *devFolder) config() string { return filepath.Join(f.path, "operator", "config.json") }

// openDevFolder makes a temporary folder, or opens keep, where a cluster may be from before. No
// other `runink dev` has the folder until it is closed.
func openDevFolder(keep string) (*devFolder, error) {
	const op = "dev"
	f := &devFolder{path: keep, discard: keep == ""}
	parent := keep
	if f.discard {
		parent = os.TempDir()
	}
	parent, err := filepath.Abs(parent)
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("--keep")
	}
	if strings.HasPrefix(parent+"/", "/run/") || strings.HasPrefix(parent+"/", "/var/run/") {
		return nil, errs.E(errs.Invalid, op, "%s is below /run, where the node has files of its own", parent).WithField("--keep").WithHint("name a folder elsewhere")
	}
	if f.discard {
		f.path, err = os.MkdirTemp(parent, "runink-dev-")
	} else {
		f.path = parent
		err = os.MkdirAll(f.path, 0o755)
	}
	if err != nil {
		return nil, errs.E(errs.Invalid, op, "%w", err).WithField("--keep").WithHint("name a folder that you may write to")
	}
	if err := f.open(); err != nil {
		return nil, errors.Join(err, f.close())
	}
	return f, nil
}

func (f *devFolder) open() error {
	const op = "dev"
	if _, err := os.Stat(f.config()); errors.Is(err, fs.ErrNotExist) {
		others, err := os.ReadDir(f.path)
		if err != nil {
			return errs.E(errs.Invalid, op, "%w", err).WithField("--keep")
		}
		for _, e := range others {
			if !devFolderHas(e.Name()) {
				return errs.E(errs.Conflict, op, "%s has other files, such as %s", f.path, e.Name()).WithField("--keep").WithHint("name an empty folder, or a new one")
			}
		}
	}
	lock, err := os.OpenFile(filepath.Join(f.path, "lock"), os.O_CREATE|os.O_RDWR|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("--keep")
	}
	f.lock = lock
	if err := unix.Flock(int(lock.Fd()), unix.LOCK_EX|unix.LOCK_NB); errors.Is(err, unix.EWOULDBLOCK) {
		return errs.E(errs.Conflict, op, "a cluster is up in %s", f.path).WithField("--keep").WithHint("end it with Ctrl-C in its terminal, or name another folder")
	} else if err != nil {
		return errs.E(errs.Internal, op, "lock %s: %w", lock.Name(), err)
	}
	// Others may pass, for the operator's files belong to whoever used sudo.
	if err := os.Chmod(f.path, 0o755); err != nil {
		return errs.E(errs.Invalid, op, "%w", err).WithField("--keep")
	}
	for _, dir := range []string{"log", "state", "operator", devnode.JobsFolder} {
		if err := os.MkdirAll(filepath.Join(f.path, dir), 0o700); err != nil {
			return errs.E(errs.Invalid, op, "%w", err).WithField("--keep")
		}
	}
	return nil
}

// devFolderHas reports whether a start that was interrupted may have left a file of that name.
func devFolderHas(name string) bool {
	return name == "lock" || name == "log" || name == "state" || name == "operator" || name == devnode.JobsFolder
}

// giveOperator makes the operator's files those of the user who started this with sudo: the
// terminal that uses the cluster need not be root's.
func (f *devFolder) giveOperator() error {
	uid, gid := sudoer()
	if uid == 0 {
		return nil // there was no sudo
	}
	return filepath.WalkDir(filepath.Dir(f.config()), func(path string, _ fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		return os.Lchown(path, uid, gid)
	})
}

func (f *devFolder) close() error {
	if f.lock != nil {
		_ = f.lock.Close() // nothing was written
	}
	if !f.discard {
		return nil
	}
	if err := os.RemoveAll(f.path); err != nil {
		return errs.E(errs.Internal, "dev", "remove the cluster's data: %w", err)
	}
	return nil
}
