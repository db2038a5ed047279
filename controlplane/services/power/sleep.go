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
	"github.com/runink/runink/controlplane/services/jobs"
	"github.com/runink/runink/controlplane/services/site"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/internal/slicesx"
)

const (
	pollInterval  = 2 * time.Second
	probeInterval = 10 * time.Minute
	// wakesPerMinute limits how many nodes are woken per minute, to protect the power supply and the server that
	// boots the nodes.
	wakesPerMinute = 20
)

// sleepController decides which workers sleep, for the duration of one leadership term. It records each phase in
// Barn before sending a command to the BMC, so the next leader can resume the phase.
type sleepController struct {
	*server
	machines map[string]*machine
	wakes    []time.Time // wake-ups in the last minute
	tasks    sync.WaitGroup
}

// machine is a node with a BMC.
type machine struct {
	record
	model.NodeState
	partitions           []*v1.Partition
	idleSince, lastProbe time.Time
	taskMu               sync.Mutex // held during an exchange with the machine's BMC
}

// Lead implements service.Leader. It paces its polling to use at most 5% of one CPU.
func (s *server) Lead(ctx context.Context) error {
	z := &sleepController{server: s}
	defer z.tasks.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for ctx.Err() == nil {
		began := time.Now()
		v, err := s.h.Barn.View(ctx, barn.Stale)
		if err != nil {
			return err
		}
		changes, err := z.planChanges(ctx, v)
		delay := max(s.h.TimeScale.Apply(pollInterval), 20*time.Since(began))
		for i := 0; err == nil && i < len(changes); i++ {
			err = s.proposePhase(ctx, changes[i])
		}
		if err != nil {
			return err
		}
		retry.Sleep(ctx, delay)
	}
	return nil
}

func (z *sleepController) planChanges(ctx context.Context, v barn.View) ([]phaseChange, error) {
	all, spare, err := z.loadMachines(v)
	if err != nil {
		return nil, err
	}
	var asleep, stopping []string
	for _, m := range all {
		z.startBMCTask(ctx, v, m)
		if m.Draining {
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
	needed, err := z.runs.Placement().NeededNodes(v, jobs.PendingWithoutRuns, append(stopping, asleep...), wakesPerMinute-len(z.wakes))
	if err != nil {
		return nil, err
	}
	return z.decide(all, needed, spare), nil
}

func (z *sleepController) decide(all []*machine, needed map[string]bool, spare map[string]int32) (changes []phaseChange) {
	for _, m := range all {
		required := slices.ContainsFunc(m.partitions, func(p *v1.Partition) bool { return spare[p.Name] < 0 || p.SleepAfterSeconds == 0 })
		switch {
		case m.Sleep.Phase == model.NodeAsleep && !m.Draining && (needed[m.Node] || required) && len(z.wakes) < wakesPerMinute:
			changes, z.wakes = append(changes, phaseChange{Node: m.Node, From: model.NodeAsleep, To: model.NodeWaking}), append(z.wakes, time.Now())
			adjustSpare(spare, m.partitions, 1)
		case m.maySleep(spare) && !needed[m.Node]:
			changes = append(changes, phaseChange{Node: m.Node, To: model.NodeStopping})
			adjustSpare(spare, m.partitions, -1)
		}
	}
	return changes
}

func adjustSpare(spare map[string]int32, partitions []*v1.Partition, nodes int32) {
	for _, p := range partitions {
		spare[p.Name] += nodes
	}
}

func (m *machine) maySleep(spare map[string]int32) bool {
	return !m.idleSince.IsZero() && m.BMC == "" && len(m.partitions) > 0 && !slices.ContainsFunc(m.partitions, func(p *v1.Partition) bool {
		return p.SleepAfterSeconds == 0 || spare[p.Name] <= 0 || time.Since(m.idleSince) < time.Duration(p.SleepAfterSeconds)*time.Second
	})
}

// loadMachines returns the machines sorted by name. spare holds, for each partition, the number of awake nodes above
// the partition's minimum.
func (z *sleepController) loadMachines(v barn.View) (all []*machine, spare map[string]int32, err error) {
	registered, err := records.List(v, "")
	if err != nil || len(registered) == 0 {
		return nil, nil, err
	}
	previous := z.machines
	z.machines, spare = map[string]*machine{}, map[string]int32{}
	for _, rec := range registered {
		z.machines[rec.Node] = previous[rec.Node]
		if previous[rec.Node] == nil {
			z.machines[rec.Node] = &machine{lastProbe: time.Now()}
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
	err = barn.Each(v, model.NodePrefix, func(key string, ns model.NodeState) error {
		name := key[len(model.NodePrefix):]
		labels := ns.AllLabels(name)
		nodePartitions := slicesx.Filter(partitions, func(p *v1.Partition) bool { return site.InPartition(p, labels) })
		if ns.ExclusionReason() == "" || ns.Sleep.Phase == model.NodeWaking {
			adjustSpare(spare, nodePartitions, 1)
		}
		m := z.machines[name]
		if m == nil {
			return nil
		}
		n, _, err := identity.ReadNode(v, name)
		if n.Control() || ns.IsSubmitHost() || ns.ExclusionReason() != "" || ns.IsDraining() || model.HasPlacedSlices(v, name) {
			m.idleSince = time.Time{}
		} else if m.idleSince.IsZero() || ns.NextAddress != m.NextAddress {
			// Every slice allocates an address, so a change of NextAddress reveals a slice that started and finished
			// between two polls.
			m.idleSince = time.Now()
		}
		m.NodeState, m.partitions, all = ns, nodePartitions, append(all, m)
		return err
	})
	return all, spare, err
}

// startBMCTask starts the BMC operation for a machine's phase, or a periodic probe. It does nothing if an operation
// is already running.
func (z *sleepController) startBMCTask(ctx context.Context, v barn.View, m *machine) {
	p := transition{z.server, m.record, m.Sleep}
	inTransition := p.Phase == model.NodeStopping || p.Phase == model.NodeWaking
	if !inTransition && time.Since(m.lastProbe) < z.h.TimeScale.Apply(probeInterval) || !m.taskMu.TryLock() {
		return
	}
	m.lastProbe = time.Now()
	z.tasks.Go(func() {
		defer m.taskMu.Unlock()
		if !inTransition {
			z.callStoredBMC(ctx, v, p.record, powerCommand{})
		} else if err := p.run(ctx); err != nil && ctx.Err() == nil {
			z.h.Log.Warn("sleep or wake transition failed, will retry", "node", p.Node, "err", err)
		}
	})
}
