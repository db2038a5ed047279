package systems

import (
	"slices"
	"sync"
	"time"
)

const (
	// fanOut is how many nodes one source serves at a time. All control nodes count as one source, because a full link
	// there would delay the heartbeats of the whole cluster.
	fanOut = 4
	// peerTries is after how many failed workers a node is sent to the control nodes.
	peerTries = 3
	// silence is how long a node stays a source, and keeps its own source, without a word.
	silence = 30 * time.Second
)

// spread decides from where each node fetches a system. Holders grow fivefold with each round. It is only in the leader's
// memory, because nodes repeat what they have. The zero value is ready for use.
type spread struct {
	mu    sync.Mutex
	nodes map[string]*holder
}

// holder is what a node has last said.
type holder struct {
	Node   string
	Serves bool // it is no control node
	Held   []string
	Loaded map[string]string // the digests of its extensions, by name
	Fetch  string
	Failed []string
	Until  time.Time // when the node has been silent for too long

	granted bool
	from    string
}

// report takes over what a node says. If the node may fetch at present, it returns the source: a node, or "" for the
// control nodes.
func (s *spread) report(h *holder, now time.Time) (from string, granted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nodes == nil {
		s.nodes = map[string]*holder{}
	}
	before := s.nodes[h.Node]
	switch s.nodes[h.Node] = h; {
	case h.Fetch == "":
	case before != nil && before.granted && before.Fetch == h.Fetch && !slices.Contains(h.Failed, before.from):
		h.from, h.granted = before.from, true
	default:
		h.from, h.granted = s.choose(h, now)
	}
	return h.from, h.granted
}

func (s *spread) choose(h *holder, now time.Time) (from string, granted bool) {
	var holders []string
	serving := map[string]int{}
	for name, other := range s.nodes {
		if now.After(other.Until) {
			delete(s.nodes, name)
			continue
		}
		if other.granted {
			serving[other.from]++
		}
		if other.Serves && slices.Contains(other.Held, h.Fetch) && !slices.Contains(h.Failed, name) {
			holders = append(holders, name)
		}
	}
	if len(holders) > 0 && len(h.Failed) < peerTries {
		from = slices.MinFunc(holders, func(a, b string) int { return serving[a] - serving[b] })
	}
	return from, serving[from] < fanOut
}

// holds reports whether a node has said that it has a version.
func (s *spread) holds(node, digest string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.nodes[node]
	return h != nil && slices.Contains(h.Held, digest)
}

// loaded returns the digest of an extension on each node that has loaded it.
func (s *spread) loaded(extension string, now time.Time) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]string{}
	for node, h := range s.nodes {
		if digest, ok := h.Loaded[extension]; ok && !now.After(h.Until) {
			all[node] = digest
		}
	}
	return all
}
