package simulation

import (
	"slices"
	"time"
)

// schedule says which faults a simulation injects, and how often.
type schedule struct {
	faults    []fault
	maxGap    time.Duration   // between the starts of two faults
	durations []time.Duration // a fault lasts for up to one of these
	latency   time.Duration   // the constant jitter on the links of the control nodes
}

// chooseSchedule returns the seed's schedule. Most schedules leave kinds of faults out, because one kind can hide the
// effects of another: a cluster that never has a leader runs nothing.
func (c *cluster) chooseSchedule() schedule {
	const s = time.Second
	all := []fault{
		isolateControl, isolateWorker, cutLink, splitNetwork, splitControls, delayPackets, resetConnections,
		crashProcess, crashKeeper, cutPower, tearWrites, slowDisks, slowOneDisk, hangDisk, fillDisk, failDisk, failHealthCheck,
	}
	switch c.seed % 8 {
	case 0: // contested elections
		return schedule{faults: []fault{isolateControl, splitControls, cutLink}, maxGap: 6 * s, durations: []time.Duration{5 * s}, latency: 150 * time.Millisecond}
	case 1: // a busy Raft log under a stable leader
		return schedule{faults: []fault{slowDisks, failHealthCheck}, maxGap: 3 * s, durations: []time.Duration{5 * s, 30 * s}}
	case 2: // faults that outlast the timeouts of jobs
		return schedule{faults: append(all, isolateWorker, isolateWorker), maxGap: 12 * s, durations: []time.Duration{5 * s, 20 * s, 90 * s}}
	case 3:
		return schedule{faults: all, maxGap: 3 * s, durations: []time.Duration{s, 4 * s, 20 * s}}
	case 4: // single faults that outlast writeBound
		faults := []fault{slowOneDisk, hangDisk, fillDisk, failDisk, isolateControl, cutLink, delayPackets}
		return schedule{faults: faults, maxGap: 60 * s, durations: []time.Duration{70 * s}}
	case 5:
		return schedule{faults: shuffled(c.random, all)[:4], maxGap: 3 * s, durations: []time.Duration{s, s, 4 * s, 25 * s}}
	}
	// Short faults that interrupt the recovery from earlier ones.
	return schedule{faults: shuffled(c.random, all)[:6], maxGap: s, durations: []time.Duration{s / 4, s / 4, s, 3 * s}}
}

// activeFault is a fault that waits for its repair.
type activeFault struct {
	number int
	end    time.Time
	repairs
}

// injectFaults follows a schedule for the given time, and then repairs everything. Faults overlap.
func (c *cluster) injectFaults(s schedule, length time.Duration) {
	if s.latency > 0 {
		for _, n := range c.controls {
			defer c.delay(n.node, s.latency).run()
		}
	}
	var active []activeFault
	for end := time.Now().Add(length); time.Now().Before(end) && !c.t.Failed(); {
		duration := upTo(c.random, pick(c.random, s.durations))
		if r := pick(c.random, s.faults)(c); len(r) > 0 {
			c.faults++
			c.event("that is fault %d, for %v", c.faults, duration.Round(time.Millisecond))
			active = append(active, activeFault{c.faults, time.Now().Add(duration), r})
			slices.SortFunc(active, func(a, b activeFault) int { return a.end.Compare(b.end) })
		}
		next := time.Now().Add(upTo(c.random, s.maxGap))
		for ; len(active) > 0 && active[0].end.Before(next); active = active[1:] {
			time.Sleep(time.Until(active[0].end))
			c.repair(active[0])
		}
		time.Sleep(time.Until(next))
	}
	for _, f := range active {
		c.repair(f)
	}
}

func (c *cluster) repair(f activeFault) {
	c.event("fault %d ends", f.number)
	f.run()
}
