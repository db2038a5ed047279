package jobs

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

	"github.com/runink/runink/internal/slurm/job"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// BatchCommand is the subcommand that runs the part of the jobs group that needs its own namespaces.
const BatchCommand = "jobs-in-namespaces"

// jobUser is the UID and GID of Debian's "daemon" user. Slurm requires a user that exists on the host.
const jobUser = 1

const systemPath = "/usr/sbin:/usr/bin:/bin"

// submitters is the number of shells or connections that submit jobs concurrently.
const submitters = 16

// jobsConfig is passed to BatchCommand as JSON, in its only argument.
type jobsConfig struct {
	Dir, Bin                     string
	Rounds                       int
	Array, Typed, Burst, Waiting int   // job counts
	Starts                       int   // job starts per kind of root file system
	SystemBytes                  int64 // bytes of random data in the large root file system
	Seconds                      int   // duration of each network transfer
}

// Batch runs the same commands against Runink and Slurm, as an unprivileged user.
func Batch(ctx context.Context, b *measure.Bench) error {
	cfg := jobsConfig{
		Dir: filepath.Join(b.Dir, "jobs"), Bin: filepath.Join(b.Root, "bin", "runink"), Rounds: b.NumRounds(3, 1),
		Array: measure.Pick(b, 240, 8), Typed: measure.Pick(b, 200, 5), Burst: measure.Pick(b, 4800, 32), Waiting: measure.Pick(b, 100_000, 100),
		Starts: measure.Pick(b, 200, 2), SystemBytes: int64(measure.Pick(b, 1<<30, 1<<20)), Seconds: measure.Pick(b, 3, 1),
	}
	if n := b.Queued[len(b.Queued)-1]; n > 0 && !b.Quick {
		cfg.Waiting = n
	}
	if err := errors.Join(os.Chmod(filepath.Dir(b.Dir), 0o755), os.Chmod(b.Dir, 0o755), os.MkdirAll(cfg.Dir, 0o755)); err != nil {
		return err
	}
	return b.RunInNamespaces(ctx, BatchCommand, cfg)
}

// shell runs a command line as jobUser, with either Runink's or Slurm's commands on the PATH. It returns the elapsed
// time and the output.
type shell func(line string) (seconds float64, out string, err error)

func newShell(prepare func(line string) *exec.Cmd, env ...string) shell {
	return func(line string) (float64, string, error) {
		cmd := prepare("set -e -o pipefail; t0=$EPOCHREALTIME\n" + line + "\necho; echo $t0 $EPOCHREALTIME")
		var stderr strings.Builder
		cmd.Env, cmd.Stderr = append(env, "LC_ALL=C"), &stderr
		out, err := cmd.Output()
		if err != nil {
			return 0, "", fmt.Errorf("%s: %w\n%.2000s", line, err, stderr.String())
		}
		text := strings.TrimSuffix(string(out), "\n")
		last := strings.LastIndexByte(text, '\n')
		var start, end float64
		_, err = fmt.Sscan(text[last+1:], &start, &end)
		return end - start, strings.TrimSpace(text[:last]), err
	}
}

type jobsBench struct {
	jobsConfig
	runinkShell, slurm, narrowSlurm shell
	results                         *json.Encoder
}

// BatchInNamespaces implements BatchCommand. It prints each result to out as JSON.
func BatchInNamespaces(ctx context.Context, arg string, out io.Writer) (err error) {
	j := &jobsBench{results: json.NewEncoder(out)}
	if err := errors.Join(json.Unmarshal([]byte(arg), &j.jobsConfig), namespaces.Enter()); err != nil {
		return err
	}
	home := filepath.Join(j.Dir, "home")
	if err := installCommands(ctx, j.Dir, j.Bin); err != nil {
		return err
	}
	cluster, err := namespaces.New(ctx, namespaces.Config{Dir: filepath.Join(j.Dir, "cluster"), Program: namespaces.Program(j.Bin), Nodes: 1, Workers: 2, Disk: namespaces.InDir})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Close()) }()
	host := cluster.Nodes[1]
	if err := prepareJobHost(ctx, cluster, host, home); err != nil {
		return err
	}
	j.runinkShell = newShell(func(line string) *exec.Cmd { return host.Shell(ctx, jobUser, jobUser, home, line) }, "PATH="+j.Dir+"/bin:"+systemPath)
	if _, _, err := j.runinkShell(`until sinfo -hp main 2>&1 | grep -q idle; do sleep 0.1; done`); err != nil {
		return err
	}
	if err := j.measureRootFileSystems(ctx, cluster); err != nil {
		return err
	}
	if err := j.measureNetworks(ctx, cluster); err != nil {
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
		*sh = s.shell(ctx, jobUser, home)
	}
	if err := j.measureArrays(); err != nil {
		return err
	}
	return j.measureFullQueue()
}

// installCommands creates home in dir, and bin with this program and the Slurm commands that are beside bin.
func installCommands(ctx context.Context, dir, bin string) error {
	const setupScript = `set -e; mkdir -m 777 home; mkdir bin; cp "$1" bin/program; cp "$2" bin/sbatch; cp "$3" bin/bench; shift 3
		for name; do [ "$name" = sbatch ] || ln -s program "bin/$name"; done`
	program, sbatch := filepath.Join(filepath.Dir(bin), job.Program), filepath.Join(filepath.Dir(bin), job.Sbatch)
	_, err := measure.RunCommand(ctx, dir, nil, append([]string{"sh", "-c", setupScript, "sh", program, sbatch, fmt.Sprintf("/proc/%d/exe", os.Getpid())}, job.Commands()...)...)
	return err
}

func prepareJobHost(ctx context.Context, c *namespaces.Cluster, host *namespaces.Node, home string) error {
	for _, n := range c.Nodes[1:] {
		n.Jobs = true
		if err := errors.Join(n.Signal(namespaces.Agent, syscall.SIGKILL), n.Start(namespaces.Agent)); err != nil {
			return err
		}
	}
	partition, id := []string{"--nodes-with", "pool=batch", "--memory-per-cpu", "64Mi"}, strconv.Itoa(jobUser)
	const reserved = 200 // millicores that a node reserves for itself
	share := fmt.Sprint(min(1, float64((1000*runtime.NumCPU()-reserved+wideCPUs-1)/wideCPUs)/1000))
	return runCLICommands(ctx, c, [][]string{
		{"herd", "put", measure.Herd},
		{"node", "label", host.Name, "pool=batch", "submit-host=true"},
		append([]string{"partition", "put", "main", "--default", "--cpu-share", share}, partition...),
		append([]string{"partition", "put", "narrow"}, partition...),
		{"mount", "put", "home", "--at", home},
		{"user", "put", "daemon", "--uid", id, "--gid", id, "--herds", measure.Herd},
	})
}

func runCLICommands(ctx context.Context, c *namespaces.Cluster, commands [][]string) error {
	for _, args := range commands {
		if _, err := c.CLI.Run(ctx, args...); err != nil {
			return err
		}
	}
	return nil
}

// compare runs ourLine and slurmLine alternately and returns the median time of each, in seconds. Both must print
// want.
func (j *jobsBench) compare(rounds int, slurm shell, ourLine, slurmLine, want string) (ours, theirs float64, err error) {
	var durations [2][]float64
	for range rounds {
		for i, line := range []string{ourLine, slurmLine} {
			seconds, out, err := []shell{j.runinkShell, slurm}[i](line)
			if err == nil && out != want {
				err = fmt.Errorf("%s on %s printed %.200q, expected %q", line, []string{"Runink", "Slurm"}[i], out, want)
			}
			if err != nil {
				return 0, 0, err
			}
			durations[i] = append(durations[i], seconds)
		}
	}
	return measure.Median(durations[0]), measure.Median(durations[1]), nil
}

func (j *jobsBench) report(r measure.Result, slurm float64, b measure.Direction) error {
	fmt.Fprintf(os.Stderr, "   %s: %s %s, Slurm %s\n", r.Name, measure.FormatNumber(r.Value), r.Unit, measure.FormatNumber(slurm))
	return j.results.Encode(r.WithPeer("slurm", slurm, b))
}

// measureArrays times a job array from its submission until the queue is empty. Each task appends a line to a file,
// to prove that it ran.
func (j *jobsBench) measureArrays() error {
	line := func(options string, jobs int) string {
		return fmt.Sprintf(`: >ran; sbatch -Q %s --array=1-%d -o /dev/null --wrap 'echo >>ran'
			while [ -n "$(squeue -h -o %%i)" ]; do sleep 0.1; done; wc -l <ran`, options, jobs)
	}
	for _, c := range []struct {
		name, options string
		slurm         shell
		cpus, jobs    int
	}{{"jobs/array", "-p narrow", j.narrowSlurm, runtime.NumCPU(), j.Array / 4}, {"jobs/array-wide", "", j.slurm, wideCPUs, j.Array}} {
		ours, theirs, err := j.compare(j.Rounds, c.slurm, line(c.options, c.jobs), line("", c.jobs), strconv.Itoa(c.jobs))
		if err != nil {
			return err
		}
		note := fmt.Sprintf("`sbatch --array` with %d jobs, %d running concurrently on both sides", c.jobs, c.cpus)
		if err := j.report(measure.Result{Name: c.name, Value: float64(c.jobs) / ours, Unit: "jobs/s", Note: note}, float64(c.jobs)/theirs, measure.HigherIsBetter); err != nil {
			return err
		}
	}
	return nil
}

// measureFullQueue measures submissions and listings while one job occupies the entire node, so that all other jobs
// wait for resources.
func (j *jobsBench) measureFullQueue() (err error) {
	const fill = `sbatch -Q -J fill --exclusive -o /dev/null --wrap 'sleep 1d'; until [ "$(squeue -h -o %t)" = R ]; do sleep 0.1; done`
	if _, _, err := j.compare(1, j.slurm, fill, fill, ""); err != nil {
		return err
	}
	defer func() { // otherwise Slurm's job would outlive its daemons
		_, _, endErr := j.slurm(`scancel -s KILL -f -n fill
			while [ -n "$(squeue -h -n fill -o %i)" ]; do sleep 0.1; done`)
		err = errors.Join(err, endErr)
	}()
	sbatchLoop := func(n int) string {
		return fmt.Sprintf(`for i in $(seq %d); do sbatch -Q -J job$i -o /dev/null --wrap true; done`, n)
	}
	ours, theirs, err := j.compare(j.Rounds, j.slurm, sbatchLoop(j.Typed), sbatchLoop(j.Typed), "")
	if err != nil {
		return err
	}
	msPerJob := 1000 / float64(j.Typed)
	if err := j.report(measure.Result{Name: "jobs/sbatch", Value: ours * msPerJob, Unit: "ms", Note: "sequential `sbatch` calls in a shell"}, theirs*msPerJob, measure.LowerIsBetter); err != nil {
		return err
	}
	burst := func(rounds, n int) (ours, theirs float64, err error) {
		return j.compare(rounds, j.slurm, fmt.Sprint("bench ", SubmitCommand, " ", n/submitters),
			fmt.Sprintf(`for l in $(seq %d); do (%s) & all+=($!); done; for l in "${all[@]}"; do wait $l; done`, submitters, sbatchLoop(n/submitters)), "")
	}
	if ours, theirs, err = burst(j.Rounds, j.Burst); err != nil {
		return err
	}
	note := fmt.Sprintf("over %d open connections to the agent, compared with %[1]d shells that call Slurm's `sbatch` in a loop", submitters)
	if err := j.report(measure.Result{Name: "jobs/submissions", Value: float64(j.Burst) / ours, Unit: "jobs/s", Note: note}, float64(j.Burst)/theirs, measure.HigherIsBetter); err != nil {
		return err
	}
	waiting := j.Rounds * (j.Typed + j.Burst)
	if missing := (j.Waiting - waiting + submitters - 1) / submitters * submitters; missing > 0 {
		if _, _, err := burst(1, missing); err != nil {
			return err
		}
		waiting += missing
	}
	const listing = "squeue | wc -l"
	if ours, theirs, err = j.compare(2*j.Rounds+1, j.slurm, listing, listing, strconv.Itoa(waiting+2)); err != nil {
		return err
	}
	note = fmt.Sprintf("`squeue` with %d pending jobs, each submitted separately", waiting)
	return j.report(measure.Result{Name: "jobs/squeue", Value: ours * 1000, Unit: "ms", Note: note}, theirs*1000, measure.LowerIsBetter)
}
