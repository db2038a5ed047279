package runs

import (
	"context"
	"maps"
	"reflect"
	"slices"
	"sync"
	"time"

	"github.com/runink/runink/controlplane/barn"
	"github.com/runink/runink/controlplane/scheduler"
)

// policyAge is how often fair share and the order of waiting jobs are computed again.
const policyAge = 10 * time.Second

// readPolicy gives the scheduler the rules for jobs as they are at present.
func (p *placer) readPolicy(v barn.View, now time.Time) (err error) {
	policy := &scheduler.Policy{}
	if read := p.t.m.cfg.Directory.Policy; read != nil {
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

// warning is the attempt of a job that was told of its preemption.
type warning struct {
	epoch uint64
	until int64
}

// preempt ends the jobs that the last pass chose, and those whose grace time is over.
func (p *placer) preempt(ctx context.Context, v barn.View) error {
	var all []preemption
	for _, x := range p.why.preemptions() {
		st, err := p.t.m.tables.state(v, x.Run)
		if err != nil || len(st.Regions) == 0 {
			return err
		}
		why := "preempted by run " + x.For
		if x.Reclaim {
			why = "gave borrowed room back to run " + x.For
		}
		all = append(all, preemption{Run: x.Run, Epoch: st.Regions[0].Epoch, Grace: x.Grace, Cancel: x.Cancel, Why: why})
	}
	for _, run := range slices.Sorted(maps.Keys(p.warned)) {
		if w := p.warned[run]; w.until <= p.now {
			all = append(all, preemption{Run: run, Epoch: w.epoch, Why: "its grace time is over"})
		}
	}
	for _, x := range all {
		if err := p.t.m.propose(ctx, Principal, CmdPreempt, "", true, x, nil); err != nil {
			return err
		}
		delete(p.warned, x.Run)
	}
	return nil
}

// Queue is the leader's knowledge of the jobs that wait for room.
type Queue struct{ t *term }

// Queue returns it. It is empty on a replica that does not lead, or only just began to.
func (m *Manager) Queue() Queue {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.term == nil {
		return Queue{&term{m: m, why: newWaiting()}}
	}
	return Queue{m.term}
}

// Policy returns the rules that the scheduler used last.
func (q Queue) Policy() *scheduler.Policy {
	w := q.t.why
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.policy
}

// WaitOf is scheduler.Queue.WaitOf.
func (q Queue) WaitOf(run string) (scheduler.Wait, bool) {
	w := q.t.why
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.queue.WaitOf(run)
}

// forecast keeps the last result of scheduler.Forecast, which many users may ask for at once.
type forecast struct {
	mu     sync.Mutex
	starts map[string]int64
	index  uint64
	until  time.Time
}

// Forecast is scheduler.Forecast on a copy of the queue. The result is for reading only. It is reused while the state is the
// same, and otherwise for ten times as long as it took, so forecasts take at most a tenth of a processor.
func (q Queue) Forecast(v barn.View, more func() (map[string]int, error)) (map[string]int64, error) {
	f := &q.t.forecast
	f.mu.Lock()
	defer f.mu.Unlock()
	begin := time.Now()
	if late := begin.Sub(f.until); late < 0 || late < policyAge && f.index == v.Index() {
		return f.starts, nil
	}
	behind, err := more()
	if err != nil {
		return nil, err
	}
	p := &placer{t: q.t, why: newWaiting()}
	if err := p.load(v); err != nil {
		return nil, err
	}
	f.starts, f.index = scheduler.Forecast(p.st, p.why.queue, behind), v.Index()
	f.until = time.Now().Add(10 * time.Since(begin))
	return f.starts, nil
}
