package differential

import (
	"strings"
	"testing"

	"github.com/runink/runink/tools/testenv"
)

// TestSQLStep gives the SQL of RUNINK_TRIALS trials, from RUNINK_SEED on, to the SQL step.
func TestSQLStep(t *testing.T) {
	testenv.Needs(t, "DuckDB")
	j, first := startRunner(t), testenv.Uint(t, "RUNINK_SEED", 1)
	answered, refused := 0, 0
	for seed := first; seed < first+testenv.Uint(t, "RUNINK_TRIALS", 40); seed++ {
		verdicts, err := j.runSQL(t.Context(), newTrial(seed, &shrinkState{}))
		if err != nil {
			t.Errorf("cannot run seed %d: %v", seed, err)
		}
		for _, v := range verdicts {
			if v.refusal == nil {
				answered++
			} else if refused++; !strings.Contains(v.refusal.Error(), "[E220]") && !strings.Contains(v.refusal.Error(), "reject row") {
				v.difference = v.refusal.Error()
			}
			if v.difference != "" {
				t.Errorf("RUNINK_SEED=%d RUNINK_TRIALS=1\n%s\n%s", seed, v.query, v.difference)
			}
		}
	}
	if t.Logf("%d queries were answered, and %d refused", answered, refused); refused > answered+10 {
		t.Error("too few queries have rows to compare")
	}
}
