package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/runink/runink/tools/bench/measure"
)

// sqlSuite returns the suite of the SQL files in dir, which is absolute or relative to tools/bench.
func sqlSuite(dir string) suite {
	return suite{name: "sql/" + filepath.Base(dir), files: dir + "/*.sql", format: "parquet"}
}

// SQL measures `runink sql` and DuckDB on the same query texts.
func SQL(ctx context.Context, b *measure.Bench) error {
	if b.Workload != "" {
		return measureDirectory(ctx, b)
	}
	b.Logf("   skipping TPC-DS and other workloads that are not in the repository: pass their directory with -workload")
	tpch, startup := sqlSuite("queries/tpch"), sqlSuite("workloads/startup")
	generated := []suite{sqlSuite("workloads/tuning"), sqlSuite("workloads/heldout"), sqlSuite("workloads/scans"), sqlSuite("workloads/joinorder")}
	chosen, err := selectQueries(b, append([]suite{startup, tpch}, generated...))
	if err != nil {
		return err
	}
	if _, err := os.Stat(filepath.Join(b.Root, "bin", "runink-sql")); err != nil {
		return fmt.Errorf("`runink sql` would start more slowly than in a release; run `make build`: %w", err)
	}
	var runErr error
	for _, file := range chosen[startup] {
		name := startup.name + "/" + queryName(file)
		if err := measureStartup(ctx, b, name, file); err != nil {
			runErr = errors.Join(runErr, fmt.Errorf("%s: %w", name, err))
		}
	}
	runErr = errors.Join(runErr, runChosen(ctx, b, []suite{tpch}, chosen, tpchWorkload))
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return errors.Join(runErr, runChosen(ctx, b, generated, chosen, generatedWorkload))
}

// measureStartup measures a query that reads no table and prints the value 1. There is no peer, because DuckDB's
// startup would mostly be that of Node.js.
func measureStartup(ctx context.Context, b *measure.Bench, name, file string) error {
	sql, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	env := []string{"GOMAXPROCS=" + strconv.Itoa(queryThreads), "TMPDIR=" + b.Dir}
	var cpu, wall []float64
	for range b.NumRounds(31, 1) {
		s, err := measure.RunCommand(ctx, b.Dir, env, filepath.Join(b.Root, "bin", "runink"), "sql", string(sql))
		if err != nil {
			return err
		}
		if _, rows, _ := strings.Cut(s.Stdout, "\n"); !slices.Contains(strings.Fields(rows), "1") {
			return fmt.Errorf("got %q instead of a table with the value 1", s.Stdout)
		}
		cpu, wall = append(cpu, s.CPU.Seconds()*1000), append(wall, s.Wall.Seconds()*1000)
	}
	const note = "the whole process, which prints a table"
	b.Add(measure.Result{Name: name + "/cpu", Value: measure.Median(cpu), Unit: "ms", Note: note})
	b.Add(measure.Result{Name: name + "/wall", Value: measure.Median(wall), Unit: "ms", Note: note})
	return nil
}

// addSQLResults records the results of single queries, which a suite's means would hide. lines must not be empty.
func (r *queryRun) addSQLResults(s suite, lines []queryLine) {
	add := func(name, unit, note string, ours float64, peer string, theirs float64) {
		result := measure.Result{Name: s.name + "/" + name, Value: ours, Unit: unit, Note: note}
		r.b.Add(result.WithPeer(peer, theirs, measure.LowerIsBetter))
	}
	switch s.name {
	case "sql/scans":
		for _, l := range lines {
			add("cpu/"+l.title, "s", "Runink's whole process compared with the peer's query alone", l.costs[0].CPU, "duckdb", l.costs[1].CPU)
		}
	case "sql/joinorder":
		cpu := map[string]float64{}
		for _, l := range lines {
			cpu[l.title] = l.costs[0].CPU
		}
		if cpu["best"] > 0 && cpu["worst"] > 0 { // -queries may select only one
			add("cpu/worst", "s", "one star query in two written orders, both run by Runink", cpu["worst"], "best order", cpu["best"])
		}
	default:
		l := worstLine(lines, func(c cost) float64 { return c.CPU })
		add("cpu/worst", "s", l.title+" has the worst ratio", l.costs[0].CPU, "duckdb", l.costs[1].CPU)
		l = worstLine(lines, func(c cost) float64 { return c.Memory })
		add("memory/worst", "MB", l.title+" has the worst ratio", l.costs[0].Memory, "duckdb", l.costs[1].Memory)
	}
}

// worstLine returns the query for which Runink's metric is highest in proportion to DuckDB's.
func worstLine(lines []queryLine, metric func(cost) float64) queryLine {
	ratio := func(l queryLine) float64 { return metric(l.costs[0]) / metric(l.costs[1]) }
	return slices.MaxFunc(lines, func(a, b queryLine) int { return cmp.Compare(ratio(a), ratio(b)) })
}
