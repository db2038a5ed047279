package connect

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"runtime"
	"slices"
	"sync"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/sdk/connector"
	"github.com/runink/runink/sdk/connector/wire"
)

// A run of tasks lists and reads its sources one after another. Starting a process and a connection for each source, in
// each thread of each node, would take longer than reading a small table.

// process is a running connector.
type process struct {
	cmd *exec.Cmd
	in  io.WriteCloser
	out *wire.Reader
}

// spareKey returns a key that is equal for the sources that may use the same process, or "" if a block needs its own.
// The protocol does not promise that a process can change its endpoint. The S3 connector can, also in released bundles.
func spareKey(b *plan.Block, e connector.Endpoint) string {
	if plan.Scheme(b.URI) != "s3" || e.Follow || b.Connector.Audience != "" {
		return ""
	}
	return fmt.Sprintf("%q %q", e.Options, e.Auth)
}

// spares holds idle processes, at most one for each thread. It is safe for concurrent use.
type spares struct {
	mu   sync.Mutex
	idle []spare // oldest first
}

type spare struct {
	process
	key string
}

// put adds a process, and stops the oldest if there are too many.
func (s *spares) put(key string, p process) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.idle = append(s.idle, spare{p, key})
	if len(s.idle) <= runtime.GOMAXPROCS(0) {
		return nil
	}
	oldest := s.idle[0]
	s.idle = s.idle[1:]
	return oldest.kill()
}

// take removes a process with the given key. Its cmd is nil if there is none. Another process is then stopped, because the
// caller will start one, and the slice has memory for only one in each thread.
func (s *spares) take(key string) (process, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.idle) == 0 {
		return process{}, nil
	}
	i := max(slices.IndexFunc(s.idle, func(p spare) bool { return p.key == key }), 0)
	found := s.idle[i]
	s.idle = slices.Delete(s.idle, i, i+1)
	if found.key != key {
		return process{}, found.kill()
	}
	return found.process, nil
}

func (s *spares) close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i := range s.idle {
		err = errors.Join(err, s.idle[i].kill())
	}
	s.idle = nil
	return err
}

// release is like Close, but offers the process to other sources if that is possible.
func (c *Client) release() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.spareKey == "" || c.cmd == nil {
		return c.kill()
	}
	p := c.process
	c.cmd = nil
	return c.spares.put(c.spareKey, p)
}
