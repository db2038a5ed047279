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

// policyRefreshInterval is how often fair share and the order of waiting runs are recomputed.
const policyRefreshInterval = 10 * time.Second

// readPolicy loads the current scheduling policy and passes it to the scheduler.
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
	p.inMaintenance = map[string]string{}
	for _, r := range policy.Reservations {
		if r.Maintenance && r.Start <= now.Unix() && now.Unix() < r.End {
			for _, node := range r.Nodes {
				p.inMaintenance[node] = r.Name
			}
		}
	}
	p.noteBudgets(policy.Budgets)
	p.policyRead, p.nextChange = now, policy.NextChange(now.Unix())
	if !reflect.DeepEqual(policy, p.policy) { // skip an unchanged policy, because the decision log keeps every policy that is set
		p.policy = policy
		p.update(func(st *scheduler.State) { st.SetPolicy(policy) })
	}
	if p.waiting != nil {
		p.waiting.setPolicy(policy)
	}
	return nil
}

// advance sets the scheduler's time to now and reloads the policy if it is due.
func (p *placer) advance(v barn.View, now time.Time) error {
	if seconds := now.Unix(); seconds != p.now {
		p.now = seconds
		p.update(func(st *scheduler.State) { st.SetTime(seconds) })
	}
	changed := p.now >= p.nextChange
	if changed && p.waiting != nil {
		p.waiting.invalidate()
	}
	if changed || now.Sub(p.policyRead) >= policyRefreshInterval {
		return p.readPolicy(v, now)
	}
	return nil
}

// nextDeadline returns when the next pass is due if no event arrives.
func (p *placer) nextDeadline() time.Time {
	deadline := min(p.policyRead.Add(policyRefreshInterval).Unix()+1, p.nextChange, p.waiting.nextChange())
	for _, w := range p.gracePeriods {
		deadline = min(deadline, w.until)
	}
	return time.Unix(deadline, 0)
}

// gracePeriod identifies an attempt that will be preempted when its grace period ends.
type gracePeriod struct {
	regionKey
	epoch uint64
	until int64
}

// preempt preempts the regions that the last pass selected and those whose grace period has ended.
func (p *placer) preempt(ctx context.Context, v barn.View) error {
	for _, x := range p.waiting.preemptions() {
		if p.isEnlarged(v, x.For) {
			continue
		}
		st, err := p.cfg.Tables.State(v, x.Run)
		if err != nil || len(st.Regions) == 0 {
			return err
		}
		preemptor, err := p.nameOf(v, x.For)
		if err != nil {
			return err
		}
		reason := "preempted by " + preemptor
		if x.Reclaim {
			reason = "borrowed capacity was reclaimed by " + preemptor
		}
		cmd := lifecycle.Preemption{Run: x.Run, Region: x.Region, Epoch: st.Regions[x.Region].Epoch, Grace: x.Grace, Cancel: x.Cancel, Reason: reason}
		if err := p.cfg.Propose(ctx, lifecycle.CmdPreempt, true, cmd, nil); err != nil {
			return err
		}
	}
	for _, key := range slices.Sorted(maps.Keys(p.gracePeriods)) {
		w, ok := p.gracePeriods[key]
		if !ok || w.until > p.now {
			continue
		}
		cmd := lifecycle.Preemption{Run: w.run, Region: w.region, Epoch: w.epoch, Reason: "its grace period ended"}
		if err := p.cfg.Propose(ctx, lifecycle.CmdPreempt, true, cmd, nil); err != nil {
			return err
		}
		maps.DeleteFunc(p.gracePeriods, func(_ string, other gracePeriod) bool { return other == w })
	}
	return nil
}

// nameOf describes the run that causes a preemption. The description is used in the message that the owner of the
// preempted run sees.
func (p *placer) nameOf(v barn.View, run string) (string, error) {
	st, err := p.cfg.Tables.State(v, run)
	if st.Program != nil {
		return fmt.Sprintf("run %s (job %d)", run, st.Program.Task), err
	}
	return "run " + run, err
}
