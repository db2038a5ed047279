// Minimalroot runs a command as an ordinary user, in a root file system whose only program is Go. It shows whether
// the short tests need more than the README says. It needs root and idmapped mounts (Linux 5.12).
//
//	go run ./tools/minimalroot go test -short ./qemu
//
// The command starts in a copy of the checkout, without .git and the ignored files. It shares the caller's network
// and Go's caches, and can change no other file of the caller. No process and no file outlives it.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"syscall"
)

// initName is the name under which this program runs itself as the first process of the new namespaces.
const initName = "minimalroot-init"

func main() {
	var status int
	var err error
	switch {
	case os.Args[0] == initName:
		status, err = runInit(os.Args[1], os.Args[2:])
	case len(os.Args) < 2:
		err = errors.New("usage: minimalroot COMMAND [ARGUMENT...]")
	case os.Geteuid() != 0:
		err = errors.New("root is required to create mounts")
	default:
		status, err = run(os.Args[1:])
	}
	if err != nil {
		fmt.Fprintf(os.Stderr, "minimalroot: %v\n", err)
		os.Exit(2)
	}
	os.Exit(status)
}

// run runs command in a new root, and returns its exit status.
func run(command []string) (status int, err error) {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	root, err := os.MkdirTemp("", "minimalroot-")
	if err != nil {
		return 0, err
	}
	// The mounts exist only in the child's namespace, so this cannot reach the caches.
	defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	if err := writeFiles(ctx, root); err != nil {
		return 0, fmt.Errorf("write the root file system: %w", err)
	}
	cmd := exec.CommandContext(ctx, "/proc/self/exe")
	cmd.Args = append([]string{initName, root}, command...)
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNS | syscall.CLONE_NEWPID}
	err = cmd.Run()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return exit.ExitCode(), nil
	}
	return 0, err
}
