package workload

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/tools/testenv"
)

// A process that shares the node's network namespace is not scraped, because the port would belong to the node.
func TestScrapesStayOutOfTheNodesNetwork(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	// Use a child process. The test's own PID would refer to its main thread, which another test may have left in a
	// different namespace.
	child := exec.CommandContext(t.Context(), "sleep", "600")
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { t.Log(child.Wait()) })
	fd, err := unix.PidfdOpen(child.Process.Pid, 0)
	if err != nil {
		t.Fatal(err)
	}
	pidfd := os.NewFile(uintptr(fd), "pidfd")
	defer pidfd.Close()
	if _, err := DialInSlice(t.Context(), pidfd, "tcp", l.Addr().String()); err == nil || !strings.Contains(err.Error(), "network namespace") {
		t.Errorf("got %v, want a network namespace error", err)
	}
}
