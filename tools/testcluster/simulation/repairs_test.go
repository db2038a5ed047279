package simulation

import (
	"slices"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/testenv"
)

// lastingFault is a fault that does not pass by itself. It returns the commands that an operator may need.
type lastingFault func(*workload) (commands []string)

// After each round of faults, the cluster either repairs itself, or doctor names the repairs.
func TestLastingFaults(t *testing.T) {
	rounds := int64(testenv.Uint(t, "RUNINK_ROUNDS", 4))
	faults := []lastingFault{
		destroyControl, destroyMajority, breakDisk, moveControls, restoreBackup, rollOut,
		loseAcknowledgedWrite, flipReplicaID, flipBits, flipBits, flipBitsWhileRunning, damageMajority, forgeValues, forgeValues,
	}
	forSeeds(t, 1, func(c *cluster) {
		c.start(3, 2)
		w := c.newWorkload()
		defer c.oracle.disrupt()()
		_, err := w.submitRun(c.t.Context(), w.bundles[0], 1)
		c.must(err)
		c.startBackups()
		for round := range rounds {
			checkWrite := w.writeRegister(round + 1)
			var allowed []string
			simultaneous := shuffled(c.random, []lastingFault{destroyWorker, fillDisks, flipBlob, flipBlob})[c.random.IntN(4):]
			for _, strike := range append([]lastingFault{pick(c.random, faults)}, simultaneous...) {
				c.faults++
				allowed = append(allowed, strike(w)...)
			}
			if c.random.IntN(3) == 0 { // interrupts the repair
				time.Sleep(upTo(c.random, 12*time.Second))
				c.switchOff(c.pickControl()).run()
			}
			for _, command := range w.heal() {
				if !slices.Contains(allowed, command) {
					c.violation("the repair has needed %q, but only %q should be", command, allowed)
				}
			}
			c.awaitHealthy()
			w.awaitIntactBlobs()
			checkWrite()
		}
	})
}

// writeRegister makes a change that reaches the tables of all replicas, so that no repair may lose it.
func (w *workload) writeRegister(value int64) (check func()) {
	ctx := w.t.Context()
	_, err := call(ctx, v1.NewHerdServiceClient(w.api).Put, &v1.PutHerdRequest{Herd: &v1.Herd{Name: registerHerd, Quota: &v1.Resources{Memory: value}}})
	w.must(err)
	time.Sleep(2 * time.Second)
	return func() {
		h, err := call(ctx, v1.NewHerdServiceClient(w.api).Get, &v1.GetHerdRequest{Name: registerHerd})
		if h.GetQuota().GetMemory() != value {
			w.violation("the register was %d, and now is %v: %v", value, h, err)
		}
	}
}

// someControls returns at least the given number of control nodes.
func (c *cluster) someControls(least int) []*controlNode {
	return shuffled(c.random, c.controls)[:least+c.random.IntN(len(c.controls)-least+1)]
}

func destroyControl(w *workload) []string {
	w.switchOff(w.pickControl())
	return []string{"node remove", "token create"}
}

func destroyMajority(w *workload) []string {
	for _, n := range shuffled(w.random, w.controls)[1:] {
		w.switchOff(n)
	}
	return []string{"cluster recover", "token create"}
}

func destroyWorker(w *workload) []string {
	w.switchOff(pick(w.random, w.workers))
	return []string{"node drain", "node remove"}
}

func breakDisk(w *workload) []string {
	w.failSyncs(w.pickControl())
	w.checkJobStarts()
	return []string{"node remove", "token create"}
}

func fillDisks(w *workload) []string {
	for _, n := range w.someControls(1) {
		n.ballast.Store(diskReserve / 2)
		w.fill(n)
	}
	return []string{"cluster retention"}
}

func moveControls(w *workload) []string {
	w.renumber(w.someControls(1), w.random.IntN(2) == 0)
	return nil
}

func flipBits(w *workload) []string {
	w.damage([]*controlNode{w.pickControl()}, func(n *controlNode) {
		for range 1 + w.random.IntN(3) {
			n.flipBit()
		}
	})
	return nil
}

func flipReplicaID(w *workload) []string {
	n := w.pickControl()
	m, err := n.identity().Member()
	w.must(err)
	want, id := m.RaftID, []byte(m.RaftID)
	id[w.random.IntN(len(id))] ^= 1
	m.RaftID = string(id)
	w.damage([]*controlNode{n}, func(*controlNode) { w.must(n.identity().SaveMember(m)) })
	time.Sleep(5 * time.Second)
	if got := n.replica.Load().ID(); got != want {
		w.violation("%s runs as %s", want, got)
	}
	return nil
}

// flipBitsWhileRunning damages entries that a follower still needs. The node restarts at the end, so that no damage is
// left to coincide with the next fault.
func flipBitsWhileRunning(w *workload) []string {
	nodes := shuffled(w.random, w.controls)
	outage := w.switchOff(nodes[0])
	w.checkJobStarts()
	w.switchOff(nodes[1]).run() // empties its cache
	w.checkJobStarts()
	for range 5 {
		nodes[1].flipLogBit()
	}
	outage.run()
	w.awaitHealthy()
	w.switchOff(nodes[1]).run()
	return nil
}

// loseAcknowledgedWrite takes a write from one of the two replicas that have it, while the other is off.
func loseAcknowledgedWrite(w *workload) []string {
	nodes := shuffled(w.random, w.controls)
	behind := w.switchOff(nodes[0])
	w.checkJobStarts()
	defer w.switchOff(nodes[1]).run()
	before := w.oracle.elections()
	w.damage(nodes[2:], pick(w.random, []func(*controlNode){(*controlNode).loseState, (*controlNode).loseLog}))
	behind.run()
	time.Sleep(15 * time.Second)
	if w.oracle.elections() > before {
		w.violation("%s was elected without an acknowledged write", w.oracle.leader())
	}
	return nil
}

func damageMajority(w *workload) []string {
	w.damage(w.someControls(2), (*controlNode).loseLog)
	return []string{"cluster recover", "token create"}
}

func forgeValues(w *workload) []string {
	nodes := w.someControls(1)
	w.damage(nodes, (*controlNode).forge)
	if len(nodes) == 1 {
		return nil
	}
	return []string{"cluster rebuild"}
}

// flipBlob may hit the last copy in the cluster. The backups then have another.
func flipBlob(w *workload) []string {
	n, digest := pick(w.random, w.controls), pick(w.random, []string{w.input.Digest, w.bundles[0]})
	w.event("%s is damaged on %s", digest, n)
	w.damageBlobFile(n.blobFile(digest))
	return nil
}

func restoreBackup(w *workload) []string {
	w.restoreAutomaticBackup()
	return nil
}

func rollOut(w *workload) []string {
	w.rollOutImage(pick(w.random, []string{goodImage, failingImage, sickImage}))
	return nil
}
