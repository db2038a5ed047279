package slurm

import (
	"context"
	"errors"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/runink/runink/agent/jobinit"
	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/testenv"
)

func reapChildren(t *testing.T) *jobinit.Children {
	children, ended := &jobinit.Children{}, make(chan os.Signal, 1)
	signal.Notify(ended, syscall.SIGCHLD)
	var wg sync.WaitGroup
	wg.Go(func() {
		for range ended {
			if _, err := children.Reap(); err != nil {
				t.Error(err)
			}
		}
	})
	t.Cleanup(func() { signal.Stop(ended); close(ended); wg.Wait() })
	return children
}

// startJob starts the step servers of job 7. Its nodes n1, n2, … have the given numbers of tasks, and four CPUs
// and two GPUs each. The returned function runs srun on the last node, and returns its sorted output lines and exit
// code.
func startJob(t *testing.T, tasks ...int32) func(options, script, stdin string) (string, int) {
	dir := t.TempDir()
	t.Chdir(dir)
	launch := &v1.JobLaunch{Job: &v1.Job{Id: 7, Spec: &v1.JobSpec{WorkDir: dir, Container: "/images/job.tar"}}, User: &v1.User{}, Script: &v1.JobScript{}, Gpus: []int32{3, 5}}
	var addresses []string
	var listeners []net.Listener
	for i, n := range tasks {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		addresses, listeners = append(addresses, l.Addr().String()), append(listeners, l)
		launch.Job.Shares = append(launch.Job.Shares, &v1.JobShare{Node: "n" + decimal(i+1), Tasks: n, Cpus: 4, Memory: 1 << 30, Named: map[string]int64{"gpu": 2}})
	}
	gpuTypes := [][]string{{"a100", "t4"}, {"t4", "t4"}, {"t4", "a100"}}
	for i, share := range launch.Job.Shares {
		for _, kind := range gpuTypes[i%3] {
			share.Named["gpu/"+kind]++
		}
	}
	children, agent := reapChildren(t), startAgent(t, &recordingAgent{extraJobs: []*v1.Job{launch.Job}})
	for i, l := range listeners {
		own := proto.CloneOf(launch)
		own.Share, own.GpuTypes = int32(i), gpuTypes[i%3]
		s, err := jobinit.NewServer(own, children, addresses)
		if err != nil {
			t.Fatal(err)
		}
		s.HookDir = dir
		go s.Serve(l)
		t.Cleanup(s.Stop)
	}
	return func(options, script, stdin string) (string, int) {
		out, err := os.CreateTemp(dir, "out")
		if err != nil {
			t.Error(err)
			return "", -1
		}
		p, args := newTestProcess(t, "PATH=/usr/bin:/bin SLURM_JOB_ID=7 srun "+options, stdin, out, out)
		p.stepsAddress, p.Socket = addresses[len(addresses)-1], agent.socket
		code := p.main(t.Context(), append(args, "bash", "-c", script))
		text, err := os.ReadFile(out.Name())
		if err := errors.Join(err, out.Close()); err != nil {
			t.Error(err)
		}
		return strings.Join(slices.Sorted(strings.Lines(string(text))), ""), code
	}
}

func (a *recordingAgent) RecordStep(context.Context, *v1.RecordStepRequest) (*v1.RecordStepResponse, error) {
	return &v1.RecordStepResponse{}, nil
}

func TestNoticesAboutEarlierBehaviour(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	srun := startJob(t, 1, 1)
	for options, want := range map[string]string{
		"-c2":               "runs 4 tasks; set --ntasks=2",
		"-c4":               "",
		"-c2 -n4":           "",
		"-c2 -Q":            "",
		"-n1 echo -d : -n1": "-d : -n1 bash",
		"-n1 echo -F :":     "the colon is passed to the program",
	} {
		if out, code := srun(options, "true", ""); code != 0 || !strings.Contains(out, want) || want == "" && out != "" {
			t.Errorf("srun %s: exit %d with %q, want %q", options, code, out, want)
		}
	}
}

func TestStepsOnSeveralNodes(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	const where = "echo $SLURMD_NODENAME.$SLURM_LOCALID"
	srun := startJob(t, 2, 2, 1)
	for _, c := range []struct{ options, script, want string }{
		{"", where, "0: n1.0 1: n1.1 2: n2.0 3: n2.1 4: n3.0"},
		{"-m cyclic", where, "0: n1.0 1: n2.0 2: n3.0 3: n1.1 4: n2.1"},
		{"-n2", where, "0: n1.0 1: n2.0"},
		{"-N2", where, "0: n1.0 1: n1.1 2: n2.0 3: n2.1"},
		{"-N1 -n3 -r1", where, "0: n2.0 1: n2.1 2: n2.2"},
		{"-w n3 -N2 -n2", where, "0: n1.0 1: n3.0"},
		{"-x n[1-2]", where, "0: n3.0"},
		{"--ntasks-per-node 1", where, "0: n1.0 1: n2.0 2: n3.0"},
		{"-n3 -c4", where, "0: n1.0 1: n2.0 2: n3.0"},
		{"", "((SLURM_PROCID < 4)) || echo $SLURM_STEP_NODELIST $SLURM_STEP_TASKS_PER_NODE $SLURM_STEP_NUM_NODES $SLURM_NODEID", "4: n[1-3] 2(x2),1 3 2"},
		{"-n1", "echo $CUDA_VISIBLE_DEVICES $SLURM_STEP_GPUS $SLURM_GPUS_ON_NODE", "0: 0,1 3,5 2"},
		{"-N1 -n2 --gpus-per-task 1", "echo $CUDA_VISIBLE_DEVICES $SLURM_STEP_GPUS", "0: 0 3 1: 1 5"},
		{"-m arbitrary -w n3,n1,n3", where, "0: n3.0 1: n1.0 2: n3.1"},
		{"-N1 -n1 -c2 --gres gpu:1", "echo $SLURM_CPUS_ON_NODE $SLURM_GPUS_ON_NODE", "0: 2 1"},
		{"-n1 -w n1 --gres gpu:t4:1", "echo $CUDA_VISIBLE_DEVICES $SLURM_STEP_GPUS", "0: 1 5"},
		{"-N3 -n3 --gpus-per-task t4:1", "echo $CUDA_VISIBLE_DEVICES", "0: 1 1: 0 2: 0"},
		{"-n1 -w n1 --gres gpu:t4:1 --gpus-per-task 1", "echo $CUDA_VISIBLE_DEVICES", "0: 1"},
		{"-w n1 --gpus t4:1 --gpus-per-task 1", "echo $CUDA_VISIBLE_DEVICES", "0: 1"},
		{"-n1 -w n1 --gpus t4:1 --gpus-per-node 1", "echo $CUDA_VISIBLE_DEVICES", "0: 1"},
		{"-n2 --gpus a100:2", "echo $SLURMD_NODENAME.$CUDA_VISIBLE_DEVICES", "0: n1.0 1: n3.1"},
		{"-n3 --gpus a100:2,t4:4", "echo $CUDA_VISIBLE_DEVICES", "0: 0,1 1: 0,1 2: 0,1"},
		{"-n1 -w n1 --gres gpu:t4:1,gpu:a100:1", "echo $SLURM_GPUS_ON_NODE", "0: 2"},
		{"-n1 --gres none", "echo [$CUDA_VISIBLE_DEVICES]", "0: []"},
		{"-n3", "cat", "0: in 1: in 2: in"},
		{"-n1 -w n2 --pty", "test -t 0 && read line && stty size | grep -c '24 80'", "0: 1 0: in"},
	} {
		if out, code := srun("-l "+c.options, c.script, "in\n"); code != 0 || strings.Join(strings.Fields(out), " ") != c.want {
			t.Errorf("srun %s: exit %d with\n%s\nwant %s", c.options, code, out, c.want)
		}
	}
	for options, want := range map[string]string{
		"-N4":                            "Only allocated 3 nodes asked for 4",
		"-w n9":                          "the job runs on n[1-3]",
		"-n13":                           "More processors requested than permitted",
		"-n1 --gpus-per-task 3":          "more GPUs than the job has",
		"-n1 -w n1 --gres gpu:t4:2":      "check the GPU type",
		"-n1 -w n2 --gres gpu:a100:1":    "check the GPU type",
		"-n2 --gpus a100:1,t4:1":         "use --gpus-per-node",
		"-n1 -w n[1-2]":                  "1 tasks for 2 nodes",
		"-n1 echo a : -n1":               "heterogeneous",
		"-n1 echo a :":                   "heterogeneous",
		"-m arbitrary -w n1,n1,n1,n1,n1": "More processors requested than permitted",
		"--distribution plane=2":         "does not support this distribution",
	} {
		if out, code := srun(options, "touch started", ""); code != 1 || !strings.Contains(out, want) {
			t.Errorf("srun %s: exit %d with\n%s\nwant %s", options, code, out, want)
		}
	}
	if _, err := os.Stat("started"); err == nil {
		t.Error("a rejected step started a task")
	}
}

func TestConcurrentStepsUseFreeNodesAndGPUs(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	srun := startJob(t, 1, 1)
	var steps sync.WaitGroup
	for range 4 {
		steps.Go(func() {
			const meet = "touch on.$SLURMD_NODENAME.$CUDA_VISIBLE_DEVICES; until [ $(ls on.* | wc -l) = 4 ]; do sleep 0.01; done"
			if out, code := srun("-N1 -n1 --gres gpu:1", meet, ""); code != 0 {
				t.Errorf("exit code = %d, want 0; output: %s", code, out)
			}
		})
	}
	steps.Wait()
}

func TestConcurrentStepsSpreadAcrossNodes(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	for _, options := range []string{"-N1 -n1", "-n1 --overlap", "-N1 -n2 --exact"} {
		t.Run(options, func(t *testing.T) {
			srun := startJob(t, 1, 1, 1)
			var steps sync.WaitGroup
			for range 3 {
				steps.Go(func() {
					const meet = "touch step.$SLURM_STEP_ID on.$SLURMD_NODENAME; until [ $(ls step.* | wc -l) = 3 ]; do sleep 0.01; done"
					if out, code := srun(options, meet, ""); code != 0 {
						t.Errorf("exit code = %d, want 0; output: %s", code, out)
					}
				})
			}
			steps.Wait()
			if used, err := filepath.Glob("on.*"); err != nil || len(used) != 3 {
				t.Errorf("three steps with %s used %v, want three nodes: %v", options, used, err)
			}
		})
	}
}

func TestProcessMapping(t *testing.T) {
	for want, shares := range map[string][]int32{
		"(vector,(0,1,3))":         {2, 2, 2},
		"(vector,(0,2,2),(2,1,1))": {0, 0, 1, 1, 3},
		"(vector,(0,2,1),(0,1,1))": {0, 1, 0},
	} {
		var tasks []*v1.StepTask
		for _, share := range shares {
			tasks = append(tasks, &v1.StepTask{Share: share})
		}
		if got := processMapping(tasks); got != want {
			t.Errorf("%v: got %s, want %s", shares, got, want)
		}
	}
}

func TestSteps(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	const pmi = `ask() { echo "cmd=$*" >&$PMI_FD; read -r answer <&$PMI_FD; }; ask init pmi_version=1; `
	for name, c := range map[string]struct {
		options, script, stdin, want string
		code                         int
	}{
		"variables":            {"-c2", "echo $SLURM_PROCID $SLURM_NTASKS $SLURM_STEP_ID $SLURM_CPUS_PER_TASK", "", "0 2 0 2\n1 2 0 2\n", 0},
		"input to all":         {"-l", "cat", "a\nb", "0: a\n0: b\n1: a\n1: b\n", 0},
		"input to one":         {"-l -i1", "wc -c", "abc", "0: 0\n1: 3\n", 0},
		"one task never reads": {"", "((SLURM_PROCID)) || { wc -c; touch f; }; until [ -e f ]; do sleep 0.01; done", strings.Repeat("x", 1<<20), "1048576\n", 0},
		"highest code":         {"-n3", "exit $((SLURM_PROCID == 1 ? 9 : 0))", "", "n1: task 1: Exited with exit code 9\n", 9},
		"killed":               {"-n1", "kill -9 $$", "", "task 0: killed\n", 137},
		"not found":            {"absent-program", "", "", "absent-program: no such file", 2},
		"kill on failure":      {"-K", "((SLURM_PROCID)) && exec sleep 999", "", "terminating step 7.0", 143},
		"background process":   {"", "sleep 999 & echo up", "", "up\nup\n", 0},
		"signal":               {"-n1", "trap 'echo warned; exit 0' USR1; kill -USR1 $PPID; while :; do sleep 0.01; done", "", "warned\n", 0},
		"signal to all":        {"-n1", `trap : USR1; setsid bash -c "trap 'echo warned; exit' USR1; kill -USR1 $PPID; while :; do sleep 0.01; done" 2>/dev/null`, "", "warned\n", 0},
		"colon as a value":     {"-n1 echo -d : -f2", "", "", "-d : -f2 bash", 0},
		"large output":         {"-n1", "head -c 3000000 /dev/zero; echo end", "", strings.Repeat("\x00", 3000000) + "end\n", 0},
		"daemon":               {"-n1", "setsid sh -c 'touch up; while [ -e up ]; do sleep 0.1; done' & until [ -e up ]; do sleep 0.01; done; echo left", "", "left\n", 0},
		"missing directory":    {"-D absent", "", "", "--chdir=absent: stat absent: no such file", 255},
		"too many tasks":       {"-n5", "", "", "cannot hold 5 tasks", 1},
		"overcommit":           {"-On5", "echo", "", "\n\n\n\n\n", 0},
		"several nodes":        {"-N2", "", "", "Only allocated 1 nodes", 1},
		"PMI exchange":         {"-l", pmi + "ask put key=k$PMI_RANK value=v$PMI_RANK; ask barrier_in; ask get key=k$((1-PMI_RANK)); echo ${answer##*=}; ask finalize", "", "0: v1\n1: v0\n", 0},
		"PMI peer exits":       {"", pmi + "((PMI_RANK)) || ask barrier_in", "", "without calling MPI_Finalize", 143},
	} {
		t.Run(name, func(t *testing.T) {
			if out, code := startJob(t, 2)(c.options, c.script, c.stdin); code != c.code || !strings.Contains(out, c.want) {
				t.Errorf("exit %d with\n%s\nwant %d with\n%s", code, out, c.code, c.want)
			}
		})
	}
}

func TestStepsWaitForFreeCPUs(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	srun := startJob(t, 2)
	var steps sync.WaitGroup
	for range 4 {
		steps.Go(func() {
			if out, code := srun("-n1 -c3 -o logs/%J_%t", "mkdir alone && sleep 0.05 && rmdir alone && echo ok", ""); code != 0 {
				t.Errorf("exit code = %d, want 0; output: %s", code, out)
			}
		})
	}
	steps.Wait()
	want := "logs/7.0_0:ok\nlogs/7.1_0:ok\nlogs/7.2_0:ok\nlogs/7.3_0:ok\n"
	if out, _ := srun("-n1", "grep . logs/*", ""); out != want {
		t.Errorf("got\n%swant\n%s", out, want)
	}
}

func TestStepCannotHaveAnotherContainerThanItsJob(t *testing.T) {
	testenv.Needs(t, testenv.Shell)
	srun := startJob(t, 1)
	for options, want := range map[string]string{
		"--container /images/job.tar":   "ran\n",
		"--container /images/other.tar": "a step cannot have another root file system than its job 7",
	} {
		if out, code := srun(options, "echo ran", ""); (code == 0) != (out == "ran\n") || !strings.Contains(out, want) {
			t.Errorf("srun %s: exit %d with %q, want %q", options, code, out, want)
		}
	}
}
