package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strconv"
	"strings"
	"syscall"

	"github.com/runink/runink/internal/job"
	"github.com/runink/runink/tools/netcluster"
)

// jobsCommand makes this program the half of batchJobs that runs in namespaces of its own.
const jobsCommand = "jobs-in-namespaces"

// jobUser is the uid and gid of Debian's user daemon. Slurm needs a user whom the host knows.
const jobUser = 1

// loops is how many shells or connections submit at once.
const loops = 16

// jobsConfig is what that half is told, as its only argument.
type jobsConfig struct {
	Dir, Bin                     string
	Rounds                       int
	Array, Typed, Burst, Waiting int   // numbers of jobs
	Starts                       int   // of jobs, for each kind of root
	SystemBytes                  int64 // of random data in the large system
	Seconds                      int   // of each transfer
}

// batchJobs types the same commands as an ordinary user at Runink and at Slurm.
func batchJobs(ctx context.Context, b *bench) error {
	cfg := jobsConfig{
		Dir: filepath.Join(b.dir, "jobs"), Bin: filepath.Join(b.root, "bin", "runink"), Rounds: b.repeats(3, 1),
		Array: pick(b, 240, 8), Typed: pick(b, 200, 5), Burst: pick(b, 4800, 32), Waiting: pick(b, 100_000, 100),
		Starts: pick(b, 200, 2), SystemBytes: int64(pick(b, 1<<30, 1<<20)), Seconds: pick(b, 3, 1),
	}
	if n := b.queued[len(b.queued)-1]; n > 0 && !b.quick {
		cfg.Waiting = n
	}
	if err := errors.Join(os.Chmod(filepath.Dir(b.dir), 0o755), os.Chmod(b.dir, 0o755), os.MkdirAll(cfg.Dir, 0o755)); err != nil {
		return err
	}
	return b.inNamespaces(ctx, jobsCommand, cfg)
}

// shell runs a line as the user, with one system's commands on the PATH. It returns how long the line took and what it printed.
type shell func(line string) (seconds float64, out string, err error)

func shellOf(prepare func(line string) *exec.Cmd, env ...string) shell {
	return func(line string) (float64, string, error) {
		cmd := prepare("set -e -o pipefail; t0=$EPOCHREALTIME\n" + line + "\necho; echo $t0 $EPOCHREALTIME")
		var complaints strings.Builder
		cmd.Env, cmd.Stderr = append(env, "LC_ALL=C"), &complaints
		out, err := cmd.Output()
		if err != nil {
			return 0, "", fmt.Errorf("%s: %w\n%.2000s", line, err, complaints.String())
		}
		text := strings.TrimSuffix(string(out), "\n")
		last := strings.LastIndexByte(text, '\n')
		var from, to float64
		_, err = fmt.Sscan(text[last+1:], &from, &to)
		return to - from, strings.TrimSpace(text[:last]), err
	}
}

type jobsBench struct {
	jobsConfig
	ours, slurm, narrowSlurm shell
	results                  *json.Encoder
}

// jobsInside prints each Result as JSON.
func jobsInside(ctx context.Context, arg string, out io.Writer) (err error) {
	j := &jobsBench{results: json.NewEncoder(out)}
	if err := errors.Join(json.Unmarshal([]byte(arg), &j.jobsConfig), netcluster.Enter()); err != nil {
		return err
	}
	home := filepath.Join(j.Dir, "home")
	const furnish = `set -e; mkdir -m 777 home; mkdir bin; cp "$1" bin/program; cp "$2" bin/sbatch; cp "$3" bin/bench; shift 3
		for name; do [ "$name" = sbatch ] || ln -s program "bin/$name"; done`
	program, sbatch := filepath.Join(filepath.Dir(j.Bin), job.Program), filepath.Join(filepath.Dir(j.Bin), job.Sbatch)
	if _, err := spend(ctx, j.Dir, nil, append([]string{"sh", "-c", furnish, "sh", program, sbatch, fmt.Sprintf("/proc/%d/exe", os.Getpid())}, job.Commands()...)...); err != nil {
		return err
	}
	cluster, err := netcluster.New(ctx, netcluster.Config{Dir: filepath.Join(j.Dir, "cluster"), Program: netcluster.Program(j.Bin), Nodes: 1, Workers: 2, Disk: netcluster.InDir})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Close()) }()
	host := cluster.Nodes[1]
	if err := prepareJobHost(ctx, cluster, host, home); err != nil {
		return err
	}
	const path = "/usr/sbin:/usr/bin:/bin"
	j.ours = shellOf(func(line string) *exec.Cmd { return host.Shell(ctx, jobUser, jobUser, home, line) }, "PATH="+j.Dir+"/bin:"+path)
	if _, _, err := j.ours(`until sinfo -hp main 2>&1 | grep -q idle; do sleep 0.1; done`); err != nil {
		return err
	}
	if err := j.onSystems(ctx, cluster); err != nil {
		return err
	}
	if err := j.networks(ctx, cluster); err != nil {
		return err
	}
	for cpus, sh := range map[*int]*shell{new(wideCPUs): &j.slurm, new(runtime.NumCPU()): &j.narrowSlurm} {
		dir, dirErr := os.MkdirTemp(j.Dir, "slurm")
		if err := errors.Join(dirErr, os.Chmod(dir, 0o755)); err != nil {
			return err
		}
		s, startErr := startSlurm(ctx, dir, *cpus)
		if startErr != nil {
			return startErr
		}
		defer func() { err = errors.Join(err, s.stop()) }()
		*sh = shellOf(func(line string) *exec.Cmd {
			cmd := exec.CommandContext(ctx, "bash", "-c", line)
			cmd.Dir, cmd.SysProcAttr = home, &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: jobUser, Gid: jobUser}}
			return cmd
		}, append(s.env(), "PATH="+path)...)
	}
	if err := j.arrays(); err != nil {
		return err
	}
	return j.fullQueue()
}

func prepareJobHost(ctx context.Context, c *netcluster.Cluster, host *netcluster.Node, home string) error {
	for _, n := range c.Nodes[1:] {
		n.Jobs = true
		if err := errors.Join(n.Signal(netcluster.Agent, syscall.SIGKILL), n.Start(netcluster.Agent)); err != nil {
			return err
		}
	}
	partition, id := []string{"--nodes-with", "pool=batch", "--memory-per-cpu", "64Mi"}, strconv.Itoa(jobUser)
	const kept = 200 // thousandths of a processor that a node keeps for itself
	share := fmt.Sprint(min(1, float64((1000*runtime.NumCPU()-kept+wideCPUs-1)/wideCPUs)/1000))
	return operate(ctx, c, [][]string{
		{"herd", "put", systemHerd},
		{"node", "label", host.Name, "pool=batch", "submit-host=true"},
		append([]string{"partition", "put", "main", "--default", "--cpu-share", share}, partition...),
		append([]string{"partition", "put", "narrow"}, partition...),
		{"mount", "put", "home", "--at", home},
		{"user", "put", "daemon", "--uid", id, "--gid", id, "--herds", systemHerd},
	})
}

func operate(ctx context.Context, c *netcluster.Cluster, commands [][]string) error {
	for _, args := range commands {
		if _, err := c.CLI.Run(ctx, args...); err != nil {
			return err
		}
	}
	return nil
}

// inTurns returns the median seconds of our line and of Slurm's. Both must print want.
func (j *jobsBench) inTurns(rounds int, slurm shell, ourLine, slurmLine, want string) (ours, theirs float64, err error) {
	var took [2][]float64
	for range rounds {
		for i, line := range []string{ourLine, slurmLine} {
			seconds, out, err := []shell{j.ours, slurm}[i](line)
			if err == nil && out != want {
				err = fmt.Errorf("%s of %s prints %.200q, not %q", line, []string{"Runink", "Slurm"}[i], out, want)
			}
			if err != nil {
				return 0, 0, err
			}
			took[i] = append(took[i], seconds)
		}
	}
	return median(took[0]), median(took[1]), nil
}

func (j *jobsBench) report(r Result, slurm float64, b better) error {
	fmt.Fprintf(os.Stderr, "   %s: %s %s, Slurm %s\n", r.Name, number(r.Value), r.Unit, number(slurm))
	return j.results.Encode(r.against("slurm", slurm, b))
}

// arrays times an array from its submission until the queue is empty. Each element leaves a line to show that it ran.
func (j *jobsBench) arrays() error {
	line := func(options string, jobs int) string {
		return fmt.Sprintf(`: >ran; sbatch -Q %s --array=1-%d -o /dev/null --wrap 'echo >>ran'
			while [ -n "$(squeue -h -o %%i)" ]; do sleep 0.1; done; wc -l <ran`, options, jobs)
	}
	for _, c := range []struct {
		name, options string
		slurm         shell
		cpus, jobs    int
	}{{"jobs/array", "-p narrow", j.narrowSlurm, runtime.NumCPU(), j.Array / 4}, {"jobs/array-wide", "", j.slurm, wideCPUs, j.Array}} {
		ours, theirs, err := j.inTurns(j.Rounds, c.slurm, line(c.options, c.jobs), line("", c.jobs), strconv.Itoa(c.jobs))
		if err != nil {
			return err
		}
		note := fmt.Sprintf("`sbatch --array` of %d jobs, %d at once on both sides", c.jobs, c.cpus)
		if err := j.report(Result{Name: c.name, Value: float64(c.jobs) / ours, Unit: "jobs/s", Note: note}, float64(c.jobs)/theirs, higher); err != nil {
			return err
		}
	}
	return nil
}

// fullQueue measures submissions and listings while one job fills the node, so that all others wait for resources.
func (j *jobsBench) fullQueue() (err error) {
	const fill = `sbatch -Q -J fill --exclusive -o /dev/null --wrap 'sleep 1d'; until [ "$(squeue -h -o %t)" = R ]; do sleep 0.1; done`
	if _, _, err := j.inTurns(1, j.slurm, fill, fill, ""); err != nil {
		return err
	}
	defer func() { // Slurm's job would outlive its daemons
		_, _, endErr := j.slurm(`scancel -s KILL -f -n fill
			while [ -n "$(squeue -h -n fill -o %i)" ]; do sleep 0.1; done`)
		err = errors.Join(err, endErr)
	}()
	typed := func(n int) string {
		return fmt.Sprintf(`for i in $(seq %d); do sbatch -Q -J job$i -o /dev/null --wrap true; done`, n)
	}
	ours, theirs, err := j.inTurns(j.Rounds, j.slurm, typed(j.Typed), typed(j.Typed), "")
	if err != nil {
		return err
	}
	each := 1000 / float64(j.Typed)
	if err := j.report(Result{Name: "jobs/sbatch", Value: ours * each, Unit: "ms", Note: "one `sbatch` after another in a shell"}, theirs*each, lower); err != nil {
		return err
	}
	burst := func(rounds, n int) (ours, theirs float64, err error) {
		return j.inTurns(rounds, j.slurm, fmt.Sprint("bench ", submitCommand, " ", n/loops),
			fmt.Sprintf(`for l in $(seq %d); do (%s) & all+=($!); done; for l in "${all[@]}"; do wait $l; done`, loops, typed(n/loops)), "")
	}
	if ours, theirs, err = burst(j.Rounds, j.Burst); err != nil {
		return err
	}
	note := fmt.Sprintf("over %d open connections to the agent, against %[1]d shells that call Slurm's `sbatch` in a loop", loops)
	if err := j.report(Result{Name: "jobs/submissions", Value: float64(j.Burst) / ours, Unit: "jobs/s", Note: note}, float64(j.Burst)/theirs, higher); err != nil {
		return err
	}
	waiting := j.Rounds * (j.Typed + j.Burst)
	if missing := (j.Waiting - waiting + loops - 1) / loops * loops; missing > 0 {
		if _, _, err := burst(1, missing); err != nil {
			return err
		}
		waiting += missing
	}
	const listing = "squeue | wc -l"
	if ours, theirs, err = j.inTurns(2*j.Rounds+1, j.slurm, listing, listing, strconv.Itoa(waiting+2)); err != nil {
		return err
	}
	note = fmt.Sprintf("`squeue` with %d jobs waiting, each submitted by itself", waiting)
	return j.report(Result{Name: "jobs/squeue", Value: ours * 1000, Unit: "ms", Note: note}, theirs*1000, lower)
}
