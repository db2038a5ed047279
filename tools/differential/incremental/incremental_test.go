package incremental

import (
	"errors"
	"fmt"
	"os/exec"
	"path/filepath"
	"reflect"
	"testing"

	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testenv"
)

const (
	root      = "../../.."
	outputDir = "build/incremental"
)

func startRunner(t *testing.T) *runner {
	t.Helper()
	server := servers.StartPostgres(t)
	// The directory is kept, so that unchanged binaries are not linked again.
	bin, err := filepath.Abs(filepath.Join(root, outputDir, "bin"))
	if err != nil {
		t.Fatal(err)
	}
	build := exec.CommandContext(t.Context(), "go", "build", "-ldflags=-s -w", "-o", bin+"/", "./cmd/runink", "./cmd/runink-connect-postgres")
	build.Dir = root
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	return &runner{server: server, runink: filepath.Join(bin, "runink"), dir: t.TempDir()}
}

// TestAgainstPostgres runs at least RUNINK_CASES queries, in trials with consecutive seeds starting at RUNINK_SEED. It
// stops after RUNINK_DIFFERENCES failed trials.
func TestAgainstPostgres(t *testing.T) {
	runTrials(t, newTrial, testenv.Uint(t, "RUNINK_CASES", 2*queriesPerTrial))
}

// TestBadValues runs one case for each trial of TestAgainstPostgres, because its own trials have only a few cases.
func TestBadValues(t *testing.T) {
	runTrials(t, newTrialWithBadValues, testenv.Uint(t, "RUNINK_CASES", 5*queriesPerTrial)/queriesPerTrial)
}

func runTrials(t *testing.T, newTrial func(seed uint64) trial, wanted uint64) {
	r := startRunner(t)
	maxFailures := testenv.Uint(t, "RUNINK_DIFFERENCES", 3)
	var cases, failures uint64
	for seed := testenv.Uint(t, "RUNINK_SEED", 2); cases < wanted && failures < maxFailures; seed++ {
		full := newTrial(seed)
		cases += uint64(len(full.queries))
		err := r.run(t.Context(), full)
		if err == nil {
			continue
		}
		failures++
		t.Errorf("make soak-changes SEED=%d CASES=%d: %.5000s", seed, queriesPerTrial, err)
		shrinker := *r // Its runs do not count.
		small, err := shrinker.shrink(t.Context(), full, err)
		dir := filepath.Join(outputDir, fmt.Sprint(seed))
		t.Logf("shrunk to %d queries and %d transactions in %s: %.5000s", len(small.queries), len(small.history), dir, err)
		if err := small.save(filepath.Join(root, dir)); err != nil {
			t.Fatal(err)
		}
	}
	t.Logf("%d cases, %d kills, %d failures at bad values, %d published states, %d rows compared", cases, r.kills, r.failures, r.states, r.rows)
}

// The pipeline's step differs from the reference query only while the table has a certain row.
func TestTransientErrorIsFound(t *testing.T) {
	in := &relation{name: "r1", sql: "SELECT n AS a FROM $1", inputs: []*relation{{name: "clock"}}}
	wrong := &relation{name: "r2", sql: "SELECT a FROM $1", step: `"filter", where="a != 2"`, separate: true, inputs: []*relation{in}}
	err := startRunner(t).run(t.Context(), trial{
		setup:   newTrial(1).setup,
		history: []transaction{{then: awaitSink}, {then: awaitSink}, {then: awaitSink}},
		queries: []query{{name: "q", root: wrong, columns: []string{"a"}}},
	})
	if found, ok := errors.AsType[*wrongResult](err); !ok || found.transaction != 2 {
		t.Fatalf("got %v, want a wrong result after transaction 2", err)
	}
}

func TestSeedDeterminesTrial(t *testing.T) {
	if first := newTrial(7); !reflect.DeepEqual(first, newTrial(7)) || reflect.DeepEqual(first, newTrial(8)) {
		t.Error("trials must be equal exactly if their seeds are")
	}
}

// A table is empty at the last checkpoint before a kill, and has rows and another column when the run starts again.
func TestEmptyTableSurvivesRestart(t *testing.T) {
	counted := &relation{name: "r", sql: "SELECT count(id) AS a FROM $1", inputs: []*relation{{name: "late"}}}
	if err := startRunner(t).run(t.Context(), trial{
		setup: append(newTrial(1).setup, "CREATE TABLE late (id int PRIMARY KEY)"),
		history: []transaction{
			{then: awaitSink}, {then: kill, statements: []string{"ALTER TABLE late ADD note text"}}, {statements: []string{"INSERT INTO late VALUES (1)"}},
		},
		queries: []query{{name: "q", root: counted, columns: []string{"a"}}},
	}); err != nil {
		t.Fatal(err)
	}
}
