package multinode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/slicechan"
	"github.com/runink/runink/tools/bench/engine"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/servers"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// ScaleCommand is the subcommand that runs the part of the scale group that needs its own namespaces.
const ScaleCommand = "scale-in-namespaces"

// nodeCPUs is the CPU quota of each node while the speed-up is measured, so that six nodes fit on two CPUs.
const nodeCPUs = 0.25

type scaleBench struct {
	spreadBench
	Tables   []string // directories whose files are served from S3
	TaskSize string
	// ETLTaskSize is the default, or less if that is needed to divide the line items.
	ETLTaskSize string
	SkewRows    int
	Queries     []string
	Parts       []string // the measurements to take
	ETLJobs     []string

	store    *servers.S3
	endpoint string
	bundles  map[string]string // by query and number of nodes
	rows     map[string]string // the output of each query's first run
}

// scaleParts names the measurements of the scale group. -queries can select them.
var scaleParts = []string{"cpu", "spark", "etl", "speedup", "skew", "loss", "width"}

// Scale measures pipelines without annotations for placement on one, three and six nodes.
func Scale(ctx context.Context, b *measure.Bench) error {
	// The task size is the default at scale 10, and proportional to the scale, so that the runs are always divided.
	s := scaleBench{spreadBench: spreadBench{Dir: b.Dir, Root: b.Root}, TaskSize: measure.Pick(b, strconv.Itoa(int(b.Scale*slicechan.DefaultTaskBytes/10)), "16Ki")}
	var queries []string
	for q := range 22 {
		queries = append(queries, fmt.Sprintf("q%02d", q+1))
	}
	s.Queries, s.Parts = selected(b, measure.Pick(b, queries, []string{"q03"})), selected(b, scaleParts)
	s.ETLJobs = selected(b, etlJobNames())
	if slices.Contains(s.Parts, "width") {
		if err := measureWidth(ctx, b); err != nil || len(s.Parts) == 1 {
			return err
		}
	}
	scale := measure.Pick(b, b.Scale, 0.02)
	tpch, err := engine.TPCHData(ctx, b, scale)
	if err != nil {
		return err
	}
	s.ETLTaskSize = strconv.Itoa(int(min(scale/2, 1) * slicechan.DefaultTaskBytes))
	s.SkewRows = int(scale * skewRowsPerScale)
	s.Tables = []string{tpch}
	if slices.Contains(s.Parts, "skew") {
		joins, err := engine.SkewData(ctx, b, s.SkewRows)
		if err != nil {
			return err
		}
		s.Tables = append(s.Tables, joins)
	}
	if slices.Contains(s.Parts, "etl") {
		shipments, err := engine.ShipmentData(ctx, b, tpch)
		if err != nil {
			return err
		}
		s.Tables = append(s.Tables, shipments)
	}
	return b.RunInNamespaces(ctx, ScaleCommand, s, "TMPDIR="+s.Dir)
}

// selected returns the names that -queries selects, or all of them if it selects none.
func selected(b *measure.Bench, names []string) []string {
	if some := slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !b.Selected(name) }); len(some) > 0 {
		return some
	}
	return names
}

// skewRowsPerScale is the size of the probe side of the skew benchmark at scale 1.
const skewRowsPerScale = 4_000_000

// ScaleInNamespaces implements ScaleCommand. It prints each result to out as JSON.
func ScaleInNamespaces(ctx context.Context, arg string, out io.Writer) error {
	s := &scaleBench{bundles: map[string]string{}, rows: map[string]string{}}
	s.results = json.NewEncoder(out)
	if err := errors.Join(json.Unmarshal([]byte(arg), s), namespaces.Enter()); err != nil {
		return err
	}
	return servers.Run(os.Stderr, func(o servers.Owner) (err error) {
		program := namespaces.Program(filepath.Join(s.Root, "bin", "runink"))
		cfg := namespaces.Config{Dir: o.TempDir(), Program: program, Nodes: 1, Workers: 6, Disk: namespaces.InDir, Jobs: true, CPUGroups: namespaces.CanLimitCPU()}
		if s.c, err = namespaces.New(ctx, cfg); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, s.c.Close()) }()
		if err := s.prepare(ctx, o); err != nil {
			return err
		}
		// A node unpacks its engine during its first run, which must not count against the first measurement.
		if _, err := s.run(ctx, s.Queries[0], 6, nil); err != nil {
			return err
		}
		for _, part := range []struct {
			name    string
			cpus    float64
			measure func(context.Context) error
		}{{"cpu", 0, s.measureCPU}, {"spark", 0, s.measureSpark}, {"etl", 0, s.measureETL}, {"speedup", nodeCPUs, s.measureSpeedup}, {"skew", nodeCPUs, s.measureSkew}, {"loss", nodeCPUs, s.measureLoss}} {
			if !slices.Contains(s.Parts, part.name) {
				continue
			}
			if part.cpus > 0 && !cfg.CPUGroups {
				fmt.Fprintf(os.Stderr, "   %s is not measured, because it needs the cpu controller of cgroup v1\n", part.name)
				continue
			}
			for _, n := range s.c.Nodes[1:] {
				if part.cpus > 0 {
					err = errors.Join(err, n.LimitCPU(part.cpus))
				}
			}
			if err := errors.Join(err, part.measure(ctx)); err != nil {
				return err
			}
		}
		return nil
	})
}

// prepare serves the tables from S3, and labels the first one, three and six workers. The control node runs no slices.
func (s *scaleBench) prepare(ctx context.Context, o servers.Owner) (err error) {
	store := servers.StartS3On(o, namespaces.Operator)
	store.Bucket(o, "bench")
	for _, dir := range s.Tables {
		err = errors.Join(err, linkTree(dir, store.File("s3://bench")))
	}
	s.store, s.endpoint = store, store.Endpoint
	key, secret := filepath.Join(s.Dir, "key"), store.Key+":"+store.Secret
	s.c.CLI.Env = []string{"AWS_REGION=us-east-1", "AWS_EC2_METADATA_DISABLED=true", "RUNINK_SECRET_STORE=" + secret}
	err = errors.Join(err, os.WriteFile(key, []byte(secret), 0o600))
	commands := [][]string{
		{"herd", "put", measure.Herd},
		{"herd", "egress", "allow", measure.Herd, strings.TrimPrefix(s.endpoint, "http://")},
		{"secret", "put", "--herd", measure.Herd, "--file", key, "store"},
	}
	for _, nodes := range []int{1, 3, 6} {
		for _, n := range s.c.Nodes[1:][:nodes] {
			commands = append(commands, []string{"node", "label", n.Name, fmt.Sprintf("of-%d=true", nodes)})
		}
	}
	for _, args := range commands {
		if err == nil {
			_, err = s.c.CLI.Run(ctx, args...)
		}
	}
	return err
}

func linkTree(from, to string) error {
	return fs.WalkDir(os.DirFS(from), ".", func(name string, d fs.DirEntry, err error) error {
		switch {
		case err != nil || name == "one.parquet": // Every data set has this file.
			return err
		case d.IsDir():
			return os.MkdirAll(filepath.Join(to, name), 0o755)
		}
		return linkOrCopy(filepath.Join(from, name), filepath.Join(to, name))
	})
}

func linkOrCopy(from, to string) error {
	if os.Link(from, to) == nil {
		return nil
	}
	in, err := os.Open(from) // the directories are on different file systems
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.Create(to)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, in)
	return errors.Join(err, out.Close())
}

var localTable = regexp.MustCompile(`@source\("file://data/(\w+\.parquet)"([^)]*)\)`)

// bundle returns the bundle of a query that may use the given number of nodes.
func (s *scaleBench) bundle(ctx context.Context, query string, nodes int) (string, error) {
	name := fmt.Sprint(query, "-", nodes)
	if s.bundles[name] != "" {
		return s.bundles[name], nil
	}
	text, err := s.pipelineOf(query)
	if err != nil {
		return "", err
	}
	dsl := fmt.Sprintf("@affinity(label=\"of-%d=true\")\nFeature: Query\n\n", nodes) +
		localTable.ReplaceAllString(text, `@source("s3://bench/$1"$2, endpoint="`+s.endpoint+`") @secret("store", as="auth")`)
	s.bundles[name], err = s.build(ctx, name, strings.ReplaceAll(dsl, "result.parquet", "result.csv"))
	return s.bundles[name], err
}

// pipelineOf returns the pipeline of a query. If the name ends in .sql, the pipeline has that query as its only step.
func (s *scaleBench) pipelineOf(query string) (string, error) {
	family := "tpch"
	if !strings.HasPrefix(query, "q") {
		family = "skew"
	}
	name, isSQL := strings.CutSuffix(query, ".sql")
	file := filepath.Join(s.Root, "tools", "bench", "queries", family, name)
	steps, err := os.ReadFile(file + ".dsl")
	if err != nil || !isSQL {
		return string(steps), err
	}
	sql, err := os.ReadFile(file + ".sql")
	var text strings.Builder
	for _, source := range localTable.FindAllSubmatch(steps, -1) {
		if line := fmt.Sprintf("@source(\"file://data/%s\", on_error=fail)\n\n", source[1]); !strings.Contains(text.String(), line) {
			text.WriteString(line)
		}
	}
	fmt.Fprintf(&text, "@step(\"sql\", on_error=fail)\nWhen the query runs\n\"\"\"\n%s\"\"\"\n\n", strings.ReplaceAll(string(sql), "${fraction}", q11Fraction))
	return text.String() + `@sink("file://result.csv", on_error=fail)` + "\n", err
}

// build builds a pipeline, and returns its bundle.
func (s *scaleBench) build(ctx context.Context, name, dsl string) (string, error) {
	file, bundle := filepath.Join(s.Dir, name+".dsl"), filepath.Join(s.Dir, name+".bundle")
	if err := os.WriteFile(file, []byte(dsl), 0o600); err != nil {
		return "", err
	}
	_, err := s.c.CLI.Run(ctx, "build", file, "--out", bundle)
	return bundle, err
}

// scaleRun is one finished run.
type scaleRun struct {
	*v1.Run
	wall   float64 // seconds from the submission to the commit
	cpu    measure.CPUTime
	byNode []nodeCPU
}

// run runs a query and checks that it has the same output as before. during may be nil.
func (s *scaleBench) run(ctx context.Context, query string, nodes int, during func(id string) error) (r scaleRun, err error) {
	bundle, err := s.bundle(ctx, query, nodes)
	if err != nil {
		return r, err
	}
	if r, err = s.runBundle(ctx, bundle, during); err != nil {
		return r, err
	}
	rows, err := s.c.CLI.Run(ctx, "artifact", "get", r.Id+"/result")
	if want, ok := s.rows[query]; err == nil && ok && rows != want {
		err = fmt.Errorf("the output of %s on %d nodes differs from that of its first run", query, nodes)
	}
	s.rows[query] = rows
	return r, err
}

// runBundle runs a bundle until all its slices have exited. during may be nil.
func (s *scaleBench) runBundle(ctx context.Context, bundle string, during func(id string) error) (r scaleRun, err error) {
	before, err := nodesCPU()
	nodesBefore, nodesErr := s.cpuByNode()
	if err := errors.Join(err, nodesErr); err != nil {
		return r, err
	}
	id, err := s.c.CLI.Run(ctx, "run", bundle, "--herd", measure.Herd, "--task-size", s.TaskSize)
	if id = strings.TrimSpace(id); err == nil && during != nil {
		err = during(id)
	}
	if err == nil {
		_, err = s.c.CLI.Run(ctx, "watch", id)
	}
	if err == nil && during == nil { // A slice's CPU time is known once it has exited.
		err = wait.Until(ctx, "the exit of all workers", func() (err error) {
			if r.Run, err = s.getRun(ctx, id); err == nil && slices.ContainsFunc(r.Regions, func(x *v1.RunRegion) bool { return x.State == "stopping" }) {
				err = errors.New("a region is still stopping")
			}
			return err
		})
	} else if err == nil {
		r.Run, err = s.getRun(ctx, id)
	}
	after, cpuErr := nodesCPU()
	r.byNode, nodesErr = s.cpuByNode()
	if err := errors.Join(err, cpuErr, nodesErr); err != nil {
		logs, _ := s.c.CLI.Run(ctx, "logs", id) // best effort, for the message
		return r, fmt.Errorf("%s: %w\n%s", filepath.Base(bundle), err, logs)
	}
	r.cpu, r.wall = after.Minus(before), r.Ended.AsTime().Sub(r.Submitted.AsTime()).Seconds()
	for i := range r.byNode {
		r.byNode[i] = r.byNode[i].minus(nodesBefore[i])
	}
	if os.Getenv("RUNINK_BENCH_STAGES") != "" {
		r.printTimes()
		for _, command := range []string{"ps", "logs"} {
			text, _ := s.c.CLI.Run(ctx, command, id) // best effort, because it is only a diagnostic
			fmt.Fprintln(os.Stderr, text)
		}
	}
	return r, nil
}

// printTimes prints when each stage ran, and the CPU time of each node.
func (r scaleRun) printTimes() {
	for _, x := range r.GetScaling().GetStages() {
		fmt.Fprintf(os.Stderr, "%6d to %6d ms: %s, %d tasks, %.0f MB from other nodes\n", x.StartMillis, x.EndMillis, x.Name, x.Tasks, float64(x.RemoteBytes)/1e6)
	}
	fmt.Fprintf(os.Stderr, "%.2f s in all; CPU by node: %v\n", r.wall, r.byNode)
}

// work returns the time that all tasks took and the part of it that was repeated, in seconds, and the smallest share
// that one of the given number of nodes had.
func (r scaleRun) work(nodes int) (busy, repeated, smallestShare float64) {
	all := r.GetScaling().GetSlices() // the busiest first
	for _, w := range all {
		busy, repeated = busy+float64(w.BusyMicros)/1e6, repeated+float64(w.RepeatedMicros)/1e6
	}
	if len(all) >= nodes {
		smallestShare = float64(all[nodes-1].BusyMicros) / 1e6 / busy
	}
	return busy, repeated, smallestShare
}

func (r scaleRun) shuffledMB() (written, remote float64) {
	for _, stage := range r.GetScaling().GetStages() {
		written, remote = written+float64(stage.ShuffledBytes)/1e6, remote+float64(stage.RemoteBytes)/1e6
	}
	return written, remote
}

func geometricMean(values []float64) float64 {
	sum := 0.0
	for _, v := range values {
		sum += math.Log(max(v, 0.01)) // CPU time is counted in hundredths of a second
	}
	return math.Exp(sum / float64(len(values)))
}

func (s *scaleBench) report(results ...measure.Result) (err error) {
	for _, r := range results {
		r.Name = "scale/" + r.Name
		err = errors.Join(err, s.results.Encode(r))
	}
	return err
}

// The two sets of processes whose CPU time is reported.
const (
	sliceCPUNote   = "CPU time of the run's slices and their connectors"
	clusterCPUNote = "CPU time of slices, agents, server, user-space tunnels and the S3 server"
)

func (s *scaleBench) measureCPU(ctx context.Context) error {
	var (
		sliceCPU, totalCPU       [2][]float64
		written, remote, minimum = 0.0, 0.0, 1.0
	)
	for _, query := range s.Queries {
		var runs [2]scaleRun
		for i, nodes := range []int{1, 3} {
			var err error
			if runs[i], err = s.run(ctx, query, nodes, nil); err != nil {
				return err
			}
			sliceCPU[i], totalCPU[i] = append(sliceCPU[i], runs[i].cpu.ByRole["slices"]), append(totalCPU[i], runs[i].cpu.Total)
		}
		_, _, share := runs[1].work(3)
		w, r := runs[1].shuffledMB()
		written, remote, minimum = written+w, remote+r, min(minimum, share)
		fmt.Fprintf(os.Stderr, "   %s: CPU of slices %.2f s on one node and %.2f s on three; of everything %.2f s and %.2f s; smallest share %.0f%%; shuffled %.0f MB, %.0f MB between nodes\n",
			query, runs[0].cpu.ByRole["slices"], runs[1].cpu.ByRole["slices"], runs[0].cpu.Total, runs[1].cpu.Total, 100*share, w, r)
	}
	note := fmt.Sprintf("geometric mean of %d TPC-H queries that read from S3, on three nodes", len(s.Queries))
	versusOne := func(name, what string, cpu [2][]float64) measure.Result {
		return measure.Result{Name: name, Value: geometricMean(cpu[1]), Unit: "s", Note: note + "; " + what}.WithPeer("one node", geometricMean(cpu[0]), measure.LowerIsBetter)
	}
	return s.report(
		versusOne("cpu/slices", sliceCPUNote, sliceCPU),
		versusOne("cpu/cluster", clusterCPUNote, totalCPU),
		measure.Result{Name: "cpu/smallest-share", Value: 100 * minimum, Unit: "%", Note: "the least that any node did of any query's work"},
		measure.Result{Name: "cpu/shuffled", Value: written, Unit: "MB", Note: fmt.Sprintf("written to shuffle files by all queries, which sent %.0f MB between nodes", remote)},
	)
}

func (s *scaleBench) measureSkew(ctx context.Context) error {
	// The skewed file compresses better. With the usual task size, only the other one might be large enough to be divided.
	defer func(usual string) { s.TaskSize = usual }(s.TaskSize)
	s.TaskSize = strconv.Itoa(s.SkewRows / 3)
	skewed, err1 := s.run(ctx, "skewed", 6, nil)
	even, err2 := s.run(ctx, "even", 6, nil)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	if len(skewed.GetScaling().GetStages()) == 0 || len(even.GetScaling().GetStages()) == 0 {
		return errors.New("a join of the skew benchmark was not divided into tasks")
	}
	note := "a join on six nodes whose right side is too large to broadcast, and half of whose left rows have one key"
	return s.report(measure.Result{Name: "skew", Value: skewed.wall, Unit: "s", Note: note}.WithPeer("even keys", even.wall, measure.LowerIsBetter))
}

// measureLoss cuts the power of a worker's node halfway through the queries that shuffle the most.
func (s *scaleBench) measureLoss(ctx context.Context) error {
	var busy, repeated float64
	queries := slices.DeleteFunc([]string{"q03", "q09", "q13", "q18"}, func(q string) bool { return !slices.Contains(s.Queries, q) })
	for _, query := range queries {
		whole, err := s.run(ctx, query, 6, nil)
		if err != nil {
			return err
		}
		var victim *namespaces.Node
		r, err := s.run(ctx, query, 6, func(id string) (err error) {
			time.Sleep(time.Duration(whole.wall / 2 * float64(time.Second)))
			victim, err = s.cutWorker(ctx, id)
			return err
		})
		if err == nil && victim != nil {
			err = errors.Join(victim.Boot(ctx), s.c.Ready(ctx))
		}
		if err != nil {
			return err
		}
		b, again, _ := r.work(6)
		busy, repeated = busy+b-again, repeated+again
		fmt.Fprintf(os.Stderr, "   %s: %.1f s, and %.1f s with a lost node; %.0f%% of the work was repeated\n", query, whole.wall, r.wall, 100*again/(b-again))
	}
	if len(queries) == 0 {
		return nil
	}
	note := "task time that was repeated after one of six nodes lost power halfway, as a share of the run; " + strings.Join(queries, ", ")
	return s.report(measure.Result{Name: "loss", Value: 100 * repeated / busy, Unit: "%", Note: note})
}

// cutWorker powers off the node of a run's first worker. It returns nil if the run ends before it has one.
func (s *scaleBench) cutWorker(ctx context.Context, id string) (victim *namespaces.Node, err error) {
	err = wait.Until(ctx, "a worker", func() error {
		run, err := s.getRun(ctx, id)
		for _, region := range run.GetRegions() {
			for _, slice := range region.Slices {
				if i := slices.IndexFunc(s.c.Nodes, func(n *namespaces.Node) bool { return n.Name == slice.Node }); i >= 0 && slice.Role == "worker" && victim == nil {
					victim = s.c.Nodes[i]
				}
			}
		}
		if err == nil && victim == nil && run.Ended == nil {
			err = errors.New("the run has no worker yet")
		}
		return err
	})
	if err != nil || victim == nil {
		return nil, err
	}
	return victim, victim.PowerOff()
}

// nodesCPU returns the total CPU time of the nodes' processes.
func nodesCPU() (measure.CPUTime, error) {
	c, err := measure.TreeCPU("/proc", os.Getpid())
	stat, readErr := os.ReadFile("/proc/self/stat")
	own, commands, statErr := measure.ParseCPUTicks(stat)
	c.Total -= (own + commands) / measure.TicksPerSecond
	return c, errors.Join(err, readErr, statErr)
}
