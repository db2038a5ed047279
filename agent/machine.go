package agent

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/runink/runink/agent/hardware"
	apiv1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/slice/keeper"
)

// Machine is what the agent needs from the hardware and the kernel. Simulated nodes have their own implementations.
type Machine interface {
	// Describe returns a Hello with the boot ID and the capacity.
	Describe() (*apiv1.Hello, error)
	// Files returns the root file system, in which the hardware checks read /proc and /sys.
	Files() fs.FS
	// Boottime returns the time since boot. Leases, time limits and the keeper's deadlines use this clock.
	Boottime() time.Duration
	// AwaitExit waits until a slice's process has exited. pidfd is from the slice's attachment, and may be nil.
	AwaitExit(ctx context.Context, id string, pidfd *os.File) error
	// AwaitInput is called before each read from a slice's channel or log pipe. Virtual time stops while a read
	// blocks in the kernel, so a simulated machine waits here until f is readable or ctx is done.
	AwaitInput(ctx context.Context, id string, f *os.File) error
}

// RealMachine is the machine that runs this process. Dir is on the disk whose capacity it reports.
type RealMachine struct{ Dir string }

// Describe implements Machine.
func (m RealMachine) Describe() (*apiv1.Hello, error) { return hardware.DescribeNode(m.Dir) }

// Files implements Machine.
func (RealMachine) Files() fs.FS { return os.DirFS("/") }

// Boottime implements Machine.
func (RealMachine) Boottime() time.Duration { return keeper.Boottime() }

// AwaitInput implements Machine. It leaves the waiting to the read.
func (RealMachine) AwaitInput(context.Context, string, *os.File) error { return nil }

// AwaitExit implements Machine.
func (RealMachine) AwaitExit(ctx context.Context, _ string, pidfd *os.File) error {
	if pidfd == nil {
		return nil
	}
	return waitReadable(ctx, pidfd)
}

// waitReadable waits until f is readable. A pidfd becomes readable when its process exits.
//
// The pidfd cannot be registered with the runtime's poller directly. The poller needs a non-blocking descriptor, but
// the keeper shares the descriptor's flags and needs a blocking descriptor. So the pidfd is added to a private epoll
// instance, which is registered instead. Calling poll(2) would tie up one thread per slice.
func waitReadable(ctx context.Context, f *os.File) error {
	ep, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return err
	}
	if err := unix.SetNonblock(ep, true); err != nil { // os.NewFile uses the poller only for non-blocking descriptors
		return errors.Join(err, unix.Close(ep))
	}
	epf := os.NewFile(uintptr(ep), "epoll")
	defer epf.Close()
	if err := unix.EpollCtl(ep, unix.EPOLL_CTL_ADD, int(f.Fd()), &unix.EpollEvent{Events: unix.EPOLLIN}); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = epf.SetReadDeadline(time.Unix(1, 0)) }) // fails only if epf is already closed
	defer stop()
	raw, err := epf.SyscallConn()
	if err != nil {
		return err
	}
	var events [1]unix.EpollEvent
	var waitErr error
	readErr := raw.Read(func(fd uintptr) bool {
		n := 0
		for n, waitErr = unix.EpollWait(int(fd), events[:], 0); errors.Is(waitErr, unix.EINTR); {
			n, waitErr = unix.EpollWait(int(fd), events[:], 0)
		}
		return n > 0 || waitErr != nil
	})
	if readErr != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return errors.Join(readErr, waitErr)
}

// RunIdle is Run for a simulated node, which must not be assigned slices. It only makes the calls
// to the leader.
func (a *Agent) RunIdle(ctx context.Context) error {
	defer a.wg.Wait()
	a.runCtx = ctx
	a.wg.Go(func() { a.jobs.ServeStepCalls(ctx) })
	var g errgroup.Group
	g.Go(func() error { return a.jobs.ReportUsage(ctx) })
	g.Go(func() error { return a.maintainSession(ctx) })
	return g.Wait()
}
