//go:build cluster

package processes

import (
	"cmp"
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// outageTimeout is the timeout of the partitions "all" and "fenced". Outages last at least three times as long.
const outageTimeout = 20 * time.Second

func (s *jobSite) shortenOutageTimeouts() {
	for name, policy := range map[string]string{"all": "continue", "fenced": "fence"} {
		s.mustRun("partition", "put", name, "--nodes-with", "compute", "--cpu-share", "0.1", "--memory-per-cpu", "64Mi",
			"--outage-policy", policy, "--outage-timeout", outageTimeout.String())
	}
}

// awaitFiles waits for files in the shared home directory. Unlike a shell, it needs no leader.
func (s *jobSite) awaitFiles(t *testing.T, names ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	for _, name := range names {
		wait.For(ctx, t, "the file "+name, func() error {
			if found, err := filepath.Glob(s.root + "/home/*/" + name); err != nil || len(found) > 0 {
				return err
			}
			return os.ErrNotExist
		})
	}
}

// announce lets the jobs continue that wait with untilEvent.
func (s *jobSite) announce(t *testing.T, event string) {
	t.Helper()
	noError(t, os.WriteFile(s.root+"/home/"+event, nil, 0o644))
}

func untilEvent(event string) string { return "until test -e ../" + event + "; do sleep 0.2; done" }

//test:covers agent controlplane/runs controlplane/services/jobs slice/keeper internal/slurm internal/node/fence
func TestJobsWithoutControlPlane(t *testing.T) {
	s := newJobSite(t.Context(), t)
	s.shortenOutageTimeouts()
	steps, ends, limited, fenced, login := s.shell(t), s.shell(t), s.shell(t), s.shell(t), s.shell(t)
	steps(`sbatch --parsable -p all -N2 -o out --wrap 'srun sh -c "touch up.\$SLURM_PROCID; `+untilEvent("down")+`; echo first"
		srun echo second; touch stepped; `+untilEvent("back")+`' >id; await 'ls up.0 up.1'`, "")
	ends(`sbatch --parsable -p all -N2 --wrap 'srun touch up; `+untilEvent("down")+`; srun true; touch ended; exit 3' >id; await 'ls up'`, "")
	fenced(`sbatch --parsable -p fenced --wrap 'touch up; test -n "$SLURM_RESTART_COUNT" || sleep 999' >id; await 'ls up'`, "")
	// The scripts end early. Their second nodes are fenced later, because no leader stops them.
	succeeds, fails := s.shell(t), s.shell(t)
	endsEarly := `sbatch --parsable -p fenced -N2 -x n2 --wrap 'touch up; ` + untilEvent("early") + `; srun true; exit $CODE' >id; await 'ls up'`
	succeeds("CODE=0 "+endsEarly, "")
	fails("CODE=3 "+endsEarly, "")
	login(`{ srun -Q -t 1 -J prints sh -c 'touch up; `+untilEvent("down")+`; seq 50000; touch printed' | wc -l; touch done.srun; } >srun.out 2>&1 </dev/null &
		{ salloc -Q -p all sh -c 'touch held; `+untilEvent("down")+`; srun echo step'; echo $?; touch done.salloc; } >salloc.out 2>&1 </dev/null &
		await 'ls up held'`, "")
	// Rank 0 waits in MPI_Init when the outage begins, so the ranks find each other and communicate without a leader.
	mpi := s.shell(t)
	mpi(`export OMPI_MCA_mpi_yield_when_idle=1; sbatch --parsable -p all -N2 -x n2 --mem 256M -o out --wrap 'srun sh -c "touch up.\$SLURM_PROCID
		test \$SLURM_PROCID = 0 || `+untilEvent("late")+`; exec NPopenmpi -i -u 1000 -n 2 -o np.out"; touch exchanged' >id; await 'ls up.0 up.1'`, "")
	limited(`sbatch --parsable -t 2 --wrap 'trap "touch expired; exit" TERM; touch up; sleep 999 & wait' >id; await 'ls up'`, "")

	control := s.c.Nodes[0]
	noError(t, control.Signal(namespaces.Server, syscall.SIGKILL))
	s.announce(t, "early")
	s.restartAgent(t)
	s.announce(t, "down")
	s.awaitFiles(t, "stepped", "ended", "printed", "expired")
	s.announce(t, "late")
	s.awaitFiles(t, "exchanged")
	noError(t, control.Start(namespaces.Server))
	s.announce(t, "back")

	const attempts = `sacct -nXPD -o state -j $(cat id)`
	const stepStates = `sacct -nP -o jobid,state -j $(cat id) | grep -o '\.[0-9]|.*'`
	t.Run("steps continue and start", func(*testing.T) {
		steps(jobEnded+attempts+`; cat out; `+stepStates, `COMPLETED\|0:0\nCOMPLETED\nfirst\nfirst\nsecond\nsecond\n.0\|COMPLETED\n.1\|COMPLETED`)
	})
	t.Run("accounting has the true end", func(*testing.T) {
		ends(jobEnded+stepStates+`; late=$(($(date +%s -d $(sacct -nXP -o end -j $(cat id))) - $(date +%s -r ended))); test $late -ge -1 -a $late -lt 30 || echo $late`,
			`FAILED\|3:0\n.0\|COMPLETED\n.1\|COMPLETED`)
	})
	t.Run("MPI", func(*testing.T) { mpi(jobEnded+`grep -c 'Integrity check passed' out`, `COMPLETED\|0:0\n\d\d`) })
	t.Run("the node enforces the time limit", func(*testing.T) { limited(jobEnded, `TIMEOUT.*`) })
	t.Run("a fenced job starts again", func(*testing.T) { fenced(jobEnded+attempts, `COMPLETED\|0:0\nNODE_FAIL\nCOMPLETED`) })
	t.Run("srun and salloc on the login node wait", func(*testing.T) {
		login(`await 'ls done.srun done.salloc'; tail -n1 srun.out; tail -n2 salloc.out`, `50000\nstep\n0`)
		login(`await 'sacct -nX --name prints | grep COMPLETED'; for end in $(sacct -nP -o end --name prints); do
			echo $(($(date +%s -d $end) - $(date +%s -r printed) < 30)); done | sort -u`, "1")
	})
	t.Run("the script's result outlasts the fencing of an idle node", func(*testing.T) {
		succeeds(jobEnded+attempts, `COMPLETED\|0:0\nCOMPLETED`)
		fails(jobEnded+attempts, `FAILED\|3:0\nFAILED`)
	})
}

//test:covers agent controlplane/runs controlplane/services/jobs slice/keeper internal/node/fence
func TestJobsOnSilentNode(t *testing.T) {
	s := newJobSite(t.Context(), t)
	s.shortenOutageTimeouts()
	if out := s.mustRun("partition", "put", "patient", "--nodes-with", "compute", "--cpu-share", "0.1", "--memory-per-cpu", "64Mi"); !strings.Contains(out, "continue") {
		t.Errorf("a new partition is shown with another policy:\n%s", out)
	}
	continues, fenced, patient := s.shell(t), s.shell(t), s.shell(t)
	// The first attempt holds a lock for as long as it lives, and the second reports whether it is free.
	const submit = `sbatch --parsable -x n2 --wrap 'if test -n "$SLURM_RESTART_COUNT"; then flock -n lock echo alone >second; exit 0; fi
		trap "touch warned" TERM; exec 9>lock; flock 9; touch up; sleep 65; touch outlived; sleep 999 & wait' >id -p `
	s.mustRun("node", "drain", "n3", "--reason", "the jobs start on n4")
	patient(`sbatch --parsable -p patient -w n4 --wrap 'echo started >>up; `+untilEvent("back")+`' >id; await 'ls up'`, "")
	fenced(submit+`fenced; await 'ls up'`, "")
	continues(submit+`all; await 'ls up'`, "")
	s.mustRun("node", "resume", "n3")
	// A running attempt keeps its policy.
	s.mustRun("partition", "put", "patient", "--nodes-with", "compute", "--outage-policy", "fence", "--outage-timeout", "1s")
	silent := s.hosts[2]
	noError(t, silent.Plug(false))

	fenced(jobEnded+`cat second`, `COMPLETED\|0:0\nalone`)
	continues(jobEnded+`cat second; await 'ls outlived'`, `COMPLETED\|0:0`)
	patient(`squeue -ho %T -j $(cat id)`, "RUNNING")
	noError(t, silent.Plug(true))
	continues(`sbatch -QW -p all -w n4 --wrap 'flock -n lock true' && test ! -e warned`, "")
	s.announce(t, "back")
	patient(jobEnded+`cat up`, `COMPLETED\|0:0\nstarted`)
}

// An operator wrongly believes that a silent node is dead.
//
//test:covers agent controlplane/runs controlplane/services/nodes internal/apiclient
func TestRemovedNodeKillsItsJobs(t *testing.T) {
	s := newJobSite(t.Context(), t)
	user := s.shell(t)
	s.mustRun("node", "drain", "n3", "--reason", "the job starts on n4")
	user(`sbatch --parsable -p all -x n2 --wrap 'test -n "$SLURM_RESTART_COUNT" || flock lock sh -c "touch up; sleep 999"' >id; await 'ls up'`, "")
	s.mustRun("node", "resume", "n3")
	declareDown := []string{"node", "drain", "n4", "--down", "--reason", "dead"}
	if _, err := s.c.Run(t.Context(), declareDown...); err == nil || !strings.Contains(err.Error(), "not lost") {
		t.Errorf("a healthy node was declared down: %v", err)
	}
	silent := s.hosts[2]
	noError(t, silent.Plug(false))
	user(`await 'sinfo -hn n4 -p all -o %t | grep -Fx "mix*"'`, "")
	s.mustRun(declareDown...)
	user(jobEnded+`! flock -n lock true && { { flock lock touch killed; } >/dev/null 2>&1 </dev/null & }`, `COMPLETED\|0:0`)
	s.mustRun("node", "remove", "n4")
	noError(t, silent.Plug(true))
	s.awaitFiles(t, "killed")
}

// The quorum is lost in the middle of a shuffle, for longer than the timeouts between slices. RUNINK_OUTAGE sets
// another duration.
//
//test:covers agent slice/keeper internal/pause pipeline/tasks pipeline/runtime
func TestQueryWithoutQuorum(t *testing.T) {
	outage, err := time.ParseDuration(cmp.Or(os.Getenv("RUNINK_OUTAGE"), "1m"))
	noError(t, err)
	ctx := t.Context()
	l := newLake(ctx, t)
	id, coordinator, _ := l.halfway(ctx)
	before := stageNamed(l.await(ctx, id, "its stages", func(*v1.Run) bool { return true }), "read lineitem").GetRetries()
	for _, n := range l.c.Nodes[:2] {
		l.must(n.Signal(namespaces.Server, syscall.SIGKILL))
	}
	l.must(retry.Sleep(ctx, outage))
	for _, n := range l.c.Nodes[:2] {
		l.must(n.Start(namespaces.Server))
	}
	// The one task whose request was held may time out.
	if run, restarts := l.finish(ctx, id); restarts != 0 || stageNamed(run, "read lineitem").GetRetries() > before+1 {
		t.Errorf("the run repeated finished work:\n%s", l.describeRun(id))
	}
	if log, err := os.ReadFile(coordinator.Log(namespaces.Keeper)); err != nil || !strings.Contains(string(log), "slice frozen") {
		t.Errorf("the coordinator was not frozen: %v", err)
	}
}
