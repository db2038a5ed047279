package simulation

import (
	"slices"
	"time"

	"github.com/runink/runink/internal/node/nodecfg"
)

// A fault breaks something, and returns the steps that repair it. It returns none if it found nothing to break.
type fault func(*cluster) repairs

type repairs []func()

func (r repairs) run() {
	for _, repair := range r {
		repair()
	}
}

func (c *cluster) isLeader(n *controlNode) bool { return n.name == c.oracle.leader() }

func controlsAmong(nodes []*node) []*node {
	return slices.DeleteFunc(slices.Clone(nodes), func(n *node) bool { return n.config.Role != nodecfg.RoleControl })
}

// pickControl returns the leader half of the time.
func (c *cluster) pickControl() *controlNode {
	n := pick(c.random, c.controls)
	leader := slices.IndexFunc(c.controls, c.isLeader)
	if c.random.IntN(2) == 0 && leader >= 0 {
		return c.controls[leader]
	}
	return n
}

func (c *cluster) pickMachine() machine {
	return pick(c.random, []machine{c.pickControl(), pick(c.random, c.workers)})
}

// cut stops the traffic between two groups of nodes. A third of the cuts affect only one direction.
func (c *cluster) cut(from, to []*node) repairs {
	if c.random.IntN(2) == 0 {
		from, to = to, from
	}
	r := c.cutOneWay(from, to)
	if c.random.IntN(3) > 0 {
		r = append(r, c.cutOneWay(to, from)...)
	}
	return r
}

func (c *cluster) cutOneWay(from, to []*node) repairs {
	c.event("cut from %v to %v", from, to)
	minority := from
	if len(controlsAmong(to)) < len(controlsAmong(from)) {
		minority = to
	}
	r := repairs{c.oracle.disrupt(), c.oracle.impair(minority...)}
	for _, a := range from {
		for _, b := range to {
			r = append(r, c.network.Cut(a.address, b.address))
		}
	}
	return r
}

func (n *node) String() string { return n.name }

func isolateControl(c *cluster) repairs { return c.cut([]*node{c.pickControl().node}, c.nodes()) }

func isolateWorker(c *cluster) repairs {
	return c.cut([]*node{pick(c.random, c.workers).node}, c.nodes())
}

func cutLink(c *cluster) repairs {
	n := c.pickControl().node
	others := slices.DeleteFunc(c.nodes(), func(other *node) bool { return other == n })
	return c.cut([]*node{n}, []*node{pick(c.random, others)})
}

func splitNetwork(c *cluster) repairs {
	all := shuffled(c.random, c.nodes())
	return c.cut(all[:len(all)/2], all[len(all)/2:])
}

func delayPackets(c *cluster) repairs {
	n := c.pickMachine().base()
	return c.delay(n, pick(c.random, []time.Duration{20 * time.Millisecond, 200 * time.Millisecond, 2 * time.Second}))
}

func (c *cluster) delay(n *node, limit time.Duration) repairs {
	c.event("packets of %s are delayed by up to %v", n, limit)
	r := repairs{c.oracle.disrupt(), c.oracle.impair(n)}
	for _, other := range c.nodes() {
		r = append(r, c.network.Delay(n.address, other.address, limit), c.network.Delay(other.address, n.address, limit))
	}
	return r
}

// splitControls isolates all control nodes from each other, so that they are all candidates after the repair.
func splitControls(c *cluster) repairs {
	controls := c.nodes()[:len(c.controls)]
	return c.cutOneWay(controls, controls)
}

func resetConnections(c *cluster) repairs {
	n := c.pickMachine().base()
	c.event("the connections of %s are reset", n)
	r := repairs{c.oracle.disrupt(), c.oracle.impair(n)}
	c.network.Reset(n.address)
	return r
}

func crashProcess(c *cluster) repairs {
	m := c.pickMachine()
	if !m.base().isUp() {
		return nil
	}
	c.event("the process of %s crashes", m.base())
	r := repairs{c.oracle.disrupt(), c.oracle.impair(m.base()), m.startProcess}
	m.killProcess()
	return r
}

func crashKeeper(c *cluster) repairs {
	n := pick(c.random, c.workers)
	c.event("the keeper of %s crashes", n)
	n.keeper.crash()
	return repairs{c.oracle.disrupt()}
}

func cutPower(c *cluster) repairs { return c.switchOff(c.pickMachine()) }

func (c *cluster) switchOff(m machine) repairs {
	if !m.base().isUp() {
		return nil
	}
	c.event("%s loses power", m.base())
	r := repairs{c.oracle.disrupt(), c.oracle.impair(m.base()), m.powerOn}
	m.powerOff()
	return r
}

// tearWrites cuts the power of one or all control nodes while they wait for their disks.
func tearWrites(c *cluster) (r repairs) {
	victims := pick(c.random, [][]*controlNode{{c.pickControl()}, c.controls})
	defer c.slowDown(victims, time.Second).run()
	time.Sleep(time.Second)
	for _, n := range victims {
		r = append(r, c.switchOff(n)...)
	}
	return r
}

func (c *cluster) slowDown(nodes []*controlNode, delay time.Duration) (r repairs) {
	c.event("each sync on %v takes %v longer", nodes, delay)
	for _, n := range nodes {
		n.syncDelay.Add(int64(delay))
		r = append(r, c.oracle.impair(n.node), func() { n.syncDelay.Add(-int64(delay)) })
	}
	return r
}

// slowDisks slows all disks down, but not enough for the leader to resign.
func slowDisks(c *cluster) repairs {
	delay := pick(c.random, []time.Duration{300 * time.Millisecond, 1900 * time.Millisecond})
	if slices.ContainsFunc(c.controls, func(n *controlNode) bool { return n.syncDelay.Load() > 0 }) {
		return nil
	}
	return c.slowDown(c.controls, delay)
}

func slowOneDisk(c *cluster) repairs {
	return append(c.slowDown([]*controlNode{c.pickControl()}, upTo(c.random, 3*time.Second)), c.oracle.disrupt())
}

func hangDisk(c *cluster) repairs {
	return append(c.slowDown([]*controlNode{c.pickControl()}, 2*time.Second+upTo(c.random, 10*time.Second)), c.oracle.disrupt())
}

func fillDisk(c *cluster) repairs { return c.fill(c.pickControl()) }

func (c *cluster) fill(n *controlNode) repairs {
	c.event("the disk of %s is full", n)
	r := repairs{c.oracle.disrupt(), c.oracle.impair(n.node), func() { n.fillers.Add(-1) }}
	n.fillers.Add(1)
	return r
}

func failDisk(c *cluster) repairs { return c.failSyncs(c.pickControl()) }

func (c *cluster) failSyncs(n *controlNode) repairs {
	c.event("the disk of %s fails", n)
	n.defects.Add(1)
	return repairs{c.oracle.disrupt(), c.oracle.impair(n.node), func() { n.defects.Add(-1) }}
}

func failHealthCheck(c *cluster) repairs {
	n := pick(c.random, c.workers)
	c.event("%s is unhealthy", n)
	n.failedChecks.Add(1)
	return repairs{func() { n.failedChecks.Add(-1) }}
}
