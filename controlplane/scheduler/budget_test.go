package scheduler

import (
	"fmt"
	"testing"
)

func TestOnePassDoesNotOverspendABudget(t *testing.T) {
	const now = 2_000_000_000
	gpus := func(n int64) Resources {
		return Resources{MilliCPU: 900 * n, Named: NamedOf(map[string]int64{"gpu": n})}
	}
	for name, want := range map[string]int{"lab": 2, "ada@lab": 2, "qos=long": 2, "bob@lab": 4} {
		st := NewState()
		st.SetTime(now)
		st.SetNode(Node{Name: "n1", Capacity: gpus(8)})
		st.SetPolicy(&Policy{Budgets: Budgets{At: now, Balances: map[string]Billed{name: {Unlimited, 250 * 1000}}}})
		terms, slice := &Terms{User: "ada", QOS: "long", CPUs: 1, Limit: 100}, Slice{Name: FirstJobSlice, Needs: gpus(1)}
		st.Use(Placed{Run: "half done", Herd: "lab", Node: "n1", Slice: slice, Terms: terms, Started: now - 50})
		var groups []Group
		for i := range 4 {
			groups = append(groups, Group{Run: fmt.Sprint(i), Herd: "lab", Slices: []Slice{slice}, Terms: terms})
		}
		if placed, unplaced := Place(st, groups); len(placed) != want {
			t.Errorf("budget %s: placed %d jobs, want %d: %v", name, len(placed), want, unplaced)
		}
	}
}
