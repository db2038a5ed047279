package engine

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/duckdb"
)

// cost is the time and memory that one engine used for a query.
type cost struct {
	CPU, Wall float64 // seconds
	Memory    float64 // MB
}

// contender is an engine that runs queries. It writes its result to out/NAME.parquet.
type contender struct {
	name           string
	run            func(ctx context.Context, q query, result string) (cost, error)
	baselineMemory float64 // MB used to copy a single row
}

// queryRun runs queries in the group's directory, in which "data" is a symbolic link to the tables.
type queryRun struct {
	b          *measure.Bench
	workload   workload
	contenders []contender // Runink, DuckDB, and for pipelines Polars if it is installed
}

// queryLine holds the median costs of one query, in the same order as the contenders.
type queryLine struct {
	title string
	rows  int
	costs []cost
}

func newQueryRun(ctx context.Context, b *measure.Bench, w workload, sql bool) (*queryRun, error) {
	r := &queryRun{b: b, workload: w}
	r.contenders = []contender{{name: "runink", run: r.runink}, {name: "duckdb", run: r.duckdb}}
	baseline := suite{files: "queries/empty.dsl", format: "parquet"}
	if sql {
		baseline.files = "queries/empty.sql"
	} else if _, err := os.Stat(r.python()); err == nil {
		r.contenders = append(r.contenders, contender{name: "polars", run: r.polars})
	} else {
		b.Logf("   skipping Polars: install micromamba and run make bench-setup to include it")
	}
	link := filepath.Join(b.Dir, "data") // may still point to the group's previous workload
	if err := errors.Join(os.RemoveAll(link), os.Symlink(w.data, link), os.MkdirAll(filepath.Join(b.Dir, "out"), 0o755)); err != nil {
		return nil, err
	}
	q, err := readQuery(baseline, w, filepath.Join(b.Root, "tools", "bench", baseline.files))
	if err != nil {
		return nil, err
	}
	costs, err := r.runRounds(ctx, q)
	if err != nil {
		return nil, fmt.Errorf("baseline run: %w", err)
	}
	for i, c := range costs {
		r.contenders[i].baselineMemory = c.Memory
	}
	return r, nil
}

func (r *queryRun) resultPath(c contender) string {
	return filepath.Join(r.b.Dir, "out", c.name+".parquet")
}

// measure runs a query in every engine and compares each result with DuckDB's.
func (r *queryRun) measure(ctx context.Context, s suite, file string) (queryLine, error) {
	q, err := readQuery(s, r.workload, file)
	if err != nil {
		return queryLine{}, err
	}
	line := queryLine{title: q.title}
	if line.costs, err = r.runRounds(ctx, q); err != nil {
		return line, err
	}
	db, err := duckdb.Start(ctx, r.b.Root, r.b.Dir, queryThreads)
	if err != nil {
		return line, err
	}
	reference := r.contenders[1]
	for _, c := range r.contenders {
		if c.name == reference.name {
			continue
		}
		if line.rows, err = compareResults(db, r.resultPath(c), r.resultPath(reference), q.ordered); err != nil {
			err = fmt.Errorf("output of %s differs from DuckDB's, so no result is reported (use -keep to inspect the last outputs): %w", c.name, err)
			break
		}
	}
	return line, errors.Join(err, db.Close())
}

// runRounds runs a query in each engine in turn, and returns the median cost per engine.
func (r *queryRun) runRounds(ctx context.Context, q query) ([]cost, error) {
	type samples struct{ cpu, wall, memory []float64 }
	all := make([]samples, len(r.contenders))
	for round := range r.b.NumRounds(3, 1) {
		progress := fmt.Sprintf("   %s round %d:", q.title, round+1)
		for i, c := range r.contenders {
			if err := errors.Join(os.RemoveAll(r.resultPath(c)), measure.SyncFS(r.b.Dir)); err != nil {
				return nil, err
			}
			got, err := c.run(ctx, q, r.resultPath(c))
			if err != nil {
				return nil, err
			}
			// Report at least 1 MB: smaller differences are noise, and a ratio needs a positive value.
			got.Memory = max(got.Memory-c.baselineMemory, 1)
			all[i] = samples{append(all[i].cpu, got.CPU), append(all[i].wall, got.Wall), append(all[i].memory, got.Memory)}
			progress += fmt.Sprintf(" %s %.3f s (cpu %.3f, %.0f MB)", c.name, got.Wall, got.CPU, got.Memory)
		}
		r.b.Logf("%s", progress)
	}
	var costs []cost
	for _, s := range all {
		costs = append(costs, cost{measure.Median(s.cpu), measure.Median(s.wall), measure.Median(s.memory)})
	}
	return costs, nil
}

// runinkArgs writes a query to a file, and returns the arguments with which Runink runs it.
func (r *queryRun) runinkArgs(q query) ([]string, error) {
	if q.isSQL() {
		file := filepath.Join(r.b.Dir, q.title+".sql")
		return []string{"sql", "--dir", "data", "--file", file, "--out", "out/result.parquet"}, os.WriteFile(file, []byte(q.sql), 0o644)
	}
	file := filepath.Join(r.b.Dir, q.title+".dsl")
	args := []string{"run", "--local", file}
	for name, value := range q.params {
		args = append(args, "--param", name+"="+value)
	}
	return args, os.WriteFile(file, []byte(q.dsl), 0o644)
}

// runink measures the whole `runink run --local` or `runink sql` command, including compilation.
func (r *queryRun) runink(ctx context.Context, q query, result string) (cost, error) {
	// Measure peak memory with time(1), which is small. The peak of a direct child would include the memory of this
	// process.
	timePath, err := measure.FindTool("time")
	if err != nil {
		return cost{}, err
	}
	args, err := r.runinkArgs(q)
	if err != nil {
		return cost{}, err
	}
	peak := filepath.Join(r.b.Dir, "peak")
	argv := append([]string{timePath, "-f", "%M", "-o", peak, filepath.Join(r.b.Root, "bin", "runink")}, args...)
	env := []string{"GOMAXPROCS=" + strconv.Itoa(queryThreads), "TMPDIR=" + r.b.Dir}
	if r.b.Scale >= 10 {
		env = append(env, "GOMEMLIMIT=896MiB") // 1 GiB including the binary's own pages
	}
	s, err := measure.RunCommand(ctx, r.b.Dir, env, argv...)
	if err != nil {
		return cost{}, err
	}
	peakText, err := os.ReadFile(peak)
	if err != nil {
		return cost{}, err
	}
	kib, err := strconv.ParseFloat(strings.TrimSpace(string(peakText)), 64)
	if err != nil {
		return cost{}, fmt.Errorf("time printed %q instead of the peak memory", peakText)
	}
	return cost{s.CPU.Seconds(), s.Wall.Seconds(), kib * 1024 / 1e6}, os.Rename(filepath.Join(r.b.Dir, "out", "result.parquet"), result)
}

// duckdb measures only the query, which runs in a new DuckDB process.
func (r *queryRun) duckdb(ctx context.Context, q query, result string) (_ cost, err error) {
	db, err := duckdb.Start(ctx, r.b.Root, r.b.Dir, queryThreads)
	if err != nil {
		return cost{}, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	for _, file := range q.tables {
		table, _, isFile := strings.Cut(file, ".")
		if !isFile {
			file += "/*." + q.format
		}
		if _, err := db.Query(fmt.Sprintf("CREATE VIEW %s AS FROM 'data/%s'", table, file)); err != nil {
			return cost{}, err
		}
	}
	a, err := db.Query(fmt.Sprintf("COPY (%s\n) TO %s (FORMAT parquet, COMPRESSION zstd)", q.sql, duckdb.Quote(result)))
	if err != nil {
		return cost{}, err
	}
	status, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(db.PID()), "status"))
	return cost{a.CPU.Seconds(), a.Wall.Seconds(), float64(measure.ParsePeakMemory(status)) / 1e6}, err
}

func (r *queryRun) python() string {
	return filepath.Join(r.b.Root, "build", "bench", "polars", "bin", "python")
}

// polars measures only the query, which runs in a new Python process.
func (r *queryRun) polars(ctx context.Context, q query, result string) (cost, error) {
	argv := []string{r.python(), filepath.Join(r.b.Root, "tools", "bench", "peers", "polars_queries.py"), q.title, q.format, result}
	for name, value := range q.params {
		argv = append(argv, name+"="+value)
	}
	s, err := measure.RunCommand(ctx, r.b.Dir, []string{"POLARS_MAX_THREADS=" + strconv.Itoa(queryThreads)}, argv...)
	if err != nil {
		return cost{}, err
	}
	var c cost
	if err := json.Unmarshal([]byte(s.Stdout), &c); err != nil {
		return c, fmt.Errorf("polars_queries.py printed %q instead of its measurements", s.Stdout)
	}
	return c, nil
}
