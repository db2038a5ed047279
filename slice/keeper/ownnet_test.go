package keeper

import (
	"errors"
	"fmt"
	"os"
	"os/exec"

	"golang.org/x/sys/unix"
)

const ownNetworkVariable = "RUNINK_TEST_OWN_NETNS"

// enterOwnNetwork re-executes the binary in a new network namespace, so that the links, addresses and rules of tests
// do not interfere with the host's, and exits with its status. It returns immediately in the re-executed process, and
// when the caller is not root.
func enterOwnNetwork() {
	if os.Getenv(ownNetworkVariable) != "" || os.Geteuid() != 0 {
		return
	}
	c := exec.Command("/proc/self/exe", os.Args[1:]...)
	c.Args[0] = os.Args[0]
	c.Env = append(os.Environ(), ownNetworkVariable+"=1")
	c.Stdin, c.Stdout, c.Stderr = os.Stdin, os.Stdout, os.Stderr
	c.SysProcAttr = &unix.SysProcAttr{Cloneflags: unix.CLONE_NEWNET, Pdeathsig: unix.SIGKILL}
	err := c.Run()
	var exit *exec.ExitError
	switch {
	case err == nil:
		os.Exit(0)
	case errors.As(err, &exit):
		os.Exit(max(exit.ExitCode(), 1))
	}
	fmt.Fprintln(os.Stderr, "run in a new network namespace:", err)
	os.Exit(1)
}
