package simulation

import (
	"fmt"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/tools/testcluster/inprocess"
	"github.com/runink/runink/tools/testenv"
)

// startForTasks starts a cluster whose herd has no quota.
func (c *cluster) startForTasks(controls, workers int) *workload {
	c.divided = &dividedRuns{listeners: map[string]netip.AddrPort{}}
	c.start(controls, workers)
	w := c.newWorkload()
	_, err := v1.NewHerdServiceClient(c.api).Put(c.t.Context(), &v1.PutHerdRequest{Herd: &v1.Herd{Name: herd}})
	c.must(err)
	return w
}

func (w *workload) submitDivided() string {
	bundle := w.upload(inprocess.BundleOf(w.t, sortPlan()))
	run, err := call(w.t.Context(), v1.NewRunServiceClient(w.api).Submit, &v1.SubmitRunRequest{Herd: herd, BundleDigest: bundle, Inputs: []*v1.RunInput{w.input}})
	w.must(err)
	return run.Id
}

// checkDivided checks that a run has committed each row once and in order, or else nothing. It reports whether the run
// has succeeded.
func (w *workload) checkDivided(id string) bool {
	run := w.awaitRun(id, "end", hasEnded)
	var want strings.Builder
	for n := 0; n < sourceFiles*rowsPerFile && run.State == "succeeded"; n++ {
		want.WriteString(rowOf(n))
	}
	if got := w.output(run); got != want.String() {
		w.violation("run %s is %s (%s), with the output %q", id, run.State, run.Reason, got)
	}
	w.event("run %s is %s (%s)", id, run.State, run.Reason)
	return run.State == "succeeded"
}

// A task that has crashed a worker could also crash the coordinator, and with it the whole run.
func TestTaskCrashesItsWorker(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	simulate(t, testenv.Uint(t, "RUNINK_SEED", 1), func(c *cluster) {
		w := c.startForTasks(1, 5)
		var fatal atomic.Int64 // one of the last files; 0 until a worker opens it
		c.divided.readTime = func(s *simSlice, role slicechan.Role, file int) time.Duration {
			switch isWorker := role == slicechan.RoleWorker; {
			case isWorker && file >= sourceFiles-5 && fatal.CompareAndSwap(0, int64(file)):
				time.Sleep(time.Second) // The coordinator learns that the task has started.
				s.crash()
			case file == 0 || int64(file) != fatal.Load():
			case isWorker:
				return time.Minute // slow enough for a speculative attempt
			default:
				c.violation("file %d crashed a worker, and the coordinator reads it although other workers run", file)
			}
			return 3 * time.Second
		}
		if !w.checkDivided(w.submitDivided()) || fatal.Load() == 0 {
			c.violation("the run did not succeed after the crash of a worker")
		}
		w.awaitIdle()
	})
}

// The coordinator crashes while the last file is being read. No other file is read again.
func TestTasksOutliveTheirCoordinator(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	simulate(t, testenv.Uint(t, "RUNINK_SEED", 1), func(c *cluster) {
		w := c.startForTasks(1, 4)
		var coordinator atomic.Pointer[simSlice]
		var crashed atomic.Bool
		c.divided.readTime = func(s *simSlice, role slicechan.Role, file int) time.Duration {
			if role == slicechan.RoleCoordinator {
				coordinator.Store(s)
			}
			switch isLast := file == sourceFiles-1; {
			case isLast && !crashed.Load():
				return time.Hour
			case !isLast && crashed.Load():
				c.violation("file %d is read again", file)
			}
			return 3 * time.Second
		}
		id := w.submitDivided()
		w.awaitRun(id, "save its tasks", func(r *v1.Run) bool {
			stages := r.GetScaling().GetStages()
			return len(stages) > 0 && stages[0].Saved == sourceFiles-1
		})
		coordinator.Load().crash()
		crashed.Store(true)
		if !w.checkDivided(id) {
			c.violation("the run did not succeed after the crash of its coordinator")
		}
		w.awaitIdle()
	})
}

// TestTasksUnderFaults runs RUNINK_SEEDS simulations, with consecutive seeds from RUNINK_SEED. A run may use up its
// attempts during the faults, but never commits wrong rows.
//
//test:covers pipeline/tasks controlplane/runs agent
func TestTasksUnderFaults(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	first := testenv.Uint(t, "RUNINK_SEED", 2)
	for seed := first; seed < first+testenv.Uint(t, "RUNINK_SEEDS", 2); seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			simulate(t, seed, func(c *cluster) {
				w, schedule := c.startForTasks(3, 4), c.chooseSchedule()
				var readByWorkers atomic.Int64
				c.divided.readTime = func(_ *simSlice, role slicechan.Role, file int) time.Duration {
					if role == slicechan.RoleWorker {
						readByWorkers.Add(1)
					}
					return time.Duration(1+file*file%7) * time.Second
				}
				succeeded := 0
				for range 2 {
					id := w.submitDivided()
					c.injectFaults(schedule, 45*time.Second)
					c.awaitHealthy()
					if w.checkDivided(id) {
						succeeded++
					}
				}
				if !w.checkDivided(w.submitDivided()) || readByWorkers.Load() == 0 {
					c.violation("after the faults, a run has failed or has had no workers")
				}
				w.awaitIdle()
				t.Logf("%d faults; %d of 2 runs succeeded under them; workers read %d files", c.faults, succeeded, readByWorkers.Load())
			})
		})
	}
}
