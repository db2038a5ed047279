package runs

import (
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/retry"
)

// Timing holds the parameters of the fencing protocol. The durations are already multiplied by the time scale.
type Timing struct {
	Lease time.Duration // L: how long the keeper lets slices run after an acknowledged heartbeat was sent
	Kill  time.Duration // K: how long the keeper has to kill them before PID 1 reboots the machine
	Drift float64       // ε: maximum relative difference between the rates of two clocks
}

// DefaultTiming returns L = 10 s and K = 5 s, both multiplied by scale, and ε = 1%.
func DefaultTiming(scale retry.Scale) Timing {
	return Timing{Lease: scale.Apply(10 * time.Second), Kill: scale.Apply(5 * time.Second), Drift: 0.01}
}

// longLeaseNodes is the number of leases from which the leader grants long ones.
const longLeaseNodes = 512

// Long returns the timing for a cluster of longLeaseNodes or more. After an election, all nodes must reach the new
// leader within one lease, or their pipelines are moved. A longer lease also means fewer heartbeats.
func (t Timing) Long() Timing {
	t.Lease *= 3
	return t
}

// LostAfter returns (L+K)(1+ε), the longest time that a node can still run pipelines after the leader received its
// last acknowledged heartbeat.
func (t Timing) LostAfter() time.Duration { return t.withDrift(t.Lease + t.Kill) }

// withDrift returns how long the leader must wait to be sure that d has passed on a node.
func (t Timing) withDrift(d time.Duration) time.Duration {
	return time.Duration(float64(d) * (1 + t.Drift))
}

func (t Timing) heartbeatInterval() time.Duration { return max(time.Millisecond, t.Lease/5) }

// leaseTable decides when a node can be declared lost. Each leader creates a new table for its term.
//
// The invariant is that expire returns a node only after the node can no longer run any pipeline, provided that the two
// machines' clock rates differ by at most Drift. The node's regions are then placed again, so a violation would
// leave two live attempts of one region. The node enforces its side of the protocol: it stops those slices L after it
// sent its last acknowledged heartbeat, and reboots if any is still running K later. For a fenced job, both sides add
// the same grace period (see awaitJobs).
//
// Five situations threaten the invariant:
//   - Network delay. The node measures its deadline from when it sent a heartbeat. The leader measures from when it
//     received the heartbeat, which is never earlier, so a delay can only make the leader wait longer.
//   - A heartbeat racing with expiry. Both hold the table's mutex, and once expire has returned a node, renew
//     fails for all of the node's later heartbeats, so they are not acknowledged.
//   - A leader change. Leases are not replicated, so a new leader assumes that every node renewed its lease at the
//     start of the new leader's term (see inherit). This is safe because the old leader acknowledged a heartbeat only
//     after verifying that it was still the leader (see renew).
//   - A second machine that joins under the same node name while the first still runs slices (see grant).
//   - A change of the lease's duration. The switch to long leases is recorded here and in Barn before any node
//     learns of it. It applies to all nodes and is permanent, because a node's deadline never moves backwards.
//
// All times are readings of the caller's monotonic clock. The table never reads a clock itself.
type leaseTable struct {
	mu     sync.Mutex
	timing Timing
	long   bool
	nodes  map[string]*lease
}

type lease struct {
	bootID  string
	key     string // fingerprint of the key that the node used with this boot ID; "" if unknown
	renewed time.Duration
	expired bool // the node was declared lost; stays set until remove or awaitJobs
	// grace is set once the loss is recorded, if the node still has jobs. The lease expires again that much later.
	grace time.Duration
	// inherited is set if the lease dates from the previous leader's term and the node has not opened a session
	// since.
	inherited bool
}

// held reports whether the lease exists and the node has not been declared lost.
func (n *lease) held() bool { return n != nil && !n.expired && n.grace == 0 }

func newLeaseTable(t Timing) *leaseTable { return &leaseTable{timing: t, nodes: map[string]*lease{}} }

// inherit starts a lease for a node that may still be running slices. A new leader calls it once its Raft barrier
// has completed.
func (l *leaseTable) inherit(node, bootID, key string, now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.nodes[node] = &lease{bootID: bootID, key: key, renewed: now, inherited: true}
}

// grant starts a node's lease for a session. If the session is then refused, the caller must call undo. hasSlices
// reports whether slices that must never run twice are placed on the node.
//
// A new boot ID proves that the earlier boot has ended, but only if both boots belong to the same machine. A node
// with a different key may be a second machine that took the name while the first is still running, for example
// because a join token was used elsewhere or a diskless machine was replaced. The first machine's key has been
// revoked by then, so its lease is no longer renewed. When that lease expires, the first machine's slices are marked
// as lost, and only then can the second machine use the name. The boot ID cannot identify the machine, because the
// API reveals it to every node.
//
// Errors: errs.Unavailable while the node is being declared lost or another machine's lease is still running. The
// agent retries, and succeeds once the loss has been recorded.
func (l *leaseTable) grant(node, bootID, key string, hasSlices bool, now time.Duration) (undo func(), err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	old := l.nodes[node]
	switch {
	case old == nil:
	case old.expired:
		return nil, errs.E(errs.Unavailable, "open session", "node %s is being marked as lost", node).WithHint("try again")
	case hasSlices && old.key != "" && old.key != key:
		return nil, errs.E(errs.Unavailable, "open session", "the machine previously named %s may still run slices for %s", node,
			(l.timing.LostAfter() + old.grace - (now - old.renewed)).Round(time.Millisecond)).WithHint("try again")
	}
	granted := &lease{bootID: bootID, key: key, renewed: now}
	l.nodes[node] = granted
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		// A first lease stays, because the session's entry may yet be committed, and the node must then become lost.
		if old != nil && l.nodes[node] == granted && granted.held() {
			l.nodes[node] = old
		}
	}, nil
}

// extendAll does not count a period before now as silence. Waiting longer is always safe.
func (l *leaseTable) extendAll(by, now time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, n := range l.nodes {
		n.renewed = max(n.renewed, min(n.renewed+by, now))
	}
}

// awaitJobs lets a node whose loss has been recorded open a session again. If it does not, expire returns it again
// when it is overdue by grace, which must be positive.
func (l *leaseTable) awaitJobs(node string, grace time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.nodes[node]
	n.expired, n.grace = false, grace
}

func (l *leaseTable) currentTiming() Timing {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.timing
}

// lengthen makes all leases long ones.
func (l *leaseTable) lengthen() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.long {
		l.timing, l.long = l.timing.Long(), true
	}
}

func (l *leaseTable) count() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.nodes)
}

// isInherited reports whether a node has an unexpired lease from the previous leader's term and has not opened a
// session since.
func (l *leaseTable) isInherited(node string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.nodes[node]
	return n.held() && n.inherited
}

// renew extends a node's lease for a heartbeat received at recv. The caller must first complete a leadership check
// that began after recv. If the check came first, the leader could be paused and replaced between the check and the
// receipt. It would then acknowledge a heartbeat that the new leader never saw, and the node could still be running
// slices after the new leader had declared it lost.
//
// Errors: errs.Fenced if the node is being declared lost or its lease has a different boot ID. The caller must not
// acknowledge the heartbeat in that case.
func (l *leaseTable) renew(node, bootID string, recv time.Duration) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.nodes[node]
	if !n.held() || n.bootID != bootID {
		return errs.E(errs.Fenced, "renew lease", "node %s has no lease for this boot", node)
	}
	n.renewed = max(n.renewed, recv)
	return nil
}

// expiredLease identifies a node whose lease has expired.
type expiredLease struct {
	node, bootID string
	silentFor    time.Duration
	overdue      time.Duration // silentFor minus LostAfter
	wasLost      bool          // the loss has been recorded before
}

// expire marks the leases of nodes that have been silent for too long as expired, and returns them sorted by node
// name. Later calls return the same leases again, until the caller calls remove or awaitJobs.
func (l *leaseTable) expire(now time.Duration) []expiredLease {
	l.mu.Lock()
	defer l.mu.Unlock()
	var out []expiredLease
	for name, n := range l.nodes {
		if silent := now - n.renewed; n.expired || silent > l.timing.LostAfter()+n.grace {
			n.expired = true
			out = append(out, expiredLease{name, n.bootID, silent, max(0, silent-l.timing.LostAfter()), n.grace > 0})
		}
	}
	slices.SortFunc(out, func(a, b expiredLease) int {
		if a.node < b.node {
			return -1
		}
		return 1
	})
	return out
}

// isHeld reports whether a node has a lease that has not been marked as expired.
func (l *leaseTable) isHeld(node string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.nodes[node]
	return n.held()
}

// isHeldBy is like isHeld, but also requires the lease to belong to the given boot.
func (l *leaseTable) isHeldBy(node, bootID string) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	n := l.nodes[node]
	return n.held() && n.bootID == bootID
}

// remove deletes a node's lease after its loss has been recorded or the node has been removed.
func (l *leaseTable) remove(node string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.nodes, node)
}
