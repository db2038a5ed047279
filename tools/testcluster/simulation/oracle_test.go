package simulation

import (
	"fmt"
	"hash/maphash"
	"reflect"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/slice/keeper"
)

// recoveryTime is how long a session may still fail after an election, or after the end of a disruptive fault.
const recoveryTime = 40 * time.Second

// oracle sees what really happens on all nodes, and checks the invariants that hold at every instant. It is safe for
// concurrent use.
type oracle struct {
	*history
	hashSeed maphash.Seed

	mu             sync.Mutex
	leaders        map[uint64]string // by term
	lastLeader     string
	states         map[uint64]replicaState // by log index
	mayDiffer      bool
	executions     map[string][]*execution // by work
	impairments    map[*node]impairment
	disruptions    int
	calmSince      time.Time
	longestSilence time.Duration // of any worker
}

type replicaState struct {
	node string
	hash uint64
	view barn.View
}

// execution is one process that really ran.
type execution struct {
	id, node  string
	work      string // the job, or the run, which has one region
	attempt   uint64
	exclusive bool // no other attempt of the work may execute at the same time
	executing bool
	completed time.Time // when its work was done, or zero
	exit      *keeper.Exit
}

func newOracle(h *history) *oracle {
	return &oracle{
		history: h, hashSeed: maphash.MakeSeed(), impairments: map[*node]impairment{},
		leaders: map[uint64]string{}, states: map[uint64]replicaState{}, executions: map[string][]*execution{},
	}
}

// elected checks that a term has one leader.
func (o *oracle) elected(node string, term uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.event("%s leads term %d", node, term)
	if other, ok := o.leaders[term]; ok {
		o.violation("term %d has two leaders, %s and %s", term, other, node)
	}
	o.leaders[term] = node
	o.lastLeader = node
	o.calmSince = time.Now()
}

// forgetTerms is for a cluster that continues without its log, and so may repeat terms and indexes.
func (o *oracle) forgetTerms() {
	o.mu.Lock()
	defer o.mu.Unlock()
	clear(o.leaders)
	clear(o.states)
}

// leader returns the winner of the last election.
func (o *oracle) leader() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.lastLeader
}

// applied checks that replicas at one index have equal state.
func (o *oracle) applied(node string, v barn.View) {
	var h maphash.Hash
	h.SetSeed(o.hashSeed)
	v.Range("", func(key string, value barn.Value) bool {
		h.WriteString(key)
		h.Write(value.Data)
		maphash.WriteComparable(&h, [2]uint64{value.Rev, value.Created})
		return true
	})
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mayDiffer {
		return
	}
	if other, ok := o.states[v.Index()]; ok && other.hash != h.Sum64() {
		o.violation("%s and %s have different states at index %d\n%[1]s has:\n%[4]s%[2]s has:\n%[5]s",
			other.node, node, v.Index(), valuesOnlyIn(other.view, v), valuesOnlyIn(v, other.view))
	}
	o.states[v.Index()] = replicaState{node, h.Sum64(), v}
}

// expectDifferences suspends or resumes the check of applied.
func (o *oracle) expectDifferences(expected bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.mayDiffer = expected
	clear(o.states)
}

// valuesOnlyIn lists what a has and b lacks. The revisions show at which entry two replicas diverged.
func valuesOnlyIn(a, b barn.View) string {
	var out strings.Builder
	a.Range("", func(key string, value barn.Value) bool {
		if other, _ := b.Get(key); !reflect.DeepEqual(value, other) {
			fmt.Fprintf(&out, "%s, created at %d, revision %d: %.2000q\n", key, value.Created, value.Rev, value.Data)
		}
		return true
	})
	return out.String()
}

// started checks that a slice starts only once, and that no other attempt of its work is executing.
func (o *oracle) started(e *execution) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.event("%s starts %s (%s, attempt %d)", e.node, e.id, e.work, e.attempt)
	for _, other := range o.executions[e.work] {
		if other.id == e.id {
			o.violation("%s started on %s, and again on %s", e.id, other.node, e.node)
		}
	}
	o.executions[e.work] = append(o.executions[e.work], e)
	o.execute(e)
}

func (o *oracle) execute(e *execution) {
	e.executing = true
	for _, other := range o.executions[e.work] {
		if other.executing && other.attempt != e.attempt && (other.exclusive || other.node == e.node) {
			o.violation("%s executes twice: as %s on %s, and as %s on %s", e.work, other.id, other.node, e.id, e.node)
		}
	}
}

func (o *oracle) setFrozen(e *execution, frozen bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.event("%s sets %s to frozen=%t", e.node, e.id, frozen)
	if frozen {
		e.executing = false
	} else {
		o.execute(e)
	}
}

func (o *oracle) completed(e *execution) {
	o.mu.Lock()
	defer o.mu.Unlock()
	e.completed = time.Now()
}

func (o *oracle) ended(e *execution, exit *keeper.Exit) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.event("%s ends %s: %s %s", e.node, e.id, exit.Reason, exit.Detail)
	e.executing = false
	e.exit = exit
	if !e.exclusive && exit.Reason == keeper.ReasonFenced {
		o.violation("%s was killed because %s heard nothing", e.work, e.node)
	}
}

func (o *oracle) executionsOf(work string) (all []execution) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, e := range o.executions[work] {
		all = append(all, *e)
	}
	return all
}

// attemptsOf returns the number of attempts that have started a process.
func (o *oracle) attemptsOf(work string) int {
	attempts := map[uint64]bool{}
	for _, e := range o.executionsOf(work) {
		attempts[e.attempt] = true
	}
	return len(attempts)
}

// nodeWasSilent records the time between two renewals of a lease.
func (o *oracle) nodeWasSilent(d time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.longestSilence = max(o.longestSilence, d)
}

func (o *oracle) anyNodeWasSilentFor(d time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.longestSilence >= d
}

// disrupt announces a fault that may break sessions.
func (o *oracle) disrupt() (end func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.disruptions++
	return func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		o.disruptions--
		o.calmSince = time.Now()
	}
}

// sessionFailed checks that a node keeps its session while it can reach a leader, however slow the Raft log is.
func (o *oracle) sessionFailed(node, cause string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.disruptions == 0 && time.Since(o.calmSince) > recoveryTime {
		o.violation("%s lost its session although the leader and the network work: %s", node, cause)
	}
}
