package slurm

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
)

// enterJob returns a function that runs srun in a job of two tasks and four CPUs. It sorts the lines of the output.
func enterJob(t *testing.T) func(options, script, stdin string) (string, int) {
	dir := t.TempDir()
	t.Chdir(dir)
	if err := os.Mkdir("steps", 0o700); err != nil {
		t.Fatal(err)
	}
	return func(options, script, stdin string) (string, int) {
		out, err := os.CreateTemp(dir, "out")
		if err != nil {
			t.Error(err)
			return "", -1
		}
		const inJob = "PATH=/usr/bin:/bin SLURM_JOB_ID=7 SLURM_NTASKS=2 SLURM_CPUS_ON_NODE=4 SLURMD_NODENAME=n1 "
		p, args := typed(t, inJob+"srun "+options, stdin, out, out)
		p.stepDir = filepath.Join(dir, "steps")
		code := p.main(t.Context(), append(args, "bash", "-c", script))
		text, err := os.ReadFile(out.Name())
		if err := errors.Join(err, out.Close()); err != nil {
			t.Error(err)
		}
		return strings.Join(slices.Sorted(strings.Lines(string(text))), ""), code
	}
}

func TestSteps(t *testing.T) {
	const pmi = `ask() { echo "cmd=$*" >&$PMI_FD; read -r answer <&$PMI_FD; }; ask init pmi_version=1; `
	for name, c := range map[string]struct {
		options, script, stdin, want string
		code                         int
	}{
		"variables":        {"-c2", "echo $SLURM_PROCID $SLURM_NTASKS $SLURM_STEP_ID $SLURM_CPUS_PER_TASK", "", "0 2 0 2\n1 2 0 2\n", 0},
		"input to all":     {"-l", "cat", "a\nb", "0: a\n0: b\n1: a\n1: b\n", 0},
		"input to one":     {"-l -i1", "wc -c", "abc", "0: 0\n1: 3\n", 0},
		"one never reads":  {"", "((SLURM_PROCID)) || { wc -c; touch f; }; until [ -e f ]; do sleep 0.01; done", strings.Repeat("x", 1<<20), "1048576\n", 0},
		"highest code":     {"-n3", "exit $((SLURM_PROCID == 1 ? 9 : 0))", "", "n1: task 1: Exited with exit code 9\n", 9},
		"killed":           {"-n1", "kill -9 $$", "", "task 0: killed\n", 137},
		"not found":        {"absent-program", "", "", "absent-program: no such file", 2},
		"kill on failure":  {"-K", "((SLURM_PROCID)) && exec sleep 999", "", "terminating step 7.0", 143},
		"leftovers":        {"", "sleep 999 & echo up", "", "up\nup\n", 0},
		"signal":           {"-n1", "trap 'echo warned; exit 0' USR1; kill -USR1 $(cat steps/0); while :; do sleep 0.01; done", "", "warned\n", 0},
		"missing folder":   {"-D absent", "", "", "--chdir=absent: stat absent: no such file", 255},
		"too many":         {"-n5", "", "", "the step needs 5 CPUs, and the job has 4", 1},
		"overcommit":       {"-On5", "echo", "", "\n\n\n\n\n", 0},
		"several nodes":    {"-N2", "", "", "does not support jobs on several nodes", 1},
		"PMI exchange":     {"-l", pmi + "ask put key=k$PMI_RANK value=v$PMI_RANK; ask barrier_in; ask get key=k$((1-PMI_RANK)); echo ${answer##*=}; ask finalize", "", "0: v1\n1: v0\n", 0},
		"PMI peer is gone": {"", pmi + "((PMI_RANK)) || ask barrier_in", "", "without MPI_Finalize", 143},
	} {
		t.Run(name, func(t *testing.T) {
			if out, code := enterJob(t)(c.options, c.script, c.stdin); code != c.code || !strings.Contains(out, c.want) {
				t.Errorf("exit %d with\n%s\nwant %d with\n%s", code, out, c.code, c.want)
			}
		})
	}
}

func TestStepsTakeTurns(t *testing.T) {
	srun := enterJob(t)
	var steps sync.WaitGroup
	for range 4 {
		steps.Go(func() {
			if out, code := srun("-n1 -c3 -o logs/%J_%t", "mkdir alone && sleep 0.05 && rmdir alone && echo ok", ""); code != 0 {
				t.Errorf("exit %d: %s", code, out)
			}
		})
	}
	steps.Wait()
	want := "logs/7.0_0:ok\nlogs/7.1_0:ok\nlogs/7.2_0:ok\nlogs/7.3_0:ok\n"
	if out, _ := srun("-n1", "grep . logs/* steps/[0-3]", ""); out != want {
		t.Errorf("got\n%swant\n%s", out, want)
	}
}
