package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/runink/runink/tools/duckdb"
)

// cost is what one program spent on a query.
type cost struct {
	CPU, Wall float64 // seconds
	Memory    float64 // MB
}

// contender is a program that runs queries. It writes its result to out/NAME.parquet.
type contender struct {
	name  string
	run   func(ctx context.Context, q query, result string) (cost, error)
	empty float64 // MB that it holds to copy one row
}

// queryRun runs queries in the group's folder, where "data" leads to the tables.
type queryRun struct {
	b          *bench
	workload   workload
	contenders []contender // we, DuckDB, and Polars if it is installed
}

// queryLine has the medians of one query, in the order of the contenders.
type queryLine struct {
	title string
	rows  int
	costs []cost
}

func newQueryRun(ctx context.Context, b *bench, w workload) (*queryRun, error) {
	r := &queryRun{b: b, workload: w}
	r.contenders = []contender{{name: "runink", run: r.runink}, {name: "duckdb", run: r.duckdb}}
	if _, err := os.Stat(r.python()); err == nil {
		r.contenders = append(r.contenders, contender{name: "polars", run: r.polars})
	} else {
		b.logf("   Polars is left out: make bench-setup installs it where there is micromamba")
	}
	if err := errors.Join(os.Symlink(w.data, filepath.Join(b.dir, "data")), os.Mkdir(filepath.Join(b.dir, "out"), 0o755)); err != nil {
		return nil, err
	}
	q, err := readQuery(suite{format: "parquet"}, w, filepath.Join(b.root, "tools", "bench", "queries", "empty.dsl"))
	if err != nil {
		return nil, err
	}
	costs, err := r.rounds(ctx, q)
	if err != nil {
		return nil, fmt.Errorf("the empty run: %w", err)
	}
	for i, c := range costs {
		r.contenders[i].empty = c.Memory
	}
	return r, nil
}

func (r *queryRun) result(c contender) string {
	return filepath.Join(r.b.dir, "out", c.name+".parquet")
}

// measure runs a query in all programs, and compares the results with DuckDB's.
func (r *queryRun) measure(ctx context.Context, s suite, file string) (queryLine, error) {
	q, err := readQuery(s, r.workload, file)
	if err != nil {
		return queryLine{}, err
	}
	line := queryLine{title: q.title}
	if line.costs, err = r.rounds(ctx, q); err != nil {
		return line, err
	}
	db, err := duckdb.Start(ctx, r.b.root, r.b.dir, queryThreads)
	if err != nil {
		return line, err
	}
	judge := r.contenders[1]
	for _, c := range r.contenders {
		if c.name == judge.name {
			continue
		}
		if line.rows, err = sameResults(db, r.result(c), r.result(judge), q.ordered); err != nil {
			err = fmt.Errorf("the result of %s is not DuckDB's, so there is no figure (-keep leaves the last results): %w", c.name, err)
			break
		}
	}
	return line, errors.Join(err, db.Close())
}

// rounds lets the programs take turns, and returns the medians of each.
func (r *queryRun) rounds(ctx context.Context, q query) ([]cost, error) {
	type samples struct{ cpu, wall, memory []float64 }
	all := make([]samples, len(r.contenders))
	for round := range r.b.repeats(3, 1) {
		said := fmt.Sprintf("   %s round %d:", q.title, round+1)
		for i, c := range r.contenders {
			if err := errors.Join(os.RemoveAll(r.result(c)), settle(r.b.dir)); err != nil {
				return nil, err
			}
			got, err := c.run(ctx, q, r.result(c))
			if err != nil {
				return nil, err
			}
			// A megabyte is the noise of the subtraction, and a ratio needs more than zero.
			got.Memory = max(got.Memory-c.empty, 1)
			all[i] = samples{append(all[i].cpu, got.CPU), append(all[i].wall, got.Wall), append(all[i].memory, got.Memory)}
			said += fmt.Sprintf(" %s %.3f s (cpu %.3f, %.0f MB)", c.name, got.Wall, got.CPU, got.Memory)
		}
		r.b.logf("%s", said)
	}
	var costs []cost
	for _, s := range all {
		costs = append(costs, cost{median(s.cpu), median(s.wall), median(s.memory)})
	}
	return costs, nil
}

// runink measures the whole command, with the compiler.
func (r *queryRun) runink(ctx context.Context, q query, result string) (cost, error) {
	// A child of this process would count this process's memory as its own. The program time is small.
	timer, err := need("time")
	if err != nil {
		return cost{}, err
	}
	file, peak := filepath.Join(r.b.dir, q.title+".dsl"), filepath.Join(r.b.dir, "peak")
	if err := os.WriteFile(file, []byte(q.dsl), 0o644); err != nil {
		return cost{}, err
	}
	argv := []string{timer, "-f", "%M", "-o", peak, filepath.Join(r.b.root, "bin", "runink"), "run", "--local", file}
	for name, value := range q.params {
		argv = append(argv, "--param", name+"="+value)
	}
	env := []string{"GOMAXPROCS=" + strconv.Itoa(queryThreads), "TMPDIR=" + r.b.dir}
	if r.b.scale >= 10 {
		env = append(env, "GOMEMLIMIT=896MiB") // 1 GiB with the program's own pages
	}
	s, err := spend(ctx, r.b.dir, env, argv...)
	if err != nil {
		return cost{}, err
	}
	said, err := os.ReadFile(peak)
	if err != nil {
		return cost{}, err
	}
	kib, err := strconv.ParseFloat(strings.TrimSpace(string(said)), 64)
	if err != nil {
		return cost{}, fmt.Errorf("time printed %q where the peak memory belongs", said)
	}
	return cost{s.cpu.Seconds(), s.wall.Seconds(), kib * 1024 / 1e6}, os.Rename(filepath.Join(r.b.dir, "out", "result.parquet"), result)
}

// duckdb measures the query alone, in a new process.
func (r *queryRun) duckdb(ctx context.Context, q query, result string) (_ cost, err error) {
	db, err := duckdb.Start(ctx, r.b.root, r.b.dir, queryThreads)
	if err != nil {
		return cost{}, err
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	for _, file := range q.tables {
		if _, err := db.Query(fmt.Sprintf("CREATE VIEW %s AS FROM 'data/%s'", strings.TrimSuffix(file, filepath.Ext(file)), file)); err != nil {
			return cost{}, err
		}
	}
	a, err := db.Query(fmt.Sprintf("COPY (%s) TO %s (FORMAT parquet, COMPRESSION zstd)", q.sql, duckdb.Text(result)))
	if err != nil {
		return cost{}, err
	}
	status, err := os.ReadFile(filepath.Join("/proc", strconv.Itoa(db.PID()), "status"))
	return cost{a.CPU.Seconds(), a.Wall.Seconds(), float64(peakOf(status)) / 1e6}, err
}

func (r *queryRun) python() string {
	return filepath.Join(r.b.root, "build", "bench", "polars", "bin", "python")
}

// polars measures the query alone, in a new process.
func (r *queryRun) polars(ctx context.Context, q query, result string) (cost, error) {
	argv := []string{r.python(), filepath.Join(r.b.root, "tools", "bench", "peers", "polars_queries.py"), q.title, q.format, result}
	for name, value := range q.params {
		argv = append(argv, name+"="+value)
	}
	s, err := spend(ctx, r.b.dir, []string{"POLARS_MAX_THREADS=" + strconv.Itoa(queryThreads)}, argv...)
	if err != nil {
		return cost{}, err
	}
	var c cost
	if err := json.Unmarshal([]byte(s.out), &c); err != nil {
		return c, fmt.Errorf("polars_queries.py printed %q where its figures belong", s.out)
	}
	return c, nil
}
