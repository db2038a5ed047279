package scheduler

import "testing"

func TestBackfillBeforeReboot(t *testing.T) {
	for name, tc := range map[string]struct {
		running *Terms
		waiting Terms
		starts  bool
	}{
		"ends with the running job":      {&Terms{Limit: 50}, Terms{Limit: 50}, true},
		"ends later":                     {&Terms{Limit: 50}, Terms{Limit: 51}, false},
		"beside a job without a limit":   {&Terms{}, Terms{Limit: 100}, true},
		"is not short":                   {&Terms{Limit: 500}, Terms{Limit: 101}, false},
		"has no limit":                   {&Terms{}, Terms{}, false},
		"is a pipeline":                  {&Terms{}, Terms{Limit: 1, Pipeline: true}, false},
		"beside a pipeline, which moves": {&Terms{Limit: 500, Pipeline: true}, Terms{Limit: 1}, false},
		"on an idle node":                {nil, Terms{Limit: 1}, false},
	} {
		st, q, slice := NewState(), NewQueue(), Slice{Name: "0", Needs: Resources{MilliCPU: 1000}}
		st.SetNode(Node{Name: "n1", Capacity: Resources{MilliCPU: 2000}, Backfill: 100})
		if tc.running != nil {
			st.Use(Placed{Run: "running", Node: "n1", Slice: slice, Terms: tc.running})
		}
		q.Add(0, Group{Run: "waiting", Slices: []Slice{slice}, Terms: &tc.waiting}, true)
		if _, placed, unplaced := q.Pass(st); (len(placed) == 1) != tc.starts {
			t.Errorf("%s: placed %v, and left %v", name, placed, unplaced)
		}
	}
}
