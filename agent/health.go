package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

// healthFile, in Config.Settings, is an operator's program. While it fails, the node takes no new work.
const healthFile = "health"

const (
	healthEvery   = 30 * time.Second
	healthTimeout = time.Minute
	healthPoll    = time.Second // how soon a changed program is run
	maxReason     = 200         // bytes of its output
)

// healthProgram runs the program and holds its latest result.
type healthProgram struct {
	file           string
	every, timeout time.Duration

	mu     sync.Mutex
	result error
}

// init counts a node that has a program as unhealthy until the program has passed once.
func (h *healthProgram) init(file string, every, timeout time.Duration) {
	h.file, h.every, h.timeout = file, every, timeout
	if _, err := os.Lstat(file); !errors.Is(err, fs.ErrNotExist) {
		h.result = errors.New("health program: waiting for its first result")
	}
}

func (h *healthProgram) err() error {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.result
}

func (h *healthProgram) set(result error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.result = result
}

// watch runs the program at intervals, and when its file has changed, until ctx ends.
func (h *healthProgram) watch(ctx context.Context) {
	var ran time.Time
	var version syscall.Timespec
	for {
		var st syscall.Stat_t
		if err := syscall.Lstat(h.file, &st); errors.Is(err, fs.ErrNotExist) {
			h.set(nil)
		} else if st.Ctim != version || time.Since(ran) >= h.every {
			h.set(h.run(ctx))
			ran, version = time.Now(), st.Ctim
		}
		if sleep(ctx, min(healthPoll, h.every)) != nil {
			return
		}
	}
}

func (h *healthProgram) run(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()
	var out firstBytes
	cmd := exec.CommandContext(limited, h.file)
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &out, &out, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	done := make(chan error, 1)
	go func() { done <- cmd.Run() }()
	select {
	case err := <-done:
		if err == nil || errors.Is(err, exec.ErrWaitDelay) {
			return nil
		}
		if limited.Err() == nil {
			text := strings.Join(strings.FieldsFunc(strings.ToValidUTF8(string(out), ""), func(r rune) bool { return r <= ' ' }), " ")
			return errors.New("health program: " + cmp.Or(text, err.Error()))
		}
		done <- err
	case <-limited.Done():
	}
	// A program that waits for a dead disk survives the kill. The node is unhealthy meanwhile, and no second one starts.
	late := fmt.Errorf("health program: it did not finish within %s", h.timeout)
	if ctx.Err() == nil {
		h.set(late)
	}
	select {
	case <-done:
		return late
	case <-ctx.Done():
		return h.err()
	}
}

// firstBytes keeps the beginning of an output.
type firstBytes []byte

func (b *firstBytes) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), maxReason-len(*b))]...)
	return len(p), nil
}
