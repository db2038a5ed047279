package slurm

import (
	"fmt"
	"io"
	"strings"
	"testing"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slurm/cmdline"
	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/internal/slurm/job/plain"
)

func TestReleaseChoosesTheForm(t *testing.T) {
	withGPUs := &v1.Job{Id: 90, State: job.Pending, Spec: &v1.JobSpec{PerNode: map[string]int64{"gpu": 2}}}
	older := startAgent(t, &recordingAgent{extraJobs: []*v1.Job{withGPUs}})
	newer := startAgent(t, &recordingAgent{extraJobs: []*v1.Job{withGPUs}, release: plain.Release2411})
	for line, want := range map[string][2]string{
		"sbatch --version":                          {"slurm 22.05.8 ", "slurm 24.11.5 "},
		"squeue -h -j90 -O gres":                    {"gres:gpu:2", "gres/gpu:2"},
		"scontrol show job 90":                      {"   TRES=", "   ReqTRES="},
		"squeue -j90 --json":                        {`"job_state": "PENDING"`, `"job_state": [`},
		"squeue -j90 --json=v0.0.41":                {"data_parser/v0.0.41", "data_parser/v0.0.41"},
		"squeue -j90 --json=v0.0.38":                {`"job_state": "PENDING"`, `"job_state": "PENDING"`},
		"sinfo --json":                              {`"state_flags"`, `"sinfo": [`},
		"sacct --json=v0.0.39":                      {"does not support --json=v0.0.39", "does not support --json=v0.0.39"},
		"scontrol --json=x show nodes":              {"does not support --json=x", "does not support --json=x"},
		"sacct -nPj2.batch -o ConsumedEnergy,JobID": {"|2.batch", "0|2.batch"},
		"scrontab -l":                               {"does not support scrontab", "does not support scrontab"},
	} {
		for i, a := range []*recordingAgent{older, newer} {
			if stdout, stderr, _ := a.run(t, line, ""); !strings.Contains(stdout+stderr, want[i]) {
				t.Errorf("%s with release %q printed\n%s%s\nwant %q", line, a.release, stdout, stderr, want[i])
			}
		}
	}
}

func TestCPUsOfANode(t *testing.T) {
	for tasks, want := range map[int32]int32{0: 6, 1: 2, 6: 6} {
		if got := (request{&v1.Job{Spec: &v1.JobSpec{Tasks: tasks, TasksPerNode: 3, CpusPerTask: 2}}}).cpusPerNode(); got != want {
			t.Errorf("%d tasks: got %d, want %d", tasks, got, want)
		}
	}
}

func TestReleaseChoosesTheOutcome(t *testing.T) {
	jobs := []*v1.Job{
		{Id: 90, State: job.Pending, Spec: &v1.JobSpec{WorkDir: "/w", Output: "o%N", TimeLimitSeconds: 400 * cmdline.Day}},
		{Id: 91, State: job.Cancelled, Node: "n1", Started: ago(9), Ended: ago(1), ExitSignal: 15, Spec: &v1.JobSpec{WorkDir: "/w", Output: "o%N"}},
		{Id: 92, State: job.Pending, Reason: "JobHeldUser", Restarts: 1, Eligible: ago(5), Spec: &v1.JobSpec{Singleton: true}},
		{Id: 93, State: job.Pending, Spec: &v1.JobSpec{Dependencies: []*v1.JobDependency{{Kind: "afterok", Job: 90}, {Kind: "afterok", Job: 90}}}},
		{Id: 94, State: job.Timeout, Started: ago(61), Ended: ago(1), Spec: &v1.JobSpec{TimeLimitSeconds: 60}},
		{Id: 96, State: job.Pending, Reason: "JobHeldUser", Restarts: 1, Spec: &v1.JobSpec{Singleton: true}},
		{Id: 95, User: "eve", Uid: 4711, State: job.Pending, Reason: "DependencyNeverSatisfied", Spec: &v1.JobSpec{
			Dependencies: []*v1.JobDependency{{Kind: "afterok", Job: 92}, {Kind: "afterany", Job: 92}},
		}},
	}
	for _, j := range jobs {
		j.Submitted = ago(10)
	}
	older := startAgent(t, &recordingAgent{extraJobs: jobs})
	newer := startAgent(t, &recordingAgent{extraJobs: jobs, release: plain.Release2411})
	for line, want := range map[string][2]string{
		"sbatch -m wild --wrap true":                         {"ignores --distribution=wild\nexit 0", "cyclic or arbitrary\nexit 255"},
		"sbatch -m plane=2 --wrap true":                      {"exit 0", "exit 0"},
		"scancel --ctld 998":                                 {"finished\nexit 1", "finished\nexit 0"},
		"sbatch --export=NONE --wrap 'srun a'":               {"does not inherit", "42\nexit 0"},
		"squeue -hj90 -o %l,%L":                              {"400-00:00:00,400-00:00:00", "INVALID,INVALID"},
		"scontrol update job=998 ArrayTaskThrottle=1":        {"finished\nexit 0", "finished\nexit 0"},
		"scontrol update job=998 ArrayTaskThrottle=1 Nice=1": {"exit 1", "exit 1"},
		"scontrol --json=v0.0.42 --hide show job 91":         {`"job_resources": {`, `"job_resources": null`},
		"scontrol --hide --json=v0.0.42 show job 91":         {`"job_resources": {`, `"job_resources": {`},
		"srun --test-only -D absent true":                    {"no such file", "would be accepted"},
		"squeue -hj92 -o %E":                                 {"(null)", "(null)"},
		"scontrol --json=v0.0.42 --hide show node n1":        {`"gres_drained": "N/A"`, `"gres_drained": ""`},
		"scontrol update job=4 NumNodes=2":                   {"exit 0", "not supported for job arrays"},
		"scontrol update job=4_3 NumNodes=2":                 {"exit 0", "exit 0"},
		"squeue -hj93 -o <%E>":                               {"<afterok:90(unfulfilled)>", "<afterok:90(unfulfilled)>"},
		"squeue -hj94 -tall -o %L":                           {"0:00", "INVALID"},
		"squeue -hj95 -o <%E>":                               {"<afterok:92(failed)>", "<afterok:92(failed)>"},
		"squeue -j95 --me -u 4711 -o %u":                     {"USER\nexit 0", "USER\neve"},
		"squeue -j95 -u 4711 --me -o %u":                     {"USER\nexit 0", "USER\nexit 0"},
		"scancel -M prod 998":                                {"finished\nexit 1", "finished\nexit 0"},
		"squeue -hj96 -o %E":                                 {"(null)", "(null)"},
		"scancel 998":                                        {"exit 1", "exit 1"},
		"sacct -j91 -X --json=v0.0.42":                       {"SIGNALED", `"/w/o(null)"`},
		"sacct -j91 --json=v0.0.42":                          {`"/w/on1"`, `"/w/on1"`},
		"sacct -nPj91 --expand-patterns -o StdOut":           {"/w/on1", "/w/on1"},
		"sacct -nXPj91 --expand-patterns -o StdOut":          {"/w/on1", "/w/o(null)"},
		"squeue -hj90 --expand-patterns -O StdOut:40":        {"/w/o%N", "/w/o(null)"},
	} {
		for i, a := range []*recordingAgent{older, newer} {
			stdout, stderr, code := a.run(t, line, "")
			if got := fmt.Sprint(stdout, stderr, "exit ", code); !strings.Contains(got, want[i]) {
				t.Errorf("%s with release %q printed\n%s\nwant %q", line, a.release, got, want[i])
			}
		}
	}
	if stdout, _, _ := newer.run(t, "sacct -j91 -X --json", ""); strings.Contains(stdout, "SIGNALED") {
		t.Errorf("the cancelled job has the signal of its script:\n%s", stdout)
	}
}

func TestPartitionsOfAJobThatNeverStarted(t *testing.T) {
	j := &v1.Job{Id: 90, State: job.Cancelled, Submitted: ago(9), Ended: ago(1), Partitions: []string{"a", "b"}, Spec: &v1.JobSpec{Partition: "a"}}
	a := startAgent(t, &recordingAgent{extraJobs: []*v1.Job{j}, release: plain.Release2411})
	for line, want := range map[string]string{
		"sacct -nPj90 -o partition": "a,b\n", "squeue -hj90 -tall -o %P": "b\n", "squeue -h -tall -pb -o %P": "b\n", "squeue -h -tall -pa -o %P": "",
	} {
		if stdout, stderr, _ := a.run(t, line, ""); stdout+stderr != want {
			t.Errorf("%s printed %q, want %q", line, stdout+stderr, want)
		}
	}
}

func TestReleaseChoosesTheDirectoryOfAnAllocation(t *testing.T) {
	for release, want := range map[string]bool{plain.Release2205: true, plain.Release2411: false} {
		a, dir := startAgent(t, &recordingAgent{release: release}), t.TempDir()
		a.run(t, "salloc -D "+dir+" /proc/self/exe", "") // This agent accepts the job, but cannot start it.
		if sent, _ := a.requests(); len(sent) != 1 || (sent[0].Spec.WorkDir == dir) != want {
			t.Errorf("release %s submitted %v; want the directory of -D: %t", release, sent, want)
		}
	}
}

func TestShowAsInSlurm(t *testing.T) {
	for release, want := range map[string]string{plain.Release2205: "partition-gpu,rome", plain.Release2411: "rome"} {
		n := &v1.JobNode{Labels: map[string]string{"partition-gpu": "true", "rome": "true"}}
		gpu := &v1.PartitionNodes{Partition: &v1.Partition{Name: "gpu", Selector: "partition-gpu", Forward: true}, Nodes: []*v1.JobNode{n}}
		showAsInSlurm(&v1.ListPartitionsResponse{Slurm: &v1.SlurmSettings{Release: release, ForwardTo: "/usr/bin"}, Partitions: []*v1.PartitionNodes{gpu}})
		if nodeFeatures(n) != want || availability(gpu) != "drain" {
			t.Errorf("release %s: got the features %s and the state %s, want %s and drain", release, nodeFeatures(n), availability(gpu), want)
		}
	}
}

func TestRootCancelsTheJobsOfOtherUsersByName(t *testing.T) {
	theirs := &v1.Job{Id: 90, User: "bob", Uid: 2002, State: job.Pending, Spec: &v1.JobSpec{Name: "theirs"}}
	a := startAgent(t, &recordingAgent{extraJobs: []*v1.Job{theirs}})
	for uid, want := range map[int]int{0: 1, 2001: 0} {
		p, args := newTestProcess(t, "scancel -n theirs", "", io.Discard, io.Discard)
		p.Socket, p.uid = a.socket, uid
		code := p.main(t.Context(), args)
		if _, changed := a.requests(); code != 0 || len(changed) != want {
			t.Errorf("uid %d: exit %d after %d cancellations, want %d", uid, code, len(changed), want)
		}
	}
}

func TestPingDoesNotWaitForALeader(t *testing.T) {
	var stdout strings.Builder
	p, args := newTestProcess(t, "scontrol ping", "", &stdout, io.Discard)
	p.Socket = t.TempDir() + "/socket"
	if code := p.main(t.Context(), args); code != 1 || !strings.HasSuffix(stdout.String(), "is DOWN\n") {
		t.Errorf("exit %d with %q, want 1 and DOWN", code, &stdout)
	}
}
