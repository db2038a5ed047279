package power

import (
	"context"
	"slices"
	"sync"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/identity"
	"github.com/runink/runink/controlplane/runs/model"
	"github.com/runink/runink/controlplane/service"
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/controlplane/services/site"
)

const (
	lookEvery  = 2 * time.Second
	probeEvery = 10 * time.Minute
	// wakesPerMinute spares the power supply and the server that boots the nodes.
	wakesPerMinute = 20
)

// sleeper decides which workers sleep, during one leadership. A phase is on record before the BMC gets its order, so the next
// leader goes on with it.
type sleeper struct {
	*server
	machines map[string]*machine
	wakes    []time.Time // of the last minute
	tasks    sync.WaitGroup
}

// machine is a node with a BMC.
type machine struct {
	record
	model.NodeState
	partitions   []*v1.Partition
	idle, probed time.Time
	task         sync.Mutex // held while its BMC is talked to
}

// Lead implements service.Leader. It takes at most a twentieth of a processor.
func (s *server) Lead(ctx context.Context) error {
	z := &sleeper{server: s}
	defer z.tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for ctx.Err() == nil {
		began := time.Now()
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		changes, err := z.look(ctx, v)
		pause := max(s.h.Scaled(lookEvery), 20*time.Since(began))
		for i := 0; err == nil && i < len(changes); i++ {
			err = s.change(ctx, changes[i])
		}
		if err != nil {
			return err
		}
		service.Wait(ctx, pause)
	}
	return nil
}

func (z *sleeper) look(ctx context.Context, v barn.View) ([]phaseChange, error) {
	all, spare, err := z.read(v)
	if err != nil {
		return nil, err
	}
	var asleep, stopping []string
	for _, m := range all {
		if z.attend(ctx, v, m); m.Draining {
			continue
		}
		switch m.Sleep.Phase {
		case model.NodeAsleep:
			asleep = append(asleep, m.Node)
		case model.NodeStopping:
			stopping = append(stopping, m.Node)
		}
	}
	if len(asleep) == 0 && !slices.ContainsFunc(all, func(m *machine) bool { return m.maySleep(spare) }) {
		return nil, nil
	}
	z.wakes = slices.DeleteFunc(z.wakes, func(at time.Time) bool { return time.Since(at) > time.Minute })
	needed, err := z.runs.Placement().Needed(v, jobs.WithoutRuns, append(stopping, asleep...), wakesPerMinute-len(z.wakes))
	if err != nil {
		return nil, err
	}
	return z.decide(all, needed, spare), nil
}

func (z *sleeper) decide(all []*machine, needed map[string]bool, spare map[string]int32) (changes []phaseChange) {
	for _, m := range all {
		missed := slices.ContainsFunc(m.partitions, func(p *v1.Partition) bool { return spare[p.Name] < 0 || p.SleepAfterSeconds == 0 })
		switch {
		case m.Sleep.Phase == model.NodeAsleep && !m.Draining && (needed[m.Node] || missed) && len(z.wakes) < wakesPerMinute:
			changes, z.wakes = append(changes, phaseChange{Node: m.Node, From: model.NodeAsleep, To: model.NodeWaking}), append(z.wakes, time.Now())
			count(spare, m.partitions, 1)
		case m.maySleep(spare) && !needed[m.Node]:
			changes = append(changes, phaseChange{Node: m.Node, To: model.NodeStopping})
			count(spare, m.partitions, -1)
		}
	}
	return changes
}

func count(spare map[string]int32, partitions []*v1.Partition, nodes int32) {
	for _, p := range partitions {
		spare[p.Name] += nodes
	}
}

func (m *machine) maySleep(spare map[string]int32) bool {
	return !m.idle.IsZero() && m.BMC == "" && len(m.partitions) > 0 && !slices.ContainsFunc(m.partitions, func(p *v1.Partition) bool {
		return p.SleepAfterSeconds == 0 || spare[p.Name] <= 0 || time.Since(m.idle) < time.Duration(p.SleepAfterSeconds)*time.Second
	})
}

// read returns the machines by name, and how many more nodes each partition has awake than it must.
func (z *sleeper) read(v barn.View) (all []*machine, spare map[string]int32, err error) {
	known, err := records.List(v, "")
	if err != nil || len(known) == 0 {
		return nil, nil, err
	}
	before := z.machines
	z.machines, spare = map[string]*machine{}, map[string]int32{}
	for _, rec := range known {
		if z.machines[rec.Node] = before[rec.Node]; before[rec.Node] == nil {
			z.machines[rec.Node] = &machine{probed: time.Now()}
		}
		z.machines[rec.Node].record = rec
	}
	partitions, err := site.Partitions(v)
	if err != nil {
		return nil, nil, err
	}
	for _, p := range partitions {
		spare[p.Name] = -p.KeepAwake
	}
	err = model.Each(v, model.NodePrefix, func(key string, ns model.NodeState) error {
		name := key[len(model.NodePrefix):]
		labels := ns.AllLabels(name)
		its := slices.DeleteFunc(slices.Clone(partitions), func(p *v1.Partition) bool { return !site.InPartition(p, labels) })
		if ns.Excluded() == "" || ns.Sleep.Phase == model.NodeWaking {
			count(spare, its, 1)
		}
		m := z.machines[name]
		if m == nil {
			return nil
		}
		n, _, err := identity.ReadNode(v, name)
		if n.Control() || ns.Submits() || ns.Excluded() != "" || model.Busy(v, name) {
			m.idle = time.Time{}
		} else if m.idle.IsZero() || ns.NextAddress != m.NextAddress { // Each slice takes an address, however short it is.
			m.idle = time.Now()
		}
		m.NodeState, m.partitions, all = ns, its, append(all, m)
		return err
	})
	return all, spare, err
}

// attend starts what a machine's phase asks of its BMC, unless that is under way.
func (z *sleeper) attend(ctx context.Context, v barn.View, m *machine) {
	p := passage{z.server, m.record, m.Sleep}
	moves := p.Phase == model.NodeStopping || p.Phase == model.NodeWaking
	if !moves && time.Since(m.probed) < z.h.Scaled(probeEvery) || !m.task.TryLock() {
		return
	}
	m.probed = time.Now()
	z.tasks.Go(func() {
		defer m.task.Unlock()
		if !moves {
			z.askRecorded(ctx, v, p.record, order{})
		} else if err := p.follow(ctx); err != nil && ctx.Err() == nil {
			z.h.Log.Warn("the sleep of a node is held up; will try again", "node", p.Node, "err", err)
		}
	})
}
