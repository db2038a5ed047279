package operator

import (
	"io"
	"sync"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/mapsx"
)

// Host is where the child processes of a slice's steps run. It outlives operators, because each task has its own
// operator, and a model should be loaded only once. Its methods are safe for concurrent use.
type Host struct {
	// Dir is the directory that holds the steps' files.
	Dir string
	// Local is true on the user's own machine, where errors may quote rows.
	Local bool
	// Memory is the number of bytes that the processes should use at most. One process always runs.
	Memory int64
	// RunsTasks is true if the operators belong to tasks. The receiver of a Go method is then shared too.
	RunsTasks bool

	mu     sync.Mutex
	shared map[string]io.Closer
}

// Shared returns the value that all operators of a block share. It calls create if there is none yet.
func Shared[T io.Closer](h *Host, block string, create func() T) T {
	h.mu.Lock()
	defer h.mu.Unlock()
	mapsx.Init(&h.shared)
	if h.shared[block] == nil {
		h.shared[block] = create()
	}
	return h.shared[block].(T)
}

// Close closes the shared values. No operator may be running. If it fails, the slice's output must be discarded.
func (h *Host) Close() (err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for block, value := range h.shared {
		err = errs.Join(err, errs.Wrap("step "+block, value.Close()))
	}
	clear(h.shared)
	return err
}
