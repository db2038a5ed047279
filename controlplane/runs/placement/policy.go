package placement

import (
	"context"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/runs/lifecycle"
	"github.com/runink/runink/controlplane/scheduler"
)

// policyAge is how often fair share and the order of waiting runs are computed again.
const policyAge = 10 * time.Second

// readPolicy gives the scheduler the rules of the queue as they are at present.
func (p *placer) readPolicy(v barn.View, now time.Time) (err error) {
	policy := &scheduler.Policy{}
	if read := p.cfg.Directory.Policy; read != nil {
		if policy, err = read(v, now); err != nil {
			return err
		}
	}
	for _, ns := range p.nodes {
		policy.CPUs += (ns.Capacity.MilliCPU + 999) / 1000
	}
	p.maintained = map[string]string{}
	for _, r := range policy.Reservations {
		if r.Maintenance && r.Start <= now.Unix() && now.Unix() < r.End {
			for _, node := range r.Nodes {
				p.maintained[node] = r.Name
			}
		}
	}
	p.policyRead, p.nextChange = now, policy.NextChange(now.Unix())
	if !reflect.DeepEqual(policy, p.policy) { // the record of decisions keeps each policy that the State is told
		p.policy = policy
		p.tell(func(st *scheduler.State) { st.SetPolicy(policy) })
	}
	if p.why != nil {
		p.why.aged(policy)
	}
	return nil
}

// advance brings the scheduler to the present time.
func (p *placer) advance(v barn.View, now time.Time) error {
	if seconds := now.Unix(); seconds != p.now {
		p.now = seconds
		p.tell(func(st *scheduler.State) { st.SetTime(seconds) })
	}
	changed := p.now >= p.nextChange
	if changed && p.why != nil {
		p.why.freed()
	}
	if changed || now.Sub(p.policyRead) >= policyAge {
		return p.readPolicy(v, now)
	}
	return nil
}

// alarm returns when time alone asks for the next pass.
func (p *placer) alarm() time.Time {
	at := min(p.policyRead.Add(policyAge).Unix()+1, p.nextChange)
	for _, w := range p.warned {
		at = min(at, w.until)
	}
	return time.Unix(at, 0)
}

// warning is an attempt that will be preempted when its grace time is over.
type warning struct {
	regionKey
	epoch uint64
	until int64
}

// preempt ends the regions that the last pass chose, and those whose grace time is over.
func (p *placer) preempt(ctx context.Context, v barn.View) error {
	for _, x := range p.why.preemptions() {
		st, err := p.cfg.Tables.State(v, x.Run)
		if err != nil || len(st.Regions) == 0 {
			return err
		}
		by, err := p.nameOf(v, x.For)
		if err != nil {
			return err
		}
		why := "preempted by " + by
		if x.Reclaim {
			why = "gave borrowed room back to " + by
		}
		cmd := lifecycle.Preemption{Run: x.Run, Region: x.Region, Epoch: st.Regions[x.Region].Epoch, Grace: x.Grace, Cancel: x.Cancel, Why: why}
		if err := p.cfg.Propose(ctx, lifecycle.CmdPreempt, true, cmd, nil); err != nil {
			return err
		}
	}
	for _, key := range slices.Sorted(maps.Keys(p.warned)) {
		w, ok := p.warned[key]
		if !ok || w.until > p.now {
			continue
		}
		cmd := lifecycle.Preemption{Run: w.run, Region: w.region, Epoch: w.epoch, Why: "its grace time is over"}
		if err := p.cfg.Propose(ctx, lifecycle.CmdPreempt, true, cmd, nil); err != nil {
			return err
		}
		maps.DeleteFunc(p.warned, func(_ string, other warning) bool { return other == w })
	}
	return nil
}

// nameOf names a run for the owner of what it preempts.
func (p *placer) nameOf(v barn.View, run string) (string, error) {
	st, err := p.cfg.Tables.State(v, run)
	if st.Program != nil {
		return fmt.Sprintf("run %s (job %d)", run, st.Program.Task), err
	}
	return "run " + run, err
}
