package simulation

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"testing/fstest"
	"time"

	"golang.org/x/sys/unix"

	v1 "github.com/runink/runink/api/runink/v1"
)

// The methods in this file implement agent.Machine.

func (k *simKeeper) Describe() (*v1.Hello, error) {
	return &v1.Hello{BootId: k.bootID, Capacity: &v1.Resources{MilliCpu: 4000, Memory: 4 << 30, Disk: diskSize}}, nil
}

func (*simKeeper) Files() fs.FS {
	return fstest.MapFS{
		"proc/meminfo": {Data: []byte("MemTotal: 4194304 kB\n")},
		"sys/devices/system/edac/mc/mc0/ue_count": {Data: []byte("0\n")},
	}
}

func (k *simKeeper) Boottime() time.Duration {
	return time.Duration(float64(time.Since(k.booted)) * k.clockRate)
}

// until returns how much virtual time passes before Boottime has passed t.
func (k *simKeeper) until(t time.Duration) time.Duration {
	return time.Duration(float64(t-k.Boottime())/k.clockRate) + time.Microsecond
}

func (k *simKeeper) AwaitExit(ctx context.Context, id string, _ *os.File) error {
	return k.awaitSlice(ctx, id, func() (bool, error) { return false, nil })
}

func (k *simKeeper) AwaitInput(ctx context.Context, id string, f *os.File) error {
	return k.awaitSlice(ctx, id, func() (bool, error) { return isReadable(f) })
}

// awaitSlice waits until the slice has exited or ready returns true. It calls ready after each of the slice's writes.
func (k *simKeeper) awaitSlice(ctx context.Context, id string, ready func() (bool, error)) error {
	for ctx.Err() == nil {
		k.mu.Lock()
		s := k.slices[id]
		if s == nil || s.exit != nil {
			k.mu.Unlock()
			return nil
		}
		changed := s.changed
		k.mu.Unlock()
		if ok, err := ready(); ok || err != nil {
			return err
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return ctx.Err()
}

func isReadable(f *os.File) (readable bool, err error) {
	err = withDescriptor(f, func(fd int) error {
		for {
			n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, 0)
			if !errors.Is(err, unix.EINTR) {
				readable = n > 0
				return err
			}
		}
	})
	return readable, err
}

// duplicate returns copies of files, as passing them to another process does.
func duplicate(files ...*os.File) (copies []*os.File, err error) {
	for _, f := range files {
		err = errors.Join(err, withDescriptor(f, func(fd int) error {
			copied, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
			copies = append(copies, os.NewFile(uintptr(copied), f.Name()))
			return err
		}))
	}
	return copies, err
}

// withDescriptor avoids os.File.Fd, which can make the descriptor blocking.
func withDescriptor(f *os.File, use func(fd int) error) error {
	raw, err := f.SyscallConn()
	if err != nil {
		return err
	}
	var useErr error
	err = raw.Control(func(fd uintptr) { useErr = use(int(fd)) })
	return errors.Join(err, useErr)
}
