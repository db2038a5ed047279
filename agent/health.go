package agent

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"syscall"
	"time"
)

const (
	healthEvery   = 30 * time.Second
	healthTimeout = time.Minute
	healthPoll    = time.Second // how soon a changed program is run
)

// healthProgram runs an operator's program and holds its latest result. While it fails, the node takes no new work.
type healthProgram struct {
	hook
	every, timeout time.Duration

	mu     sync.Mutex
	result error
}

// init counts a node that has a program as unhealthy until the program has passed once.
func (h *healthProgram) init(program hook, every, timeout time.Duration) {
	h.hook, h.every, h.timeout = program, every, timeout
	if h.exists() {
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
		if err := syscall.Lstat(h.path(), &st); errors.Is(err, fs.ErrNotExist) {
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
	done := h.start(limited, nil)
	late := fmt.Errorf("health program: %w", tooLate(h.timeout))
	select {
	case err := <-done:
		if err == nil {
			return nil
		} else if limited.Err() == nil {
			return fmt.Errorf("health program: %w", err)
		} else if ctx.Err() == nil {
			return late
		}
		return h.err()
	case <-limited.Done():
	}
	// The node is unhealthy while a program survives its kill, and no second one starts.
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
