package devnode

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/slice/cgroup"
)

// component is one of the node's processes.
type component struct {
	name  string
	argv  []string
	relay *os.File // socket over which the component asks the foreground process to open outbound connections; may be nil
	// restarts is set if the node's slices survive the end of the process.
	restarts bool

	log  string // path of the file that receives its output
	cmd  *exec.Cmd
	done chan struct{} // closed after the process has been reaped
	err  error         // result of Wait; valid once done is closed
}

// stopTimeout is the time between SIGTERM and SIGKILL.
const stopTimeout = 10 * time.Second

func (c *component) start(logs string) error {
	c.log = filepath.Join(logs, c.name+".log")
	flags := os.O_WRONLY | os.O_CREATE | os.O_APPEND
	if c.cmd == nil {
		flags |= os.O_TRUNC
	}
	f, err := os.OpenFile(c.log, flags, 0o666)
	if err != nil {
		return err
	}
	defer f.Close()
	cmd := exec.Command(c.argv[0], c.argv[1:]...)
	cmd.Stdout, cmd.Stderr = f, f
	if c.relay != nil {
		cmd.ExtraFiles = []*os.File{c.relay}
		cmd.Env = append(os.Environ(), connector.EgressEnv+"=3")
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the %s: %w", c.name, err)
	}
	c.cmd = cmd
	c.done = make(chan struct{})
	go func() {
		c.err = c.cmd.Wait()
		close(c.done)
	}()
	return nil
}

// stop terminates the process and waits for it.
func (c *component) stop() {
	_ = c.cmd.Process.Signal(syscall.SIGTERM) // the process may have exited already
	t := time.NewTimer(stopTimeout)
	defer t.Stop()
	select {
	case <-c.done:
	case <-t.C:
		_ = c.cmd.Process.Kill()
		<-c.done
	}
}

// wasStopped reports whether the process has ended because of a signal, and not because of an error of its own.
func (c *component) wasStopped() bool { return c.cmd.ProcessState.ExitCode() <= 0 }

// exitError returns an error that reports the exit of the process, with the last lines of its log.
func (c *component) exitError() error {
	status := "exit status 0"
	if c.err != nil {
		status = c.err.Error()
	}
	return fmt.Errorf("the %s exited (%s); last lines of %s:\n%s", c.name, status, c.log, tail(c.log, 8))
}

// tail returns the last n lines of a file.
func tail(file string, n int) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return err.Error()
	}
	var last []string
	sc := bufio.NewScanner(bytes.NewReader(b))
	sc.Buffer(nil, 1<<20)
	for sc.Scan() {
		last = append(last, "  "+sc.Text())
		if len(last) > n {
			last = last[1:]
		}
	}
	return strings.Join(last, "\n")
}

// cleanupTimeout limits how long the removal of the dev node's cgroup may take.
const cleanupTimeout = 10 * time.Second

// removeCgroup kills any processes left in the dev node's cgroup and removes the cgroup, which is the only resource
// that outlives those processes. A missing cgroup is not an error.
func removeCgroup(dir string) error {
	herds := filepath.Join(dir, herdsName)
	if _, err := os.Stat(herds); errors.Is(err, fs.ErrNotExist) {
		return rmdir(dir)
	}
	ctx, cancel := context.WithTimeout(context.Background(), cleanupTimeout)
	defer cancel()
	c, err := cgroup.Open(herds)
	if err == nil {
		err = c.Sweep(ctx)
	}
	return errors.Join(err, rmdir(herds), rmdir(dir))
}

func rmdir(dir string) error {
	err := unix.Rmdir(dir)
	if err == nil || errors.Is(err, unix.ENOENT) {
		return nil
	}
	return &os.PathError{Op: "rmdir", Path: dir, Err: err}
}

// restartDelay limits how often a component is started.
const restartDelay = time.Second

// supervise runs the components until ctx is done or one of them fails. It starts all processes on the calling thread.
func supervise(ctx context.Context, components []*component, logs string) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	exited := make(chan *component, len(components))
	start := func(c *component) error {
		if err := c.start(logs); err != nil {
			return err
		}
		wg.Go(func() {
			<-c.done
			exited <- c
		})
		return nil
	}
	for _, c := range components {
		if err := start(c); err != nil {
			return err
		}
		// Stop in reverse order. The agent exits first and leaves its slices running, and the keeper then kills them.
		defer c.stop()
	}
	for {
		select {
		case <-ctx.Done():
			return nil
		case c := <-exited:
			if !c.restarts || !c.wasStopped() {
				return c.exitError()
			}
			if err := retry.Sleep(ctx, restartDelay); err != nil {
				return err
			}
			if err := start(c); err != nil {
				return err
			}
		}
	}
}
