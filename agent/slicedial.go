package agent

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"sync"

	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// dialInSlice connects to an address in the network namespace of a slice's process. The address must be numeric: only
// then does package net make the socket on the calling thread.
func dialInSlice(ctx context.Context, pidfd *os.File, network, address string) (conn net.Conn, err error) {
	err = inSlice(pidfd, func() (err error) {
		conn, err = (&net.Dialer{}).DialContext(ctx, network, address)
		return err
	})
	return conn, err
}

// inSlice calls f on a thread in the network namespace of a slice's process.
func inSlice(pidfd *os.File, f func() error) (err error) {
	var wg sync.WaitGroup
	wg.Go(func() {
		runtime.LockOSThread()
		var node netns.NsHandle
		if node, err = netns.Get(); err != nil {
			runtime.UnlockOSThread()
			return
		}
		defer node.Close()
		if err = enterNetwork(pidfd, node); err == nil {
			err = f()
		}
		// A thread that cannot return stays locked, and ends with this goroutine.
		if netns.Set(node) == nil {
			runtime.UnlockOSThread()
		}
	})
	wg.Wait()
	return err
}

// enterNetwork moves the thread into the network namespace of a process, which must not be the node's.
func enterNetwork(pidfd *os.File, node netns.NsHandle) error {
	raw, err := pidfd.SyscallConn()
	if err != nil {
		return err
	}
	var serr error
	err = raw.Control(func(fd uintptr) { serr = unix.Setns(int(fd), unix.CLONE_NEWNET) })
	if err = errors.Join(err, serr); err != nil {
		return fmt.Errorf("enter the slice's network namespace: %w", err)
	}
	now, err := netns.Get()
	if err != nil {
		return err
	}
	defer now.Close()
	if now.Equal(node) {
		return errors.New("the slice has no network namespace of its own")
	}
	return nil
}
