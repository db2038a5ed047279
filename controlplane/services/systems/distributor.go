package systems

import (
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/slicesx"
)

const (
	// fanOut is the number of nodes that one source serves concurrently. All control nodes together count as one
	// source, which limits their load: saturating their network links would delay the heartbeats of the whole
	// cluster.
	fanOut = 4
	// peerTries is the number of peers that a node tries before it falls back to downloading from the control nodes.
	peerTries = 3
	// sourceSample is the number of free sources among which the least busy one is chosen.
	sourceSample = 16
	// reportTTL is how long a node's report stays valid. After that time, the node is no longer used as a source and
	// loses its own source assignment.
	reportTTL = 30 * time.Second
)

// distributor assigns each node a source from which to download a system. Every node that has the system serves up
// to fanOut others, so the number of nodes that have it grows fivefold with each round of downloads. The state is
// kept only in the leader's memory, because the nodes repeat their reports. The zero value is ready to use.
type distributor struct {
	mu    sync.Mutex
	nodes map[string]*nodeReport

	// Waiting nodes poll, so a report must not cost time for each node. These fields index the reports.
	serving map[string]int             // number of downloads, by source
	holders map[string]int             // number of nodes that can serve a digest
	free    map[string]map[string]bool // by digest, the holders that serve fewer than fanOut nodes
	swept   time.Time                  // when expired reports were last removed
}

// nodeReport is a node's most recent report, with the source assigned to the node.
type nodeReport struct {
	Node          string
	CanServePeers bool // can serve peers; false for control nodes
	HeldDigests   []string
	Loaded        map[string]string // digests of the loaded extensions, by name
	WantedDigest  string
	FailedSources []string
	Expires       time.Time // when this report expires

	granted bool
	source  string
}

// report records a node's report. If the node may download now, granted is true and source is the name of the node
// to download from, or "" for the control nodes.
func (s *distributor) report(report *nodeReport, now time.Time) (source string, granted bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.nodes == nil {
		s.nodes = map[string]*nodeReport{}
		s.serving, s.holders, s.free = map[string]int{}, map[string]int{}, map[string]map[string]bool{}
	}
	previous := s.nodes[report.Node]
	if previous != nil {
		s.remove(previous)
	}
	switch {
	case report.WantedDigest == "":
	case previous != nil && previous.granted && previous.WantedDigest == report.WantedDigest && !slices.Contains(report.FailedSources, previous.source):
		report.source, report.granted = previous.source, true
	default:
		report.source, report.granted = s.chooseSource(report, now)
	}
	s.nodes[report.Node] = report
	s.count(report, 1)
	return report.source, report.granted
}

func (s *distributor) chooseSource(report *nodeReport, now time.Time) (source string, granted bool) {
	s.sweep(now)
	holders := s.holders[report.WantedDigest]
	for _, name := range slicesx.Distinct(report.FailedSources) {
		if slices.Contains(s.nodes[name].offered(), report.WantedDigest) {
			holders--
		}
	}
	if holders == 0 || len(report.FailedSources) >= peerTries {
		return "", s.serving[""] < fanOut
	}
	var sample []string
	for name := range s.free[report.WantedDigest] {
		if !slices.Contains(report.FailedSources, name) {
			sample = append(sample, name)
		}
		if len(sample) == sourceSample {
			break
		}
	}
	if len(sample) == 0 {
		return "", false
	}
	return slices.MinFunc(sample, func(a, b string) int { return s.serving[a] - s.serving[b] }), true
}

// offered returns the distinct digests that the node can serve. r may be nil.
func (r *nodeReport) offered() []string {
	if r == nil || !r.CanServePeers {
		return nil
	}
	return slicesx.Distinct(r.HeldDigests)
}

// sweep removes expired reports, at most once a second.
func (s *distributor) sweep(now time.Time) {
	if now.Sub(s.swept) < time.Second {
		return
	}
	s.swept = now
	for _, r := range s.nodes {
		if now.After(r.Expires) {
			s.remove(r)
		}
	}
}

func (s *distributor) remove(r *nodeReport) {
	delete(s.nodes, r.Node)
	s.count(r, -1)
}

// count adds a report to the indexes if delta is 1, and removes it if delta is -1.
func (s *distributor) count(r *nodeReport, delta int) {
	for _, digest := range r.offered() {
		s.holders[digest] += delta
		s.setFree(digest, r.Node, delta > 0 && s.serving[r.Node] < fanOut)
		if s.holders[digest] == 0 {
			delete(s.holders, digest)
			delete(s.free, digest)
		}
	}
	if r.granted {
		s.serving[r.source] += delta
		for _, digest := range s.nodes[r.source].offered() {
			s.setFree(digest, r.source, s.serving[r.source] < fanOut)
		}
	}
}

func (s *distributor) setFree(digest, node string, free bool) {
	switch {
	case !free:
		delete(s.free[digest], node)
	case s.free[digest] == nil:
		s.free[digest] = map[string]bool{node: true}
	default:
		s.free[digest][node] = true
	}
}

// holds reports whether a node's last report included the version with the given digest.
func (s *distributor) holds(node, digest string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.nodes[node]
	return h != nil && slices.Contains(h.HeldDigests, digest)
}

// loaded returns the digest of the extension's loaded build on each node, keyed by node name.
func (s *distributor) loaded(extension string, now time.Time) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[string]string{}
	for node, h := range s.nodes {
		if digest, ok := h.Loaded[extension]; ok && !now.After(h.Expires) {
			all[node] = digest
		}
	}
	return all
}
