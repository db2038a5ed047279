package artifacts

import (
	"context"
	"sync"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/internal/mapsx"
)

// Hold returns a view of Barn, and keeps this node's copy of every blob that is registered in that view
// until release is called. It is used for backups. Other control nodes may delete
// their copies in the meantime, and pull them again if needed.
func (s *Store) Hold(ctx context.Context, mode barn.ReadMode) (v barn.View, release func(), err error) {
	h := &hold{}
	s.holds.put(h, nil) // hold everything first, so that no blob is deleted between taking the view and holding it
	release = func() { s.holds.remove(h) }
	if v, err = s.cfg.Barn.View(ctx, mode); err != nil {
		release()
		return v, nil, err
	}
	s.holds.put(h, v)
	return v, release, nil
}

// Missing returns the digests of the blobs that only other control nodes have. With an S3 store, it returns none.
func (s *Store) Missing(v barn.View) (digests []string, err error) {
	if setting, _, err := ReadSetting(v); err != nil || setting != nil {
		return nil, err
	}
	missing, err := s.missingBlobs(v, v.Index())
	for _, b := range missing {
		digests = append(digests, b.Digest)
	}
	return digests, err
}

// holds is the set of active holds. The zero value is ready to use. It is safe for concurrent use.
type holds struct {
	mu  sync.Mutex
	all map[*hold]bool
}

// hold protects the blobs of a state from deletion. While state is nil, it protects all blobs.
type hold struct{ state barn.Reader }

func (hs *holds) put(h *hold, state barn.Reader) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	mapsx.Init(&hs.all)
	h.state, hs.all[h] = state, true
}

func (hs *holds) remove(h *hold) {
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
