package jobs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"syscall"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// Subcommands of the queue group.
const (
	QueueCommand        = "queue-in-namespaces"
	SubmitVariedCommand = "submit-varied-jobs"
)

// queueUsers returns system users of Debian whose uid and gid are equal.
func queueUsers() []int { return []int{jobUser, 2, 3, 7, 8, 9, 10, 13} }

// gatedCommand is what each job runs. It ends when it gets a line from one named pipe, and says so on another.
const gatedCommand = "read line <gate; echo >ended"

// variedJob returns the i-th job of the queue. There are 2,000 sizes of memory, 23 time limits and 3 CPU counts.
func variedJob(i int) *v1.JobSpec {
	r := rand.New(rand.NewPCG(uint64(i), 1))
	return &v1.JobSpec{Name: fmt.Sprint("job", i), Memory: (64 + r.Int64N(2000)) << 20, TimeLimitSeconds: 3600 * (2 + r.Int64N(23)), CpusPerTask: 1 << r.IntN(3)}
}

// SubmitVaried implements SubmitVariedCommand. span has the form FIRST+COUNT.
func SubmitVaried(ctx context.Context, span string) error {
	var first, count int
	if _, err := fmt.Sscanf(span, "%d+%d", &first, &count); err != nil {
		return err
	}
	return submitEach(ctx, count, gatedCommand, func(i int) *v1.JobSpec { return variedJob(first + i) })
}

type queueConfig struct {
	Dir, Bin            string
	Waiting             int // jobs in the long queue; the short queue has a tenth
	Starts, SlurmStarts int
	Listings            int
	WithSlurm           bool
}

// Queue measures the CPU time of Runink's server and of slurmctld while many different jobs are waiting.
func Queue(ctx context.Context, b *measure.Bench) error {
	cfg := queueConfig{
		Dir: b.Dir, Bin: filepath.Join(b.Root, "bin", "runink"), WithSlurm: b.Selected("slurm"),
		Waiting: measure.Pick(b, 50_000, 800), Starts: measure.Pick(b, 800, 16), SlurmStarts: measure.Pick(b, 96, 8), Listings: measure.Pick(b, 20, 2),
	}
	if err := os.Chmod(filepath.Dir(b.Dir), 0o755); err != nil {
		return err
	}
	return b.RunInNamespaces(ctx, QueueCommand, cfg)
}

// queueSystem is Runink or Slurm.
type queueSystem struct {
	name      string
	shellOf   func(uid int) shell
	submit    func(first, count int) (line string, err error)
	cpu       func() (seconds float64, err error)
	starts    int // jobs that start during one measurement
	submitted int
}

// queueCosts holds CPU times in milliseconds.
type queueCosts struct{ submit, shortStart, longStart, firstListing, listing, listingClient, cancel float64 }

// QueueInNamespaces implements QueueCommand. It prints each result to out as JSON.
func QueueInNamespaces(ctx context.Context, arg string, out io.Writer) error {
	var c queueConfig
	if err := errors.Join(json.Unmarshal([]byte(arg), &c), namespaces.Enter()); err != nil {
		return err
	}
	if err := installCommands(ctx, c.Dir, c.Bin); err != nil {
		return err
	}
	ours, memory, err := c.measureRunink(ctx)
	var theirs queueCosts
	if err == nil && c.WithSlurm {
		theirs, err = c.measureSlurm(ctx, memory)
	}
	if err != nil {
		return err
	}
	for _, m := range []struct {
		name, what, peer string
		waiting          int
		ours, theirs     float64
	}{
		{"submit", "the control plane for one submission", "slurm", c.Waiting, ours.submit, theirs.submit},
		{"start/short", "the control plane for one job that ends and one that starts", "slurm", c.Waiting / 10, ours.shortStart, theirs.shortStart},
		{"start", "the control plane for one job that ends and one that starts", "slurm", c.Waiting, ours.longStart, theirs.longStart},
		{"start/growth", "the control plane for one job that ends and one that starts", "a tenth of the jobs", c.Waiting, ours.longStart, ours.shortStart},
		{"squeue/first", "the control plane for the first `squeue`", "slurm", c.Waiting, ours.firstListing, theirs.firstListing},
		{"squeue", "the control plane for a repeated `squeue`", "slurm", c.Waiting, ours.listing, theirs.listing},
		{"squeue/client", "the `squeue` command itself", "slurm", c.Waiting, ours.listingClient, theirs.listingClient},
		{"scancel", "the control plane for each job that `scancel -u USER -t PD` cancels", "slurm", c.Waiting, ours.cancel, theirs.cancel},
	} {
		r := measure.Result{Name: "queue/" + m.name, Value: m.ours, Unit: "ms", Note: fmt.Sprintf("CPU time of %s, with %d varied jobs waiting", m.what, m.waiting)}
		if m.theirs > 0 {
			r = r.WithPeer(m.peer, m.theirs, measure.LowerIsBetter)
		}
		err = errors.Join(err, json.NewEncoder(out).Encode(r))
	}
	return err
}

// measureRunink also returns the memory of the node in MiB.
func (c *queueConfig) measureRunink(ctx context.Context) (costs queueCosts, memory string, err error) {
	home := filepath.Join(c.Dir, "home")
	cluster, err := namespaces.New(ctx, namespaces.Config{Dir: filepath.Join(c.Dir, "cluster"), Program: namespaces.Program(c.Bin), Nodes: 1, Workers: 1, Disk: namespaces.InDir})
	if err != nil {
		return costs, "", err
	}
	defer func() { err = errors.Join(err, cluster.Close()) }()
	host := cluster.Nodes[1]
	var users [][]string
	for _, uid := range queueUsers()[1:] {
		id := strconv.Itoa(uid)
		users = append(users, []string{"user", "put", "user" + id, "--uid", id, "--gid", id, "--herds", measure.Herd})
	}
	if err := errors.Join(prepareJobHost(ctx, cluster, host, home), runCLICommands(ctx, cluster, users)); err != nil {
		return costs, "", err
	}
	s := &queueSystem{
		name: "Runink", starts: c.Starts,
		shellOf: func(uid int) shell {
			return newShell(func(line string) *exec.Cmd { return host.Shell(ctx, uid, uid, home, line) }, "PATH="+c.Dir+"/bin:"+systemPath)
		},
		submit: func(first, count int) (string, error) {
			return fmt.Sprintf("bench %s %d+%d", SubmitVariedCommand, first, count), nil
		},
		cpu: func() (float64, error) {
			used, err := measure.TreeCPU("/proc", os.Getpid())
			return used.ByRole["server"], err
		},
	}
	if _, memory, err = s.shellOf(jobUser)(`until sinfo -hp main 2>&1 | grep -q idle; do sleep 0.1; done; sinfo -hp main -o %m`); err != nil {
		return costs, "", err
	}
	costs, err = c.measure(s, home)
	return costs, memory, err
}

func (c *queueConfig) measureSlurm(ctx context.Context, memory string) (costs queueCosts, err error) {
	dir := filepath.Join(c.Dir, "slurm")
	cluster, err := startSlurm(ctx, dir, wideCPUs, "NodeName=DEFAULT RealMemory="+memory, "SelectTypeParameters=CR_Core_Memory", "MessageTimeout=60")
	if err != nil {
		return costs, err
	}
	defer func() { err = errors.Join(err, cluster.stopWithJobs(ctx)) }()
	return c.measure(&queueSystem{
		name: "Slurm", starts: c.SlurmStarts,
		shellOf: func(uid int) shell { return cluster.shell(ctx, uid, dir) },
		submit: func(first, count int) (string, error) {
			var options []byte
			for i := range count {
				j := variedJob(first + i)
				options = fmt.Appendf(options, "-J %s -c %d --mem %d -t %d\n", j.Name, j.CpusPerTask, j.Memory>>20, j.TimeLimitSeconds/60)
			}
			return "xargs -a options -L 1 -P 4 sbatch -Q -o /dev/null --wrap '" + gatedCommand + "'", os.WriteFile(filepath.Join(dir, "options"), options, 0o644)
		},
		cpu: func() (float64, error) {
			const slurmctld = 1
			used, err := measure.TreeCPU("/proc", cluster.daemons[slurmctld].Cmd.Process.Pid)
			return used.Total, err
		},
	}, dir)
}

// measure takes all measurements of one system, whose jobs run in dir.
func (c *queueConfig) measure(s *queueSystem, dir string) (costs queueCosts, err error) {
	for _, name := range []string{"gate", "ended"} {
		path := filepath.Join(dir, name)
		if err := errors.Join(syscall.Mkfifo(path, 0), os.Chmod(path, 0o666)); err != nil {
			return costs, err
		}
	}
	// The descriptors stay open until this process exits. Otherwise all jobs would read the end of the pipe.
	_, gateErr := syscall.Open(filepath.Join(dir, "gate"), syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	_, endedErr := syscall.Open(filepath.Join(dir, "ended"), syscall.O_RDWR|syscall.O_CLOEXEC, 0)
	if err := errors.Join(gateErr, endedErr); err != nil {
		return costs, err
	}
	if _, costs.shortStart, err = s.measureStarts(c.Waiting/10 + s.starts/2); err != nil {
		return costs, err
	}
	if costs.submit, costs.longStart, err = s.measureStarts(c.Waiting - c.Waiting/10 + s.starts); err != nil {
		return costs, err
	}
	if costs.firstListing, _, err = s.run("first listing", 1, "squeue >/dev/null"); err != nil {
		return costs, err
	}
	if costs.listing, costs.listingClient, err = s.measureListings(c.Listings); err != nil {
		return costs, err
	}
	costs.cancel, err = s.measureCancel()
	return costs, err
}

// run runs a command line, and returns its output and the control plane's CPU time for each of count operations.
func (s *queueSystem) run(what string, count int, line string) (ms float64, out string, err error) {
	before, beforeErr := s.cpu()
	seconds, out, err := s.shellOf(jobUser)(line)
	after, afterErr := s.cpu()
	ms = 1000 * max(after-before, 1.0/measure.TicksPerSecond) / float64(count)
	fmt.Fprintf(os.Stderr, "   %s, %d %s: %s ms of CPU time each, %.1f s in all\n", s.name, count, what, measure.FormatNumber(ms), seconds)
	return ms, out, errors.Join(beforeErr, err, afterErr)
}

// measureStarts adds jobs to the queue, and then lets running jobs end one after another. It returns the cost of
// a submission and of a start.
func (s *queueSystem) measureStarts(added int) (submit, start float64, err error) {
	before, beforeErr := s.cpu()
	for _, uid := range queueUsers() {
		count := added / len(queueUsers())
		line, err := s.submit(s.submitted, count)
		if err == nil {
			_, _, err = s.shellOf(uid)(line)
		}
		if err != nil {
			return 0, 0, err
		}
		s.submitted += count
	}
	after, afterErr := s.cpu()
	if err := errors.Join(beforeErr, afterErr); err != nil {
		return 0, 0, err
	}
	submit = 1000 * max(after-before, 1.0/measure.TicksPerSecond) / float64(added)
	fmt.Fprintf(os.Stderr, "   %s, %d submissions: %s ms of CPU time each\n", s.name, added, measure.FormatNumber(submit))
	start, _, err = s.run("starts", s.starts, fmt.Sprintf("for i in $(seq %d); do echo >gate; read -t 600 <ended; done", s.starts))
	return submit, start, err
}

func (s *queueSystem) measureListings(count int) (server, client float64, err error) {
	server, out, err := s.run("listings", count, fmt.Sprintf(`TIMEFORMAT='%%U %%S'; { time for i in $(seq %d); do rows=$(squeue -h | wc -l); done; } 2>&1; echo $rows`, count))
	if err != nil {
		return 0, 0, err
	}
	var user, system float64
	var rows int
	// The jobs that ended last may still be listed.
	if _, err := fmt.Sscan(out, &user, &system, &rows); err != nil || rows < s.submitted-2*s.starts || rows > s.submitted-2*s.starts+wideCPUs {
		return 0, 0, fmt.Errorf("the listings of %s printed %.200q, expected two times and %d rows", s.name, out, s.submitted-2*s.starts)
	}
	return server, 1000 * (user + system) / float64(count), nil
}

func (s *queueSystem) measureCancel() (float64, error) {
	const countPending = "squeue -h -u daemon -t PD | wc -l"
	_, out, err := s.shellOf(jobUser)(countPending)
	count, parseErr := strconv.Atoi(out)
	if err := errors.Join(err, parseErr); err != nil {
		return 0, err
	}
	ms, _, err := s.run("cancellations", count, "scancel -u daemon -t PD")
	if err == nil {
		_, _, err = s.shellOf(jobUser)("[ $(" + countPending + ") = 0 ]")
	}
	return ms, err
}
