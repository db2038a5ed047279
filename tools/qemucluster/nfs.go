package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/runink/runink/internal/freeport"
	"github.com/runink/runink/internal/fsx"
	"github.com/runink/runink/tools/harness"
	"github.com/runink/runink/tools/qemucluster/demo"
	"github.com/runink/runink/tools/servers/ganesha"
)

// Jobs need a shared folder. The daemon starts an NFS server at this signal, and answers in nfsAnswer with the port, or
// with nfsFailed and the cause.
const (
	nfsSignal = syscall.SIGUSR1
	nfsAnswer = "nfs-port"
	nfsFailed = "failed: "
)

func nfsDir(o demo.Options) string { return filepath.Join(o.Dir, "nfs") }

// serveNFS waits for a request, and then serves until ctx ends. A server that has failed can be asked for again.
func serveNFS(ctx context.Context, o demo.Options, c *harness.Cluster, asked <-chan os.Signal) error {
	answer := func(text string) error {
		return fsx.WriteFileAtomic(filepath.Join(o.Dir, nfsAnswer), []byte(text), 0o644)
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-asked:
		}
		if err := runNFS(ctx, o, c, answer); ctx.Err() == nil {
			if err := answer(fmt.Sprint(nfsFailed, err)); err != nil {
				return err
			}
		}
	}
}

func runNFS(ctx context.Context, o demo.Options, c *harness.Cluster, ready func(port string) error) error {
	address, err := freeport.Loopback()
	if err != nil {
		return err
	}
	_, port, err := net.SplitHostPort(address)
	if err != nil {
		return err
	}
	cmd, _, err := ganesha.Command(nfsDir(o), port)
	if err != nil {
		return err
	}
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() }) // it may have ended by itself
	defer stop()
	if _, err = c.Offer(address); err == nil {
		err = ready(port) // Nodes try again until it listens.
	}
	if err != nil {
		return errors.Join(err, cmd.Process.Kill(), cmd.Wait())
	}
	return errors.Join(errors.New("the server has ended"), cmd.Wait())
}

// askForNFS returns the port of the daemon's NFS server, which it has the daemon start if need be.
func askForNFS(ctx context.Context, o demo.Options, daemon int) (string, error) {
	file := filepath.Join(o.Dir, nfsAnswer)
	if port, err := os.ReadFile(file); err == nil && !strings.HasPrefix(string(port), nfsFailed) {
		return string(port), nil
	}
	if err := errors.Join(os.RemoveAll(file), syscall.Kill(daemon, nfsSignal)); err != nil {
		return "", err
	}
	for {
		port, err := os.ReadFile(file)
		if cause, failed := strings.CutPrefix(string(port), nfsFailed); failed {
			return "", fmt.Errorf("the NFS server does not run: %s; its log is in %s", cause, filepath.Join(o.Dir, demo.LogName))
		} else if !errors.Is(err, os.ErrNotExist) {
			return string(port), err
		}
		select {
		case <-ctx.Done():
			return "", ctx.Err()
		case <-time.After(50 * time.Millisecond):
		}
	}
}
