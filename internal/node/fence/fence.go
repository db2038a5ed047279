// Package fence decides what happens to a slice when its node's lease ends. It also has the watchdog, and the state
// that the keeper shares with it: the lease's deadline, each slice's policy, and whether a watchdog is running.
//
// The watchdog must enforce the lease when the keeper cannot, so each process must be able to read this state even
// if the other does not respond. The deadline is therefore stored in a file. The keeper replaces the file atomically
// before it acts on a new deadline, and the file stays readable if the keeper dies or hangs. The watchdog shows that
// it is running by holding a file lock, which the kernel releases when the watchdog process exits.
package fence

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/errs"
)

// SaveDeadline atomically replaces file with t, a time on CLOCK_BOOTTIME. It does not fsync, because the file is on
// a tmpfs and no slice survives a power failure anyway.
func SaveDeadline(file string, t time.Duration) error {
	if err := os.WriteFile(file+".new", strconv.AppendInt(nil, int64(t), 10), 0o600); err != nil {
		return err
	}
	return os.Rename(file+".new", file)
}

// LoadDeadline returns the deadline that SaveDeadline wrote, or 0 if none was written since boot. If it returns an
// error, the caller must treat the deadline as passed.
func LoadDeadline(file string) (time.Duration, error) {
	b, err := os.ReadFile(file)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	ns, err := strconv.ParseInt(strings.TrimSpace(string(b)), 10, 64)
	if err != nil || ns < 0 {
		return 0, errs.E(errs.Corrupt, "read deadline", "%s contains %q, which is not a valid deadline", file, b)
	}
	return time.Duration(ns), nil
}

// Hold locks file to register this process as the watchdog, until release is called or the process exits. Errors:
// Conflict if another process holds the lock.
func Hold(file string) (release func() error, err error) {
	releaseMark, err := hold(file + policiesSuffix)
	if err != nil {
		return nil, err
	}
	releaseLock, err := hold(file)
	if err != nil {
		return nil, errors.Join(err, releaseMark())
	}
	return func() error { return errors.Join(releaseLock(), releaseMark()) }, nil
}

// policiesSuffix names a second lock, by which a watchdog announces that it follows policies.
const policiesSuffix = ".policies"

// HonorsPolicies reports whether slices may outlive the lease. They may not while a watchdog without policies holds the
// lock on file, because it kills them all.
func HonorsPolicies(file string) (bool, error) {
	if held, err := Held(file); !held {
		return err == nil, err
	}
	return Held(file + policiesSuffix)
}

func hold(file string) (release func() error, err error) {
	const op = "acquire the watchdog lock"
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	f, err := os.OpenFile(file, os.O_CREATE|os.O_RDWR, 0o600)
	if err != nil {
		return nil, errs.E(errs.Unavailable, op, "%w", err)
	}
	// Use an open file description lock (fcntl(2), "Open file description locks"). Unlike a flock(2) lock, it can be
	// tested without acquiring it, so a process that checks is never mistaken for a watchdog.
	err = unix.FcntlFlock(f.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: unix.F_WRLCK})
	if errs.IsAny(err, unix.EAGAIN, unix.EACCES) {
		err = errs.E(errs.Conflict, op, "another process holds %s", file).WithHint("only one watchdog can run; check `systemctl status runink-watchdog`")
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f.Close, nil
}

// Held reports whether any process holds the lock on file.
func Held(file string) (bool, error) {
	f, err := os.Open(file)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer f.Close()
	l := unix.Flock_t{Type: unix.F_WRLCK}
	if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &l); err != nil {
		return false, fmt.Errorf("query the lock on %s: %w", file, err)
	}
	return l.Type != unix.F_UNLCK, nil
}
