// Bench measures Runink against its peers and prints ratios.
//
//	make bench                            # every group
//	make bench ARGS="-only rows,launch"   # some of them
//	make bench ARGS="-quick"              # small, to see that it works
//
// It promises: peer and we run in the same rounds, one after the other; what is reported is
// the median; a peer that gives another output than we do, or is missing, is an error and
// no figure; nothing runs outside a temporary folder and loopback, and nothing is left when
// it ends, except generated tables in build/bench. A ratio above 1 means that we are better.
//
// It never judges: no figure makes it fail. docs/reference/benchmarks.md says how each is taken.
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
)

// group is a set of figures that are taken together.
type group struct {
	name, what string
	isolation  string // what is enforced on both sides, where its figures do not say
	run        func(context.Context, *bench) error
}

// groups in the order in which they run.
func groups() []group {
	return []group{
		{"rows", "JSON lines and CSV: filter, derive, write", "none: plain processes", rows},
		{"parquet", "Parquet files: filter, derive, write", "none: plain processes", parquetFiles},
		{"disk", "sort, groups and a join that do not fit the memory", "none: plain processes", disk},
		{"tpch", "the 22 queries of TPC-H", "none: plain processes", tpch},
		{"shuffle", "Q3 and Q18 of TPC-H in three slices for each step, and in one", "none: one plain process", parallelSteps},
		{"dbbench", "the groups and joins of db-benchmark", "none: plain processes", dbbench},
		{"streams", "pipelines that never end: Nexmark beside Flink, latency, recovery", "none: plain processes on loopback", streams},
		{"spread", "Q3 and Q18 on three nodes and on one, and a stream whose slice is killed", "none: nodes are processes of this machine", spread},
		{"fleet", "the control plane of 1,000 workers: at rest, in an election, after a power cut", "none: nodes are processes of this machine", fleet},
		{"connect", "other systems: S3, PostgreSQL, Kafka; memory of all connectors", "none: plain processes on loopback", connectGroup},
		{"nodes", "an object of S3 that three nodes read, and one", "none: nodes are processes of this machine", nodes},
		{"launch", "from the decision to the first instruction in a sandbox", "", launch},
		{"barn", "durable writes and linearizable reads", "none: plain processes on loopback", barnGroup},
		{"stored", "starting a control node that has many runs stored", "none: plain processes on loopback", stored},
		{"schedule", "placing on simulated nodes", "none: a function that is called", schedule},
		{"system", "submit, run and finish on a cluster of one node", "what make dev enforces on this host", system},
		{"jobs", "sbatch and squeue of an ordinary user, beside Slurm", "ours: namespaces and seccomp, limits as this host allows; Slurm: none", batchJobs},
		{"accounting", "memory and queries of a control node with a long history of jobs", "none: plain processes on loopback", accounting},
		{"catalog", "search among many datasets, and lineage of a dataset with many runs", "none: plain processes on loopback", catalogGroup},
		{"annotations", "queries among ten million annotations in PostgreSQL", "none: plain processes on loopback", annotationsGroup},
		{"quality", "what quality rules add to the time of a pipeline", "none: plain processes", qualityRules},
		{"pages", "live pages of one run on a cluster of one node", "", pages},
		{"llm", "how busy an @llm step keeps a server with a fixed number of slots", "none: a simulated model on loopback", llmSteps},
		{"logs", "forwarding logs, beside an OpenTelemetry collector", "none: plain processes on loopback", logs},
		{"boot", "from power-on to PID 1 and to Ready, in a virtual machine", "a virtual machine each", boot},
		{"trust", "what Secure Boot, attestation and encryption cost a boot and a write", "five virtual machines", trust},
		{"diskless", "from power-on to the first job's output, on a node without a disk", "a virtual machine each", diskless},
	}
}

// bench is what the groups share.
type bench struct {
	root    string  // of the repository
	dir     string  // temporary, removed at the end
	out     string  // results, plots: build/bench
	data    string  // the tables of tpch and dbbench, which stay
	modules string  // of Node.js, with DuckDB; needDuckDB sets it
	scale   float64 // of TPC-H
	queries string  // as the flag has them
	quick   bool
	rounds  int   // 0: as the group likes
	queued  []int // runs that wait in the system group, ascending
	log     io.Writer
	group   group // that runs
	results []Result
}

// add takes a figure.
func (b *bench) add(r Result) {
	if r.Isolation == "" {
		r.Isolation = b.group.isolation
	}
	b.results = append(b.results, r)
}

// logf tells what is being done.
func (b *bench) logf(format string, args ...any) { fmt.Fprintf(b.log, format+"\n", args...) }

// pick is full, or small in a quick run.
func pick[T any](b *bench, full, small T) T {
	if b.quick {
		return small
	}
	return full
}

// repeats is how often a round is taken.
func (b *bench) repeats(full, small int) int {
	if b.rounds > 0 {
		return b.rounds
	}
	return pick(b, full, small)
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM)
	var err error
	switch {
	case len(os.Args) == 3 && os.Args[1] == replicaCommand:
		err = replica(ctx, os.Args[2], os.Stdin)
	case len(os.Args) > 2 && os.Args[1] == reaperCommand:
		stop() // signals are the other program's
		status, err := reap(os.Args[2:])
		if err != nil {
			fmt.Fprintln(os.Stderr, "bench:", err)
		}
		os.Exit(status)
	case len(os.Args) == 3 && os.Args[1] == guestCommand:
		err = launchInGuest(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == nodesCommand:
		err = nodesInside(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == spreadCommand:
		err = spreadInside(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == fleetCommand:
		err = fleetInside(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == jobsCommand:
		err = jobsInside(ctx, os.Args[2], os.Stdout)
	case len(os.Args) == 3 && os.Args[1] == submitCommand:
		err = submitJobs(ctx, os.Args[2])
	default:
		err = run(ctx, os.Args[1:], os.Stdout, os.Stderr)
	}
	stop()
	switch {
	case errors.Is(err, flag.ErrHelp): // it was asked for, and given
	case err != nil:
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// options say which figures are taken, and how.
type options struct {
	groups         []group
	queued         []int
	rounds         int
	quick, keep    bool
	root, out, tmp string
	data, queries  string
	scale          uint
}

// parse reads the flags. What is wrong, and help, goes to stderr.
func parse(args []string, stderr io.Writer) (options, error) {
	var o options
	fs := flag.NewFlagSet("bench", flag.ContinueOnError)
	fs.SetOutput(stderr)
	only := fs.String("only", "", "groups, separated by commas; empty: all")
	fs.BoolVar(&o.quick, "quick", false, "small sizes and few rounds: shows that it works, measures little")
	fs.IntVar(&o.rounds, "rounds", 0, "rounds of each measurement; 0: as each group needs")
	fs.StringVar(&o.root, "root", ".", "folder of the repository, with bin/ built")
	fs.StringVar(&o.out, "out", "", "folder for results.json and plots; empty: build/bench, and build/bench/quick for what measures little")
	fs.StringVar(&o.tmp, "tmp", "", "folder for data, on the disk to measure; empty: the system's")
	fs.BoolVar(&o.keep, "keep", false, "leave the temporary folder")
	fs.StringVar(&o.data, "data", "", "tpch, dbbench: folder for the tables, which are written once and stay; empty: build/bench/data")
	fs.StringVar(&o.queries, "queries", "", "tpch, dbbench, streams: parts of the names of queries, separated by commas, such as q01 or csv/joins; empty: all")
	fs.UintVar(&o.scale, "scale", 1, "tpch: the scale; 1 is 6 million lines of orders. streams: millions of events. fleet: thousands of workers")
	queued := fs.String("queued", "", "system: how many runs wait, numbers separated by commas, ascending; empty: 0,10000,100000. jobs: the last number is how many wait for squeue")
	fs.Usage = func() {
		fmt.Fprint(stderr, "usage: bench [flags]\n\nMeasures Runink against its peers.\n  bench -only rows,launch\n  bench -quick\n"+
			"  bench -only system -queued 0,1000 -rounds 3\n  bench -only tpch -scale 10 -queries q01,q18\n\n")
		fs.PrintDefaults()
	}
	if err := fs.Parse(args); err != nil {
		return o, err
	}
	if fs.NArg() > 0 {
		return o, fmt.Errorf("unknown argument %q (groups are named with -only)", fs.Arg(0))
	}
	if o.scale == 0 {
		return o, errors.New("-scale must be 1 or more (-quick runs on a small sample)")
	}
	var err error
	if o.groups, err = choose(*only); err != nil {
		return o, err
	}
	o.queued, err = queueSizes(*queued, o.quick)
	return o, err
}

// run takes the figures that args ask for, prints them to stdout and saves them.
func run(ctx context.Context, args []string, stdout, stderr io.Writer) (err error) {
	o, err := parse(args, stderr)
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
	b := &bench{
		root: abs, dir: dir, out: o.out, data: data, scale: float64(o.scale), queries: o.queries,
		quick: o.quick, rounds: o.rounds, queued: o.queued, log: stderr,
	}
	var all error
	for _, g := range o.groups {
		// Groups use the same names for their clusters and files, so each has a folder.
		b.group, b.dir = g, filepath.Join(dir, g.name)
		if err := os.MkdirAll(b.dir, 0o755); err != nil {
			return err
		}
		b.logf("== %s: %s", g.name, g.what)
		if err := g.run(ctx, b); err != nil {
			all = errors.Join(all, fmt.Errorf("%s: %w", g.name, err))
			if ctx.Err() != nil {
				break
			}
		}
	}
	if len(b.results) > 0 {
		if err := save(filepath.Join(o.out, "results.json"), b.results); err != nil {
			all = errors.Join(all, err)
		}
		all = errors.Join(all, table(stdout, b.results))
	}
	return all
}

// choose finds the groups that -only names.
func choose(only string) ([]group, error) {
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
			return nil, fmt.Errorf("-only: no group %q (there are: %s)", name, strings.Join(names, ", "))
		}
		out = append(out, all[i])
	}
	return out, nil
}

// queueSizes reads -queued.
func queueSizes(list string, quick bool) ([]int, error) {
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
			return nil, fmt.Errorf("-queued: %q is not a number greater than the one before it", s)
		}
		out = append(out, n)
	}
	return out, nil
}
