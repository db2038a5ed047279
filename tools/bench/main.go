// Bench measures Runink against comparable systems, called peers, and prints the ratios.
//
//	make bench                             # run every group
//	make bench ARGS="-only rows,launch"    # run selected groups
//	make bench ARGS="-quick"               # smoke test with small sizes
//
// Runink and its peers run alternately within the same rounds, and the median is reported. A ratio above 1 means
// that Runink is better. If a peer is missing, or its output differs from Runink's, Bench reports an error instead
// of a result. Everything runs in a temporary directory and on loopback, and nothing is left behind except the
// generated tables in build/bench.
//
// Bench has no performance thresholds, so a slow result never makes it fail. README.md describes how each result is
// measured.
//
// This package holds the flags and the list of groups. Related groups share a package: engine, streams, external,
// multinode, controlplane, jobs or node. All of them use package measure to take measurements and report results. To
// add a group, implement it in one of those packages and add it to the groups function. A group without a peer
// is a Go benchmark, which package gobench runs.
package main

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/runink/runink/tools/bench/controlplane"
	"github.com/runink/runink/tools/bench/engine"
	"github.com/runink/runink/tools/bench/external"
	"github.com/runink/runink/tools/bench/gobench"
	"github.com/runink/runink/tools/bench/jobs"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/bench/multinode"
	"github.com/runink/runink/tools/bench/node"
	"github.com/runink/runink/tools/bench/streams"
)

// group is a set of benchmarks that run together.
type group struct {
	name, description string
	isolation         string // describes how Runink and the peers are isolated; the default for Result.Isolation
	run               func(context.Context, *measure.Bench) error
}

// groups returns all groups in the order in which they run.
func groups() []group {
	return []group{
		{"rows", "JSON lines and CSV: filter, derive, write", "none: plain processes", engine.Rows},
		{"parquet", "Parquet files: filter, derive, write", "none: plain processes", engine.Parquet},
		{"disk", "sort, group-by and join with more data than fits in memory", "none: plain processes", engine.Disk},
		{"tpch", "the 22 TPC-H queries", "none: plain processes", engine.TPCH},
		{"shuffle", "TPC-H Q3 and Q18 with three slices per step, compared with one slice", "none: one plain process", engine.Shuffle},
		{"dbbench", "the group-by and join queries of db-benchmark", "none: plain processes", engine.DBBench},
		{"sql", "runink sql on TPC-H, events, a star schema, nested records and small files", "none: plain processes", engine.SQL},
		{"cores", "the speed-up of runink sql on 64 cores: predicted, and measured if this machine has many", "none: plain processes", engine.Cores},
		{"iceberg", "TPC-H from Iceberg tables, compared with plain Parquet", "none: plain processes", engine.Iceberg},
		{"tables", "TPC-H on a single-node cluster from managed tables, compared with Parquet files", "whatever make dev enforces on this host", engine.Tables},
		{"python", "Parquet through a Python step, compared with a pyarrow script", "none: plain processes", engine.Python},
		{"streams", "streaming pipelines: Nexmark compared with Flink, latency, recovery", "none: plain processes on loopback", streams.Run},
		{"changes", "a sum over a join of changing PostgreSQL tables, with small and large state", "none: plain processes on loopback", streams.Changes},
		{"spread", "recovery of a stream on three nodes after its slice is killed", "none: nodes are processes on this machine", multinode.Spread},
		{"scale", "TPC-H without @parallel on one, three and six nodes; Spark; skew; a lost node; 1,000 simulated workers", "none: nodes are processes on this machine", multinode.Scale},
		{"gpus", "a sleeping step on six stand-in GPUs, compared with one", "none: nodes are processes on this machine", multinode.GPUs},
		{"fleet", "control plane with 1,000 to 10,000 workers: idle, during an election, after a power cut", "none: nodes are processes on this machine", controlplane.Fleet},
		{"connect", "external systems: S3, PostgreSQL, Kafka; memory usage of all connectors", "none: plain processes on loopback", external.Connect},
		{"endpoint", "an aggregate through psql on the SQL endpoint, compared with PostgreSQL", "none: plain processes on loopback", external.Endpoint},
		{"nodes", "reading an S3 object with three nodes, compared with one", "none: nodes are processes on this machine", multinode.Nodes},
		{"launch", "time from the launch decision to the first instruction in a sandbox", "", node.Launch},
		{"barn", "durable writes and linearizable reads", "none: plain processes on loopback", controlplane.Barn},
		{"checksums", "the cost of checksums and comparisons to writes", "none: plain processes on loopback", controlplane.Checksums},
		{"stored", "startup of a control node with many stored runs", "none: plain processes on loopback", controlplane.Stored},
		{"partitions", "a control node's CPU time for one more partition, with many and with few", "none: only the control plane is measured", controlplane.Partitions},
		{"schedule", "placement on simulated nodes", "none: direct function calls", gobench.Group("tools/bench/controlplane", "BenchmarkSchedule", 3)},
		{"system", "submit, run and finish on a single-node cluster", "whatever make dev enforces on this host", jobs.System},
		{"jobs", "sbatch and squeue as an unprivileged user, compared with Slurm", "Runink: namespaces, seccomp, and the limits that this host supports; Slurm: none", jobs.Batch},
		{"queue", "CPU time of job starts, squeue and scancel with a long and varied queue, compared with Slurm", "none: only the control plane is measured", jobs.Queue},
		{"replay", "utilization and waits for a workload trace, compared with Slurm", "none: a simulation, and Slurm on loopback", jobs.Replay},
		{"accounting", "memory usage and query latency of a control node with a long job history", "none: plain processes on loopback", controlplane.Accounting},
		{"catalog", "search over many datasets, and lineage of a dataset with many runs", "none: plain processes on loopback", gobench.Group("tools/bench/controlplane", "BenchmarkCatalog", 21)},
		{"projects", "runink plan of 1,000 pipelines, compared with 100", "none: plain processes on loopback", gobench.Group("tools/bench/controlplane", "BenchmarkProjects", 5)},
		{"annotations", "queries over ten million annotations in PostgreSQL", "none: plain processes on loopback", gobench.Group("tools/bench/controlplane", "BenchmarkAnnotations", 101)},
		{"quality", "run-time overhead of quality rules", "none: plain processes", gobench.Group("tools/bench/engine", "BenchmarkQuality", 21)},
		{"pages", "live web UI pages for one run on a single-node cluster", "whatever make dev enforces on this host", gobench.Group("tools/bench/controlplane", "BenchmarkPages", 50)},
		{"llm", "how well an @llm step utilizes a server with a fixed number of slots", "none: a simulated model on loopback", gobench.Group("tools/bench/external", "BenchmarkLLM", 1)},
		{"logs", "log forwarding, compared with an OpenTelemetry collector", "none: plain processes on loopback", external.Logs},
		{"boot", "time from power-on to PID 1 and to Ready, in a virtual machine", "one virtual machine each", node.Boot},
		{"trust", "overhead of Secure Boot, attestation and encryption on boot time and write latency", "five virtual machines", node.Trust},
		{"diskless", "time from power-on to the first job's output, on a diskless node", "one virtual machine each", node.Diskless},
	}
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	var err error
	switch {
	case len(os.Args) == 3 && os.Args[1] == controlplane.ReplicaCommand:
		err = controlplane.ServeReplica(ctx, os.Args[2], os.Stdin)
	case len(os.Args) > 2 && os.Args[1] == jobs.ReaperCommand:
		stop() // Reap forwards signals to the child
		status, err := jobs.Reap(os.Args[2:])
		if err != nil {
			fmt.Fprintln(os.Stderr, "bench:", err)
		}
		os.Exit(status)
	case len(os.Args) == 3 && os.Args[1] == node.GuestCommand:
		err = node.LaunchInGuest(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == multinode.NodesCommand:
		err = multinode.NodesInNamespaces(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == multinode.GPUsCommand:
		err = multinode.GPUsInNamespaces(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == multinode.SpreadCommand:
		err = multinode.SpreadInNamespaces(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == multinode.ScaleCommand:
		err = multinode.ScaleInNamespaces(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == controlplane.FleetShardCommand:
		err = controlplane.FleetShard(ctx, os.Args[2], os.Stdin, os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == controlplane.FleetCommand:
		err = controlplane.FleetInNamespaces(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == jobs.BatchCommand:
		err = jobs.BatchInNamespaces(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == jobs.QueueCommand:
		err = jobs.QueueInNamespaces(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == jobs.SubmitVariedCommand:
		err = jobs.SubmitVaried(ctx, os.Args[2])
	case len(os.Args) == 3 && os.Args[1] == jobs.SubmitCommand:
		err = jobs.Submit(ctx, os.Args[2])
	default:
		err = run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	}
	stop()
	switch {
	case errors.Is(err, flag.ErrHelp): // the help text has been printed, as requested
	case err != nil:
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// options holds the parsed command-line flags.
type options struct {
	groups         []group
	queued         []int
	rounds         int
	quick, keep    bool
	root, out, tmp string
	data, queries  string
	scale          uint
	timeScale      uint
	trace          string
	workload       string
}

// parseFlags parses the command line. Flag errors and the help text are printed to stderr.
func parseFlags(args []string, stderr io.Writer) (options, error) {
	var o options
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	fs.SetOutput(stderr)
	only := fs.String("only", "", "comma-separated groups to run (default all)")
	fs.BoolVar(&o.quick, "quick", false, "smoke test with small sizes and few rounds; the results mean little")
	fs.IntVar(&o.rounds, "rounds", 0, "rounds per measurement (default depends on the group)")
	fs.StringVar(&o.root, "root", ".", "repository root, in which bin/ must already be built")
	fs.StringVar(&o.out, "out", "", "directory for results.json and plots (default build/bench, or build/bench/quick with -quick)")
	fs.StringVar(&o.tmp, "tmp", "", "directory for temporary data, on the disk to measure (default is the system's temporary directory)")
	fs.BoolVar(&o.keep, "keep", false, "keep the temporary directory")
	fs.StringVar(&o.data, "data", "", "tpch, dbbench, sql, cores: directory for the tables, which are generated once and reused (default build/bench/data)")
	fs.StringVar(&o.queries, "queries", "", "tpch, dbbench, sql, iceberg, streams, scale: comma-separated substrings of the query names to run, such as q01 or csv/joins (default all)")
	fs.UintVar(&o.scale, "scale", 1, "tpch, sql, iceberg, scale: scale factor, where 1 is 6 million line items; cores: multiplies the tables; streams: millions of events; fleet: thousands of workers")
	fs.UintVar(&o.timeScale, "timescale", 1, "fleet: multiplier for leases and other timeouts, for a machine that is too slow for its workers")
	fs.StringVar(&o.workload, "workload", "", "sql: a directory of Parquet tables and .sql files, to measure instead of the built-in queries")
	fs.StringVar(&o.trace, "trace", "", "replay: a trace in the Standard Workload Format (default is the model of Lublin and Feitelson)")
	queued := fs.String("queued", "", "system: comma-separated numbers of queued runs, in ascending order (default 0,10000,100000); jobs: the last number sets how many pending jobs squeue lists")
	fs.Usage = func() {
		fmt.Fprint(stderr, "usage: bench [flags]\n\nMeasures Runink against its peers.\n  bench -only rows,launch\n  bench -quick\n"+
			"  bench -only system -queued 0,1000 -rounds 3\n  bench -only tpch -scale 10 -queries q01,q18\n\n")
		fs.PrintDefaults()
	}
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if fs.NArg() > 0 {
		return o, fmt.Errorf("unknown argument %q (use -only to select groups)", fs.Arg(0))
	}
	if o.timeScale == 0 {
		return o, errors.New("-timescale must be at least 1")
	}
	if o.scale == 0 {
		return o, errors.New("-scale must be at least 1 (use -quick for a small sample)")
	}
	var err error
	if o.groups, err = selectGroups(*only); err != nil {
		return o, err
	}
	o.queued, err = parseQueueSizes(*queued, o.quick)
	return o, err
}

// run runs the groups that args select, prints the results to stdout and saves them.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) (err error) {
	o, err := parseFlags(args, stderr)
	if err != nil {
		return err
	}
	abs, err := filepath.Abs(o.root)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(o.tmp, "runink-bench-")
	if err != nil {
		return err
	}
	defer func() {
		if o.keep {
			fmt.Fprintln(stderr, "kept:", dir)
			return
		}
		err = errors.Join(err, os.RemoveAll(dir))
	}()
	if o.out == "" {
		o.out = filepath.Join(abs, "build", "bench")
		if o.quick {
			o.out = filepath.Join(o.out, "quick")
		}
	}
	if err := os.MkdirAll(o.out, 0o755); err != nil {
		return err
	}
	data, err := filepath.Abs(cmp.Or(o.data, filepath.Join(abs, "build", "bench", "data")))
	if err != nil {
		return err
	}
	b := &measure.Bench{
		Root: abs, Dir: dir, Out: o.out, Data: data, Scale: float64(o.scale), TimeScale: o.timeScale, Queries: o.queries, Trace: o.trace,
		Workload: o.workload,
		Quick:    o.quick, Rounds: o.rounds, Queued: o.queued, Log: stderr,
	}
	var runErr error
	for _, g := range o.groups {
		// Each group gets its own directory, because groups use the same names for their clusters and files.
		b.Group, b.Isolation, b.Dir = g.name, g.isolation, filepath.Join(dir, g.name)
		if err := os.MkdirAll(b.Dir, 0o755); err != nil {
			return err
		}
		b.Logf("== %s: %s", g.name, g.description)
		if err := g.run(ctx, b); err != nil {
			runErr = errors.Join(runErr, fmt.Errorf("%s: %w", g.name, err))
			if ctx.Err() != nil {
				break
			}
		}
	}
	if len(b.Results) > 0 {
		if err := measure.SaveResults(filepath.Join(o.out, "results.json"), b.Results); err != nil {
			runErr = errors.Join(runErr, err)
		}
		runErr = errors.Join(runErr, measure.PrintTable(stdout, b.Results))
	}
	return runErr
}

// selectGroups returns the groups listed in the -only flag.
func selectGroups(only string) ([]group, error) {
	all := groups()
	if only == "" {
		return all, nil
	}
	var names []string
	for _, g := range all {
		names = append(names, g.name)
	}
	var out []group
	for name := range strings.SplitSeq(only, ",") {
		i := slices.Index(names, strings.TrimSpace(name))
		if i < 0 {
			return nil, fmt.Errorf("-only: unknown group %q (available: %s)", name, strings.Join(names, ", "))
		}
		out = append(out, all[i])
	}
	return out, nil
}

// parseQueueSizes parses the -queued flag.
func parseQueueSizes(list string, quick bool) ([]int, error) {
	if list == "" {
		if quick {
			return []int{0, 20}, nil
		}
		return []int{0, 10_000, 100_000}, nil
	}
	var out []int
	for s := range strings.SplitSeq(list, ",") {
		n, err := strconv.Atoi(strings.TrimSpace(s))
		if err != nil || n < 0 || len(out) > 0 && n <= out[len(out)-1] {
			return nil, fmt.Errorf("-queued: invalid value %q: expected non-negative integers in ascending order", s)
		}
		out = append(out, n)
	}
	return out, nil
}
