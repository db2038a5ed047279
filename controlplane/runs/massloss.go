package runs

import (
	"slices"
	"sync"
	"time"
)

// A mass loss affects a tenth of the nodes, but at least minMassLoss. A rack's worth always counts.
const (
	minMassLoss = 3
	rackOfNodes = 16
)

// massLoss notices when many nodes fall silent together. The likely cause is then the network, and their jobs are
// still running. Requeuing those jobs at once would discard their work and flood the remaining nodes, so the leader
// gives up one node at a time. It is safe for concurrent use.
type massLoss struct {
	window   time.Duration // losses within this time belong together
	interval time.Duration // between two nodes whose jobs are requeued

	mu          sync.Mutex
	recent      []nodeLoss      // within the window, oldest first
	affected    map[string]bool // the nodes of a mass loss that have not returned
	nextRequeue time.Duration
}

type nodeLoss struct {
	node string
	at   time.Duration
}

func newMassLoss(t Timing) *massLoss {
	return &massLoss{window: 6 * t.Lease, interval: 3 * t.Lease, affected: map[string]bool{}}
}

// add notes a lost node, and reports whether a mass loss has just begun. nodes is the size of the cluster.
func (m *massLoss) add(node string, nodes int, now time.Duration) (began bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recent = slices.DeleteFunc(m.recent, func(l nodeLoss) bool { return l.node == node || now-l.at > m.window })
	m.recent = append(m.recent[max(0, len(m.recent)-rackOfNodes):], nodeLoss{node, now})
	if len(m.recent) < max(minMassLoss, min(nodes/10, rackOfNodes)) {
		return false
	}
	began = len(m.affected) == 0
	for _, l := range m.recent {
		m.affected[l.node] = true
	}
	return began
}

// forget notes that a node has returned, or that an operator has drained or removed it.
func (m *massLoss) forget(node string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.recent = slices.DeleteFunc(m.recent, func(l nodeLoss) bool { return l.node == node })
	delete(m.affected, node)
}

// mayRequeue reports whether it is a node's turn to have its jobs requeued.
func (m *massLoss) mayRequeue(node string, now time.Duration) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.affected[node] {
		return true
	}
	if now < m.nextRequeue {
		return false
	}
	m.nextRequeue = now + m.interval
	return true
}

func (m *massLoss) size() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return len(m.affected)
}

// NodesLostTogether returns how many nodes of a mass loss have not returned. It is 0 unless this replica is the leader.
func (m *Manager) NodesLostTogether() int {
	t, err := m.currentTerm("count lost nodes")
	if err != nil {
		return 0
	}
	return t.massLoss.size()
}
