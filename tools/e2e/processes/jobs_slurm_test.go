//go:build cluster

package processes

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// TestSameAsSlurm runs each case in testdata/slurm/*.txt against Debian's Slurm and against Runink. Both clusters
// have the same nodes, and must produce the same standard output and exit code. A case is a line "# NAME" followed
// by bash commands.
//
//test:covers controlplane/services/jobs agent/jobinit internal/slurm internal/slurm/job agent
func TestSameAsSlurm(t *testing.T) {
	s := newJobSite(t.Context(), t)
	s.mirrorSlurmConfig(t)
	slurm := s.startSlurm(t)
	files, err := filepath.Glob("testdata/slurm/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatal("no test cases found:", err)
	}
	for _, file := range files {
		t.Run(strings.TrimSuffix(filepath.Base(file), ".txt"), func(t *testing.T) {
			text, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}
			for _, entry := range strings.Split("\n"+string(text), "\n# ")[1:] {
				name, lines, _ := strings.Cut(entry, "\n")
				t.Run(name, func(t *testing.T) { s.compare(t, slurm, lines) })
			}
		})
	}
}

// mirrorSlurmConfig creates the same partitions as startSlurm. The default partition, "same", contains
// n2, n3 and n4, each with two GPUs and at least four CPUs. The partition "cores" contains n1, whose CPUs map to
// this machine's CPUs, so tasks are bound to them.
func (s *jobSite) mirrorSlurmConfig(t *testing.T) {
	gpus, err := os.ReadFile(filepath.Join(s.host.Settings(), "gpus"))
	for _, n := range s.c.Nodes {
		if slices.Contains(s.hosts, n) {
			err = errors.Join(err, os.WriteFile(filepath.Join(n.Settings(), "gpus"), gpus, 0o644))
		}
		n.Jobs = true
		err = errors.Join(err, n.Signal(namespaces.Agent, syscall.SIGKILL), n.Start(namespaces.Agent))
	}
	if err != nil {
		t.Fatal(err)
	}
	common := []string{"--memory-per-cpu", "64Mi", "--max-time", "1h"}
	s.mustRun(append([]string{"partition", "put", "cores", "--nodes-with", "node=n1"}, common...)...)
	s.mustRun(append([]string{"partition", "put", "same", "--nodes-with", "compute", "--default", "--cpu-share", fmt.Sprint(min(1, float64(runtime.NumCPU())/4))}, common...)...)
	s.mustRun("partition", "delete", "batch")
	s.mustRun("partition", "delete", "all")
	s.mustRun("node", "label", s.host.Name, "pool-")
	s.mustRun("herd", "put", "other")
	s.mustRun("qos", "put", "normal")
	s.mustRun("qos", "put", "urgent")
	for _, account := range []string{"lab", "other"} {
		s.mustRun("job-account", "put", account, "--qos", "normal,urgent")
	}
	s.mustRun("user", "put", "ada", "--uid", fmt.Sprint(jobUID), "--gid", fmt.Sprint(jobGID), "--herds", "lab,other")
}

// shellFunc returns a command that runs a shell command line as ada on the submit host of either Slurm or Runink.
type shellFunc func(ctx context.Context, dir, line string) *exec.Cmd

func (s *jobSite) runinkShell(ctx context.Context, dir, line string) *exec.Cmd {
	return s.host.Shell(ctx, jobUID, jobGID, dir, "PATH=$S/bin:$PATH; "+line)
}

// startSlurm starts Slurm 22.05 with the nodes and partitions of mirrorSlurmConfig.
func (s *jobSite) startSlurm(t *testing.T) shellFunc {
	nodes := s.slurmNodes(t, `[ $(sinfo -hN -t idle -o %G | grep -c gpu) = 3 ] && sinfo -hp cores -t idle | grep n1`)
	nodes[0].BindTasks = true // Only the first node really has the CPUs that it reports.
	slurm := servers.StartSlurm(t, servers.SlurmConfig{
		Release: servers.Slurm2205, Host: s.host.Name, Nodes: nodes, QOS: []string{"urgent"},
		Users: []servers.SlurmUser{{Name: "ada", UID: jobUID, GID: jobGID, Accounts: []string{"lab", "other"}}},
		Settings: []string{
			"AccountingStorageTRES=gres/gpu,gres/gpu:h100",
			"PartitionName=cores Nodes=n1 MaxTime=60",
			"PartitionName=same Nodes=n[2-4] Default=YES MaxTime=60",
		},
	})
	return func(ctx context.Context, dir, line string) *exec.Cmd {
		return slurm.Shell(ctx, jobUID, jobGID, dir, line)
	}
}

// slurmNodes waits until a shell condition succeeds, and then describes Runink's nodes for Slurm.
func (s *jobSite) slurmNodes(t *testing.T, condition string) (nodes []servers.SlurmNode) {
	listed := s.runCase(t, s.runinkShell, "await '"+condition+"'; sinfo -hN -o '%N %c %m %d %f %G' | uniq")
	if listed.err != nil {
		t.Fatal(listed.err, listed.stderr)
	}
	for line := range strings.Lines(strings.ReplaceAll(listed.stdout, "(null)", "-")) {
		var n servers.SlurmNode
		var gres string
		if _, err := fmt.Sscan(line, &n.Name, &n.CPUs, &n.Memory, &n.Disk, &n.Features, &gres); err != nil {
			t.Fatalf("%q: %v", line, err)
		}
		n.Features = strings.TrimPrefix(n.Features, "-")
		if gres != "-" {
			n.GPUType, n.GPUs = "h100", []string{s.root + "/private/gpu0", s.root + "/private/gpu1"}
		}
		nodes = append(nodes, n)
	}
	return nodes
}

// caseResult is the result of running a case against Slurm or Runink.
type caseResult struct {
	stdout, stderr string // in stdout, the case's directory is replaced with DIR
	code           int
	err            error
}

// runCase runs shell commands in a new directory.
func (s *jobSite) runCase(t *testing.T, shell shellFunc, lines string) caseResult {
	functions, readErr := os.ReadFile("testdata/slurm/functions.sh")
	dir, err := os.MkdirTemp(s.root+"/home", "case")
	if err := errors.Join(readErr, err, os.Chown(dir, jobUID, jobGID)); err != nil {
		return caseResult{err: err}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var stdout, stderr strings.Builder
	cmd := shell(ctx, dir, string(functions)+lines)
	cmd.Env = []string{"PATH=/usr/bin:/bin", "LC_ALL=C", "USER=ada", "HOME=" + dir, "S=" + s.root + "/software"}
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &stdout, &stderr, time.Second
	// Kill the whole process group, so that a hung case leaves no polling loops behind.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err = cmd.Run(); errors.As(err, new(*exec.ExitError)) {
		err = ctx.Err()
	}
	return caseResult{strings.ReplaceAll(stdout.String(), dir, "DIR"), stderr.String(), cmd.ProcessState.ExitCode(), err}
}

func (s *jobSite) compare(t *testing.T, slurm shellFunc, lines string) {
	var want, got caseResult
	var both sync.WaitGroup
	for result, shell := range map[*caseResult]shellFunc{&want: slurm, &got: s.runinkShell} {
		both.Go(func() {
			*result = s.runCase(t, shell, lines)
			result.err = errors.Join(result.err, s.runCase(t, shell, `scancel --me; await '[ -z "$(squeue -h)" ]'`).err)
		})
	}
	both.Wait()
	switch {
	case want.err != nil || want.stdout == "":
		t.Errorf("the case failed or printed nothing on Slurm: %v\n%s%s", want.err, want.stdout, want.stderr)
	case got.err != nil || got.stdout != want.stdout || got.code != want.code:
		t.Errorf("Slurm (-) exited with %d, Runink (+) with %d: %v\n%s\nSlurm's stderr:\n%s\nRunink's stderr:\n%s",
			want.code, got.code, got.err, difference(t, want.stdout, got.stdout), want.stderr, got.stderr)
	default:
		t.Logf("both printed:\n%s", got.stdout)
	}
}

func difference(t *testing.T, want, got string) string {
	dir := t.TempDir()
	if err := errors.Join(os.WriteFile(dir+"/slurm", []byte(want), 0o644), os.WriteFile(dir+"/runink", []byte(got), 0o644)); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command("diff", "--unified=2", dir+"/slurm", dir+"/runink").CombinedOutput()
	if len(out) == 0 {
		return fmt.Sprint("the outputs are equal: ", err)
	}
	return string(out)
}
