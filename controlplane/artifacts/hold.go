package artifacts

import (
	"context"
	"sync"

	"github.com/runink/runink/controlplane/barn"
)

// Hold returns the newest state, and keeps this node's copy of each blob in it until release is called. It is for backups.
// Other control nodes pull what they have removed meanwhile. Only the leader can.
func (s *Store) Hold(ctx context.Context) (v barn.View, release func(), err error) {
	h := &hold{}
	s.holds.set(h, nil) // first, so that nothing is removed between the look and the hold
	release = func() { s.holds.end(h) }
	if v, err = s.cfg.Barn.View(ctx, barn.Linearizable); err != nil {
		release()
		return v, nil, err
	}
	s.holds.set(h, v)
	return v, release, nil
}

// holds has the states whose blobs are kept. The zero value is ready. Safe for concurrent use.
type holds struct {
	mu  sync.Mutex
	all map[*hold]bool
}

// hold keeps the blobs of a state, or all blobs while it has none.
type hold struct{ state Reader }

func (hs *holds) set(h *hold, state Reader) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	if hs.all == nil {
		hs.all = map[*hold]bool{}
	}
	h.state, hs.all[h] = state, true
}

func (hs *holds) end(h *hold) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	delete(hs.all, h)
}

func (hs *holds) has(digest string) bool {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for h := range hs.all {
		if h.state == nil || registeredIn(h.state, digest) {
			return true
		}
	}
	return false
}
