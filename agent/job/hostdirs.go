package job

import (
	"context"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/mapsx"
)

// hostDirs notices when a shared directory of the host hangs, as it does while its file server is down. A launch would
// then time out and hold the job, and the node would do the same to the whole queue. The zero value is ready to use.
type hostDirs struct {
	mu      sync.Mutex
	pending map[string]*pathLookup
}

type pathLookup struct {
	began time.Time
	done  chan struct{}
}

// lookUp calls resolve in the background, and returns a channel that is closed afterwards. A hanging call cannot be
// interrupted and holds a thread, so all jobs share one for each path.
func (h *hostDirs) lookUp(path string, resolve func(string)) <-chan struct{} {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l := h.pending[path]; l != nil {
		return l.done
	}
	mapsx.Init(&h.pending)
	l := &pathLookup{time.Now(), make(chan struct{})}
	h.pending[path] = l
	go func() {
		defer close(l.done)
		resolve(path)
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.pending, path)
	}()
	return l.done
}

// check returns an error if a lookup has taken longer than timeout so far.
func (h *hostDirs) check(timeout time.Duration) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	for path, lookup := range mapsx.Sorted(h.pending) {
		if time.Since(lookup.began) > timeout {
			return fmt.Errorf("the file system of %s does not answer", path)
		}
	}
	return nil
}

// resolvePath blocks for as long as a bind mount of path would. The launch reports errors. O_DIRECTORY triggers an
// automount at path, which a strict sandbox could not receive later.
func resolvePath(path string) {
	if fd, err := unix.Open(path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0); err == nil {
		unix.Close(fd)
	}
}

// awaitHostDir waits until the file system of a host's directory answers.
func (t *Job) awaitHostDir(ctx context.Context, path string) error {
	done := t.runner.hostDirs.lookUp(path, resolvePath)
	for slow := time.After(time.Second); ; {
		select {
		case <-done:
			return nil
		case <-slow:
			t.Log().Warn("waiting for a file system", "path", path)
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}
