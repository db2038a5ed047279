package daemons

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/node/extension"
	"github.com/runink/runink/internal/retry"
)

// The files in a daemon's directory.
const (
	// outputFile is a named pipe. The daemon has it open for reading too, so that writing never fails while the agent
	// restarts. The daemon's descriptor also carries a lock, which tells the next agent that the daemon is running.
	outputFile = "output"
	readyFile  = "ready" // exists once the running instance has printed its Ready text
)

// maxBackoff is the longest delay before a restart. An instance that ran for this long resets the backoff.
const maxBackoff = time.Minute

type daemon struct {
	extension.Daemon
	cfg   *Config
	dir   string
	log   *slog.Logger
	state atomic.Pointer[error] // points to nil while the daemon is ready
}

func (d *daemon) setState(err error) { d.state.Store(&err) }

func (d *daemon) setReady() {
	d.cfg.OnReady()
	d.setState(nil)
}

func (d *daemon) supervise(ctx context.Context) {
	limit := d.cfg.TimeScale.Apply(maxBackoff)
	backoff := retry.Exponential(d.cfg.TimeScale.Apply(time.Second), limit)
	for {
		started := time.Now()
		err := d.run(ctx)
		if ctx.Err() != nil {
			return
		}
		if time.Since(started) >= limit {
			backoff.Reset()
		} else if backoff.Retries() > 0 {
			err = fmt.Errorf("keeps failing: %w", err)
		}
		d.setState(err)
		d.log.Warn("daemon failed; will restart", "err", err)
		if backoff.Wait(ctx) != nil {
			return
		}
	}
}

// run follows one instance of the daemon until it exits, and returns the reason.
func (d *daemon) run(ctx context.Context) error {
	pipe := filepath.Join(d.dir, outputFile)
	if err := os.MkdirAll(d.dir, 0o700); err != nil {
		return err
	}
	if err := unix.Mkfifo(pipe, 0o600); err != nil && err != unix.EEXIST {
		return &os.PathError{Op: "create", Path: pipe, Err: err}
	}
	output, err := os.OpenFile(pipe, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer output.Close()
	defer context.AfterFunc(ctx, func() { output.Close() })()
	exit, err := d.startOrAdopt(ctx, pipe)
	if err != nil {
		return err
	}
	lastLine, err := d.follow(output)
	if err := errors.Join(err, ctx.Err()); err != nil {
		return err
	}
	if err := os.RemoveAll(filepath.Join(d.dir, readyFile)); err != nil {
		return err
	}
	status := "exited"
	select {
	case err := <-exit:
		if err != nil {
			status = err.Error()
		}
	case <-ctx.Done():
	}
	return errors.New(strings.TrimSuffix(fmt.Sprintf("%s: %.200s", status, lastLine), ": "))
}

// startOrAdopt returns a channel for the exit status. The status of an adopted daemon is unknown, so it is nil.
func (d *daemon) startOrAdopt(ctx context.Context, pipe string) (<-chan error, error) {
	fd, err := unix.Open(pipe, unix.O_RDWR|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: pipe, Err: err}
	}
	output := os.NewFile(uintptr(fd), pipe)
	defer output.Close()
	exit, ready := make(chan error, 1), filepath.Join(d.dir, readyFile)
	if err = unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB); err == unix.EWOULDBLOCK {
		if _, err := os.Stat(ready); err == nil {
			d.setReady()
		}
		close(exit)
		return exit, nil
	}
	if err := errors.Join(os.NewSyscallError("flock", err), os.RemoveAll(ready)); err != nil {
		return nil, err
	}
	cmd, err := d.cfg.confinement(d.Daemon).Start(context.WithoutCancel(ctx), d.Run, output)
	if err != nil {
		return nil, err
	}
	go func() { exit <- cmd.Wait() }() // ends with the daemon, which may outlive its supervisor
	return exit, nil
}

// follow logs the daemon's output until the daemon exits. Long lines are split.
func (d *daemon) follow(output io.Reader) (lastLine string, err error) {
	for r := bufio.NewReader(output); ; {
		raw, _, err := r.ReadLine()
		if errors.Is(err, io.EOF) {
			return lastLine, nil
		} else if err != nil {
			return "", err
		}
		line := strings.TrimSpace(strings.ToValidUTF8(string(raw), "?"))
		if line == "" {
			continue
		}
		if *d.state.Load() != nil && strings.Contains(line, d.Ready) {
			if err := os.WriteFile(filepath.Join(d.dir, readyFile), nil, 0o600); err != nil {
				d.log.Warn("failed to record that the daemon is ready", "err", err)
			}
			d.setReady()
		}
		lastLine = line
		d.log.Info("daemon output", "line", line)
	}
}
