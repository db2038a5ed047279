package controlplane

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/runink/runink/internal/retry"
	"github.com/runink/runink/slice/keeper"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/testcluster/simnode"
	"github.com/runink/runink/tools/wait"
)

// FleetCommand is the subcommand that runs the part of the fleet group that needs its own namespaces.
const FleetCommand = "fleet-in-namespaces"

type fleetBench struct {
	Dir, Bin  string
	Sizes     []int // numbers of workers, ascending; each is a multiple of the first, which is the size of a shard
	Rest      time.Duration
	TimeScale retry.Scale

	c       *namespaces.Cluster
	site    simnode.Site
	shards  []*shard
	results *json.Encoder
}

// Fleet measures the load that many workers put on three control nodes.
func Fleet(ctx context.Context, b *measure.Bench) error {
	f := fleetBench{
		Dir: filepath.Join(b.Dir, "fleet"), Bin: filepath.Join(b.Root, "bin", "runink"), TimeScale: retry.Scale(b.TimeScale),
		Sizes: measure.Pick(b, []int{1000, 5000, 10_000}, []int{10, 20}), Rest: measure.Pick(b, 30*time.Second, 2*time.Second),
	}
	if b.Scale > 1 {
		f.Sizes = []int{f.Sizes[0], f.Sizes[0] * int(b.Scale)}
	} else if runtime.NumCPU() < 4 { // A failover of the largest cluster would overload the machine.
		f.Sizes = f.Sizes[:2]
	}
	if err := os.Mkdir(f.Dir, 0o755); err != nil {
		return err
	}
	return b.RunInNamespaces(ctx, FleetCommand, f)
}

// FleetInNamespaces implements FleetCommand. It prints each result to out as JSON.
func FleetInNamespaces(ctx context.Context, arg string, out io.Writer) (err error) {
	f := &fleetBench{results: json.NewEncoder(out)}
	if err := errors.Join(json.Unmarshal([]byte(arg), f), namespaces.Enter()); err != nil {
		return err
	}
	cfg := namespaces.Config{Dir: f.Dir, Program: namespaces.Program(f.Bin), Nodes: 3, Disk: namespaces.InDir, TimeScale: f.TimeScale}
	if f.c, err = namespaces.New(ctx, cfg); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.c.Close(), f.stopWorkers()) }()
	if f.site, err = simnode.NewSite(ctx, f.c, filepath.Join(f.Dir, "workers")); err != nil {
		return err
	}
	var baseline float64
	for i, size := range f.Sizes {
		if err := f.grow(ctx, size); err != nil {
			return err
		}
		if i == 0 {
			if err := f.powerCut(ctx); err != nil {
				return err
			}
		}
		perNode, err := f.rest(ctx, baseline)
		if err != nil {
			return err
		}
		baseline = cmp.Or(baseline, perNode)
	}
	return f.election(ctx)
}

func (f *fleetBench) workers() int { return len(f.shards) * f.Sizes[0] }

// addShard boots a shard's workers all at once, and waits for their leases.
func (f *fleetBench) addShard(ctx context.Context) error {
	s, err := startShard(ctx, shardConfig{f.site, f.workers(), f.Sizes[0]})
	if err != nil {
		return err
	}
	f.shards = append(f.shards, s)
	return f.awaitLeases(ctx)
}

func (f *fleetBench) stopWorkers() (err error) {
	for _, s := range f.shards {
		err = errors.Join(err, s.stop())
	}
	f.shards = nil
	return err
}

// grow joins workers until there are size of them, and reports the cost of the last shard.
func (f *fleetBench) grow(ctx context.Context, size int) error {
	for f.workers()+f.Sizes[0] < size {
		if err := f.addShard(ctx); err != nil {
			return err
		}
	}
	return f.measureEvent("join", func() error { return f.addShard(ctx) })
}

// powerCut restarts all machines of a cluster that has one shard.
func (f *fleetBench) powerCut(ctx context.Context) (err error) {
	for _, n := range f.c.Nodes {
		err = errors.Join(err, n.PowerOff())
	}
	if err := errors.Join(err, f.stopWorkers()); err != nil {
		return err
	}
	return f.measureEvent("power-cut", func() error {
		for _, n := range f.c.Nodes {
			if err := n.Boot(ctx); err != nil {
				return err
			}
		}
		return f.addShard(ctx)
	})
}

// rest measures the idle cluster, and returns the CPU time per worker in µs/s. baseline is that figure for the
// smallest cluster, or 0.
func (f *fleetBench) rest(ctx context.Context, baseline float64) (perNode float64, err error) {
	if err := retry.Sleep(ctx, f.Rest); err != nil { // New workers are still connecting to the followers.
		return 0, err
	}
	before, err1 := f.summary(0)
	cpu, seconds, err2 := measureServers(func() error { return retry.Sleep(ctx, f.Rest) })
	after, err3 := f.summary(0)
	if err := errors.Join(err1, err2, err3); err != nil {
		return 0, err
	}
	var memory int64
	for _, n := range f.c.Nodes {
		bytes, err := n.Memory(namespaces.Server)
		if err != nil {
			return 0, err
		}
		memory = max(memory, bytes)
	}
	perNode = 1e6 * cpu / seconds / float64(f.workers())
	result := measure.Result{Name: "rest/per-node", Value: perNode, Unit: "µs/s", Note: fmt.Sprint(after.Sessions-before.Sessions, " sessions were reopened")}
	if baseline > 0 {
		result = result.WithPeer(fmt.Sprint(f.Sizes[0], " workers"), baseline, measure.LowerIsBetter)
	}
	return perNode, f.report(result, measure.Result{Name: "rest", Value: cpu / seconds, Unit: "processors", Note: "all servers together"},
		measure.Result{Name: "rest/memory", Value: float64(memory >> 20), Unit: "MiB", Note: "the largest server"})
}

// startJobs gives every worker a job.
func (f *fleetBench) startJobs(ctx context.Context) error {
	if err := f.site.SubmitJobs(ctx, f.workers()); err != nil {
		return err
	}
	return f.await(ctx, "the jobs", func(sum simnode.Summary) error { return sum.CheckJobs(f.workers()) })
}

// election kills the leader of a busy cluster.
func (f *fleetBench) election(ctx context.Context) error {
	if err := f.measureEvent("start-jobs", func() error { return f.startJobs(ctx) }); err != nil {
		return err
	}
	leader, err := f.c.Leader(ctx)
	if err != nil {
		return err
	}
	if err := errors.Join(leader.Plug(false), leader.PowerOff()); err != nil {
		return err
	}
	if err := f.measureEvent("election", func() error { return f.awaitLeases(ctx) }); err != nil {
		return err
	}
	if err := f.await(ctx, "the new leader's assignments", simnode.Summary.CheckAssignments); err != nil {
		return err
	}
	sum, err := f.summary(0)
	if err != nil {
		return err
	}
	return f.report(measure.Result{Name: "election/jobs-kept", Value: float64(f.workers() - sum.JobsLost), Unit: "jobs", Note: fmt.Sprint(sum.JobsLost, " were lost")})
}

// measureServers returns the CPU time that all servers use while run runs, and the elapsed wall time.
func measureServers(run func() error) (cpu, seconds float64, err error) {
	before, err1 := measure.TreeCPU("/proc", os.Getpid())
	began := time.Now()
	err2 := run()
	after, err3 := measure.TreeCPU("/proc", os.Getpid())
	return after.Minus(before).ByRole["server"], time.Since(began).Seconds(), errors.Join(err1, err2, err3)
}

func (f *fleetBench) measureEvent(name string, run func() error) error {
	before, err1 := f.summary(0)
	cpu, seconds, err2 := measureServers(run)
	after, err3 := f.summary(0)
	if err := errors.Join(err1, err2, err3); err != nil {
		return err
	}
	return f.report(measure.Result{Name: name + "/time", Value: seconds, Unit: "s", Note: fmt.Sprint(after.Expiries-before.Expiries, " leases expired")},
		measure.Result{Name: name + "/cpu", Value: cpu, Unit: "s", Note: "all servers together"})
}

func (f *fleetBench) summary(since time.Duration) (sum simnode.Summary, err error) {
	for _, s := range f.shards {
		part, err := s.summary(since)
		if err != nil {
			return sum, err
		}
		sum.Expiries += part.Expiries
		sum.Sessions += part.Sessions
		sum.Jobs += part.Jobs
		sum.JobsLost += part.JobsLost
		sum.Outdated += part.Outdated
		sum.Waiting += part.Waiting
		sum.Example = cmp.Or(sum.Example, part.Example)
	}
	return sum, nil
}

// awaitLeases waits until every worker has renewed its lease with a heartbeat that was sent after this call began.
func (f *fleetBench) awaitLeases(ctx context.Context) error {
	return f.await(ctx, "the workers' leases", simnode.Summary.Err)
}

func (f *fleetBench) await(ctx context.Context, what string, check func(simnode.Summary) error) error {
	ctx, cancel := context.WithTimeout(ctx, f.TimeScale.Apply(5*time.Minute))
	defer cancel()
	began := keeper.Boottime()
	if err := wait.Until(ctx, what, func() error {
		sum, err := f.summary(began)
		return cmp.Or(err, check(sum))
	}); err != nil {
		return fmt.Errorf("%w\n%s", err, f.c.Logs())
	}
	return nil
}

func (f *fleetBench) report(results ...measure.Result) (err error) {
	for _, r := range results {
		r.Name = fmt.Sprintf("fleet/%s/%d", r.Name, f.workers())
		if f.TimeScale > 1 { // Such results are not comparable with others.
			r.Name += fmt.Sprint("/timescale-", f.TimeScale)
		}
		fmt.Fprintln(os.Stderr, "  ", r.Name, measure.FormatNumber(r.Value), r.Unit, r.Note)
		err = errors.Join(err, f.results.Encode(r))
	}
	return err
}
