package namespaces

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"

	"github.com/vishvananda/netlink"
)

const insideEnv = "RUNINK_NETCLUSTER"

// lan is the bridge that connects the nodes. operatorAddress is the operator's address on it.
const lan, operatorAddress = "lan", Operator + "/24"

// Operator is this process's address on the nodes' network.
const Operator = "10.77.0.254"

// Main runs a package's tests in new network and mount namespaces, which are destroyed when the tests finish. The
// nodes therefore cannot affect this machine's network. Main requires root. It calls prepare before entering the
// namespaces, with access to this machine's network.
func Main(tests func() int, prepare func() error) int {
	if os.Getenv(insideEnv) != "" {
		if err := Enter(); err != nil {
			fmt.Fprintln(os.Stderr, "set up the test network:", err)
			return 1
		}
		return tests()
	}
	if os.Geteuid() != 0 {
		fmt.Fprintln(os.Stderr, "these tests create network namespaces and must run as root")
		return 1
	}
	if err := prepare(); err != nil {
		fmt.Fprintln(os.Stderr, "prepare the tests:", err)
		return 1
	}
	cmd := Command(context.Background(), os.Args[1:]...)
	// The build of a Go step cannot look up checksums without a network.
	cmd.Env = append(os.Environ(), insideEnv+"=1", "GOSUMDB=off")
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	err := cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return max(exit.ExitCode(), 1)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "run the tests in new namespaces:", err)
		return 1
	}
	return 0
}

// Command returns a command that re-executes this program, as root, in new network and mount namespaces that last
// until it exits. The new process must call Enter before it creates a cluster.
func Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/proc/self/exe", args...)
	cmd.Args[0] = os.Args[0]
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET | syscall.CLONE_NEWNS, Pdeathsig: syscall.SIGKILL}
	return cmd
}

// Enter creates the nodes' bridge inside the namespaces that Command created for this process.
func Enter() error {
	if err := syscall.Mount("", "/", "", syscall.MS_REC|syscall.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make mounts private: %w", err)
	}
	lo, err := netlink.LinkByName("lo")
	if err != nil {
		return err
	}
	bridge := &netlink.Bridge{LinkAttrs: netlink.LinkAttrs{Name: lan}}
	addr, err := netlink.ParseAddr(operatorAddress)
	if err != nil {
		return err
	}
	return errors.Join(netlink.LinkSetUp(lo), netlink.LinkAdd(bridge), netlink.AddrAdd(bridge, addr), netlink.LinkSetUp(bridge))
}
