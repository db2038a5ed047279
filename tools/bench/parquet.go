package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
)

// parquetFiles measures whole processes that do with Parquet files what those of rows do with JSON
// lines: from JSON lines to a Parquet file, and from that form to the same.
func parquetFiles(ctx context.Context, b *bench) error {
	r := &rowsRun{b: b, dir: filepath.Join(b.dir, "parquet"), programs: map[string][]string{}}
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return err
	}
	var err error
	if r.node, err = b.needDuckDB(); err != nil {
		return err
	}
	if r.base, err = readFlights(filepath.Join(b.root, "examples", "flights", "data", "flights.jsonl")); err != nil {
		return err
	}
	n := pick(b, 3_000_000, 30_000)
	text, columns := r.input(canonical), filepath.Join(r.dir, "flights.parquet")
	if _, err := writeRows(text, r.base, n, canonical); err != nil {
		return err
	}
	if _, err := r.duckdbParquet(ctx, "copy", text, columns); err != nil {
		return err
	}
	for _, c := range []struct{ name, scenario, in string }{{"from-json", "ToParquet", text}, {"from-parquet", "Parquet", columns}} {
		if r.programs[c.scenario], err = r.build(ctx, c.scenario); err != nil {
			return err
		}
		if err := r.compareParquet(ctx, c.name, c.scenario, c.in, n); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

func (r *rowsRun) compareParquet(ctx context.Context, name, scenario, in string, n int) error {
	ours, theirs := filepath.Join(r.dir, "out", "late.parquet"), filepath.Join(r.dir, "late-duckdb.parquet")
	var us, duck, query, usCPU, duckCPU []float64
	for round := range r.b.repeats(7, 1) {
		if err := settle(r.dir); err != nil {
			return err
		}
		o, err := r.local(ctx, scenario, nil, "-input", "flights="+in)
		if err != nil {
			return err
		}
		d, err := r.duckdbParquet(ctx, "late", in, theirs)
		if err != nil {
			return err
		}
		q, err := strconv.ParseFloat(strings.TrimSpace(d.out), 64)
		if err != nil {
			return fmt.Errorf("duckdb-parquet.cjs printed %q where the query's seconds belong", d.out)
		}
		r.b.logf("   %s round %d: runink %.3f s (cpu %.3f), duckdb %.3f s (cpu %.3f; query alone %.3f)", name, round+1, o.wall.Seconds(), o.cpu.Seconds(), d.wall.Seconds(), d.cpu.Seconds(), q)
		us, duck, query = append(us, o.wall.Seconds()), append(duck, d.wall.Seconds()), append(query, q)
		usCPU, duckCPU = append(usCPU, o.cpu.Seconds()), append(duckCPU, d.cpu.Seconds())
		same, err := r.duckdbParquet(ctx, "differences", ours, theirs)
		if err != nil {
			return err
		}
		if got := strings.TrimSpace(same.out); got != "0" {
			return fmt.Errorf("%s rows of DuckDB's output and ours differ: no figure (-keep leaves both)", got)
		}
	}
	res := Result{Name: "parquet/" + name, Value: median(us), Unit: "s", Note: fmt.Sprintf("%d rows, whole process, %d threads each, zstd; both files have the same rows", n, rowsThreads)}
	r.b.add(res.against("duckdb", median(duck), lower))
	res.Name, res.Note = res.Name+"/query", "our whole process against DuckDB's query alone, without the start of node"
	r.b.add(res.against("duckdb", median(query), lower))
	cpu := Result{Name: "parquet/" + name + "/cpu", Value: median(usCPU), Unit: "s", Note: "user and system time of the whole process: other work on the machine changes it less"}
	r.b.add(cpu.against("duckdb", median(duckCPU), lower))
	return nil
}

// duckdbParquet does one of the things that duckdb-parquet.cjs can.
func (r *rowsRun) duckdbParquet(ctx context.Context, what, in, out string) (spent, error) {
	env := []string{"NODE_PATH=" + r.b.modules}
	script := filepath.Join(r.b.root, "tools", "bench", "peers", "duckdb-parquet.cjs")
	return spend(ctx, r.dir, env, r.node, script, what, in, out, strconv.Itoa(rowsThreads))
}
