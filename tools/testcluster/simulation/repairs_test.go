package simulation

import (
	"slices"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
)

// lastingFault is a fault that does not pass by itself. It returns the commands that an operator may need.
type lastingFault func(*workload) (commands []string)

// After each fault, the cluster either repairs itself, or doctor names the repair.
func TestLastingFaults(t *testing.T) {
	const perSeed = 10
	faults := []lastingFault{
		destroyControl, destroyMajority, destroyWorker, breakDisk, fillDisks, moveControls,
		flipBits, flipBits, flipBitsWhileRunning, damageMajority, forgeValues, forgeValues,
	}
	total := 0
	forSeeds(t, 1, func(c *cluster) {
		c.start(3, 2)
		w := c.newWorkload()
		defer c.oracle.disrupt()()
		for i := range int64(perSeed) {
			checkWrite := w.writeRegister(i + 1)
			allowed := pick(c.random, faults)(w)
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
			checkWrite()
			total++
		}
	})
	t.Logf("%d faults", total)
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
	time.Sleep(outageTimeout)
	return []string{"node remove"}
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
