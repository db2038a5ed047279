package agent

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/tools/testenv"
)

func TestWaitReadable(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	cmd := exec.Command("cat")
	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	fd, err := unix.PidfdOpen(cmd.Process.Pid, 0)
	if err != nil {
		t.Fatal(err)
	}
	pidfd := os.NewFile(uintptr(fd), "pidfd")
	defer pidfd.Close()

	ctx, cancel := context.WithCancel(t.Context())
	cancelled := make(chan error, 1)
	go func() { cancelled <- waitReadable(ctx, pidfd) }()
	ended := make(chan error, 1)
	go func() { ended <- waitReadable(t.Context(), pidfd) }()
	cancel()
	if err := <-cancelled; !errors.Is(err, context.Canceled) {
		t.Errorf("cancelled wait returned %v, want context.Canceled", err)
	}
	select {
	case err := <-ended:
		t.Errorf("waitReadable returned %v while the process was running", err)
	default:
	}
	if err := in.Close(); err != nil {
		t.Fatal(err)
	}
	if err := <-ended; err != nil {
		t.Errorf("wait after exit returned %v", err)
	}
	// The descriptor's flags are shared with the keeper, whose waitid(2) would no longer block if O_NONBLOCK were
	// set.
	if flags, err := unix.FcntlInt(pidfd.Fd(), unix.F_GETFL, 0); err != nil || flags&unix.O_NONBLOCK != 0 {
		t.Errorf("pidfd flags = %#x, %v; want O_NONBLOCK unset", flags, err)
	}
	if err := waitReadable(t.Context(), pidfd); err != nil { // the pidfd stays readable
		t.Error(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Error(err)
	}
}
