package scheduler

import (
	"reflect"
	"slices"
	"testing"
)

// workerCluster has the nodes a to d with one CPU each. Run "r" of herd "h" has a worker that fills each of them.
func workerCluster() (*State, *Pool) {
	st := NewState()
	st.SetTime(1000)
	st.SetPolicy(&Policy{QOS: map[string]QOS{"high": {Class: Class{Tier: 1}}, "low": {Class: Class{Preempt: "requeue"}}}})
	pool := &Pool{Run: "r", Herd: "h", Slice: Slice{Needs: Resources{MilliCPU: 1000}}, Want: 4, Avoid: map[string]bool{}}
	for _, name := range []string{"a", "b", "c", "d"} {
		st.SetNode(Node{Name: name, Capacity: Resources{MilliCPU: 1000}})
		st.Use(AsWorker(Placed{Run: "r", Herd: "h", Node: name, Slice: Slice{Name: name, Needs: pool.Slice.Needs}, Started: 900}))
		pool.Workers, pool.Avoid[name] = append(pool.Workers, name), true
	}
	return st, pool
}

func TestBalance(t *testing.T) {
	oneCPU := Slice{Name: "s", Needs: Resources{MilliCPU: 1000}}
	for name, test := range map[string]struct {
		change  func(*State)
		waiting []Slice
		rival   *Pool
		stop    []string
	}{
		"nothing waits":           {},
		"a group needs two nodes": {waiting: []Slice{oneCPU, {Name: "t", Needs: oneCPU.Needs}}, stop: []string{"a", "b"}},
		"a group can never fit":   {waiting: []Slice{{Name: "s", Needs: Resources{MilliCPU: 1001}}}},
		"a group fits elsewhere":  {waiting: []Slice{oneCPU}, change: func(st *State) { st.SetNode(Node{Name: "e", Capacity: oneCPU.Needs}) }},
		"the quota shrinks":       {change: func(st *State) { st.SetHerd("h", Resources{MilliCPU: 2500}) }, stop: []string{"c", "d"}},
		"another run has none":    {rival: &Pool{Run: "s", Herd: "g", Slice: oneCPU, Want: 4}, stop: []string{"d"}},
		"its quota is the limit":  {rival: &Pool{Run: "s", Herd: "g", Slice: oneCPU, Want: 4}, change: func(st *State) { st.SetHerd("g", Resources{MilliCPU: 500}) }},
	} {
		t.Run(name, func(t *testing.T) {
			st, pool := workerCluster()
			q, pools := NewQueue(), []*Pool{pool}
			if test.change != nil {
				test.change(st)
			}
			if test.waiting != nil {
				q.Add(0, Group{Run: "waiting", Herd: "g", Slices: test.waiting}, true)
			}
			if test.rival != nil {
				pools = append(pools, test.rival)
			}
			before := st.Input()
			q.Balance(st, pools, nil)
			if !slices.Equal(pool.Stop, test.stop) || len(pool.Add) > 0 {
				t.Errorf("stops %v and adds %v, want it to stop %v", pool.Stop, pool.Add, test.stop)
			}
			if after := st.Input(); !reflect.DeepEqual(before, after) {
				t.Errorf("Balance changed the State from %+v to %+v", before, after)
			}
		})
	}
}

func TestPoolsConvergeOnEqualShares(t *testing.T) {
	st, first := workerCluster()
	second := &Pool{Run: "s", Herd: "h", Slice: first.Slice, Want: 4, Avoid: map[string]bool{}}
	changes := 0
	for range 10 {
		NewQueue().Balance(st, []*Pool{first, second}, nil)
		for _, p := range []*Pool{first, second} {
			for _, name := range p.Stop {
				st.Release(p.Run, name)
				p.Workers, p.Avoid[name] = slices.DeleteFunc(p.Workers, func(w string) bool { return w == name }), false
			}
			for _, name := range p.Add {
				st.Use(AsWorker(Placed{Run: p.Run, Herd: p.Herd, Node: name, Slice: Slice{Name: name, Needs: p.Slice.Needs}}))
				p.Workers, p.Avoid[name] = append(p.Workers, name), true
			}
			changes += len(p.Stop) + len(p.Add)
			p.Stop, p.Add = nil, nil
		}
	}
	if len(first.Workers) != 2 || len(second.Workers) != 2 || changes != 4 {
		t.Errorf("the pools have %v and %v after %d changes; want two each after 4", first.Workers, second.Workers, changes)
	}
}

func TestWorkersGoBeforePreemption(t *testing.T) {
	st, pool := workerCluster()
	st.Release("r", "a")
	pool.Workers, pool.Want = pool.Workers[1:], 0
	st.Use(Placed{Run: "victim", Herd: "g", Node: "a", Slice: pool.Slice, Terms: &Terms{Pipeline: true, QOS: "low"}, Started: 999})
	q := NewQueue()
	q.Add(0, Group{Run: "urgent", Herd: "g", Slices: []Slice{pool.Slice}, Terms: &Terms{QOS: "high", CPUs: 1}}, true)
	q.Balance(st, []*Pool{pool}, nil)
	q.Pass(st)
	if len(pool.Stop) != 1 || len(q.Preemptions()) > 0 {
		t.Errorf("stops the workers %v and preempts %v; want one worker and no run", pool.Stop, q.Preemptions())
	}
}

func TestNewWorkersPreferTheNodesThatHoldTheInput(t *testing.T) {
	st := NewState()
	for _, name := range []string{"a", "b", "c", "d"} {
		st.SetNode(Node{Name: name, Capacity: Resources{MilliCPU: 1000}})
	}
	pool := &Pool{Run: "r", Herd: "h", Slice: Slice{Needs: Resources{MilliCPU: 1000}, Prefer: []string{"d", "gone", "b"}}, Want: 2, Avoid: map[string]bool{}}
	if NewQueue().Balance(st, []*Pool{pool}, nil); !slices.Equal(slices.Sorted(slices.Values(pool.Add)), []string{"b", "d"}) {
		t.Errorf("adds workers on %v, want b and d", pool.Add)
	}
}
