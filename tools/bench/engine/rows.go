package engine

import (
	"bufio"
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/runink/runink/pipeline/bundle"
	"github.com/runink/runink/tools/bench/flights"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/duckdb"
)

// rowsCase is one input shape, with the parameters that Runink and each peer need to process it.
type rowsCase struct {
	shape    flights.Shape
	scenario string // scenario name in rows.dsl
	columns  string // column definitions for DuckDB, in output order
	miller   bool   // whether Miller parses every value in this shape as Runink does
}

func rowsCases() []rowsCase {
	const flightColumns = "time DOUBLE, delay BIGINT, distance BIGINT, origin VARCHAR"
	return []rowsCase{
		{flights.Canonical, "Flights", flightColumns, true},
		{flights.Shuffled, "Flights", flightColumns, true},
		{flights.ThreeStrings, "Routes", "date VARCHAR, delay BIGINT, distance BIGINT, origin VARCHAR, destination VARCHAR", true},
		{flights.WithBadRows, "Flights", flightColumns, true},
		{flights.CSV, "FlightsCSV", flightColumns, true},
		{flights.CSVThreeStrings, "RoutesCSV", "date VARCHAR, delay BIGINT, distance BIGINT, origin VARCHAR, destination VARCHAR", true},
	}
}

// rowsThreads is the number of threads that Runink and DuckDB may each use.
const rowsThreads = 2

// Rows measures whole processes, from start to exit, that read JSON lines or CSV, keep the late flights, derive a
// column and write the same format.
func Rows(ctx context.Context, b *measure.Bench) error {
	r, err := newRowsRun(b, "rows")
	if err != nil {
		return err
	}
	if _, err := measure.FindTool("mlr"); err != nil {
		return err
	}
	for _, s := range []string{"Flights", "Routes", "Stock", "FlightsCSV", "RoutesCSV"} {
		if r.commands[s], err = r.build(ctx, s); err != nil {
			return err
		}
	}
	n := measure.Pick(b, 3_000_000, 30_000)
	for _, c := range rowsCases() {
		if err := r.compare(ctx, c, n); err != nil {
			return fmt.Errorf("%s: %w", c.shape, err)
		}
	}
	if err := r.measureBuiltinEngine(ctx, n); err != nil {
		return fmt.Errorf("built-in engine: %w", err)
	}
	return r.measureMemory(ctx, measure.Pick(b, []int{1_000_000, 10_000_000, 20_000_000}, []int{10_000, 100_000}))
}

// rowsRun is the state that all cases in a group share.
type rowsRun struct {
	b           *measure.Bench
	dir         string
	base        []flights.Flight
	node        string              // path of the Node.js executable
	nodeModules string              // node_modules directory that contains DuckDB
	commands    map[string][]string // command line for each scenario
}

// newRowsRun creates a working directory with the given name, reads the sample flights and locates DuckDB.
func newRowsRun(b *measure.Bench, name string) (*rowsRun, error) {
	r := &rowsRun{b: b, dir: filepath.Join(b.Dir, name), commands: map[string][]string{}}
	if err := os.MkdirAll(r.dir, 0o755); err != nil {
		return nil, err
	}
	var err error
	if r.base, err = flights.Read(b.Root); err != nil {
		return nil, err
	}
	if r.nodeModules, err = duckdb.Modules(b.Root); err != nil {
		return nil, err
	}
	if r.node, err = measure.FindTool("node"); err != nil {
		return nil, err
	}
	return r, nil
}

// build compiles a scenario with `runink build` and returns the command line that runs it. The command is the
// bundle's binary. If the bundle has no binary, the command is the built-in engine with the bundle's plan.
func (r *rowsRun) build(ctx context.Context, scenario string) ([]string, error) {
	return r.buildFrom(ctx, filepath.Join(r.b.Root, "tools", "bench", "rows", "rows.dsl"), scenario)
}

// buildFrom is like build for a scenario in the file dsl.
func (r *rowsRun) buildFrom(ctx context.Context, dsl, scenario string) ([]string, error) {
	file := filepath.Join(r.dir, scenario+".bundle")
	if _, err := measure.RunCommand(ctx, r.b.Root, nil, filepath.Join(r.b.Root, "bin", "runink"), "build", dsl, "--scenario", scenario, "--out", file); err != nil {
		return nil, err
	}
	f, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	path := filepath.Join(r.dir, scenario)
	got, err := bundle.ReadTo(f, func(_ bundle.Program, content io.Reader) error { return unpack(path, content) })
	if err != nil {
		return nil, err
	}
	if got.Plan.Native {
		return []string{path, "local"}, nil
	}
	raw, err := bundle.EncodePlan(got.Plan)
	if err != nil {
		return nil, err
	}
	engine := filepath.Join(r.b.Root, "bin", "runink-engine")
	return []string{engine, "local", "-plan", path}, os.WriteFile(path, raw, 0o644)
}

// unpack decompresses a binary from a bundle to path.
func unpack(path string, content io.Reader) error {
	z, err := zstd.NewReader(content)
	if err != nil {
		return err
	}
	defer z.Close()
	out, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, 0o755)
	if err != nil {
		return err
	}
	_, err = io.Copy(out, z)
	return errors.Join(err, out.Close())
}

// input returns the path of the input file for a shape.
func (r *rowsRun) input(s flights.Shape) string {
	return filepath.Join(r.dir, string(s)+"."+s.Format())
}

func (r *rowsRun) output(engine, format string) string {
	return filepath.Join(r.dir, "late-"+engine+"."+format)
}

// runRunink runs a scenario on the input file of c, and moves the output to the path that checkSameOutput reads.
func (r *rowsRun) runRunink(ctx context.Context, scenario string, c rowsCase) (measure.RunStats, error) {
	s, err := r.runLocal(ctx, scenario, nil, "-input", "flights="+r.input(c.shape))
	if err != nil {
		return s, err
	}
	return s, os.Rename(filepath.Join(r.dir, "out", "late."+c.shape.Format()), r.output("runink", c.shape.Format()))
}

// runLocal runs a scenario in Runink, which writes its outputs to the directory "out".
func (r *rowsRun) runLocal(ctx context.Context, scenario string, env []string, args ...string) (measure.RunStats, error) {
	dir := filepath.Join(r.dir, "out")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return measure.RunStats{}, err
	}
	argv := slices.Concat(r.commands[scenario], []string{"-dir", dir}, args)
	return measure.RunCommand(ctx, dir, append(env, "GOMAXPROCS="+strconv.Itoa(rowsThreads)), argv...)
}

// runDuckDB runs the equivalent query in DuckDB. It also returns the time of the query alone, in seconds.
func (r *rowsRun) runDuckDB(ctx context.Context, c rowsCase) (measure.RunStats, float64, error) {
	env := []string{"NODE_PATH=" + r.nodeModules}
	script := filepath.Join(r.b.Root, "tools", "bench", "peers", "duckdb.cjs")
	s, err := measure.RunCommand(ctx, r.dir, env, r.node, script, r.input(c.shape), r.output("duckdb", c.shape.Format()), c.columns, strconv.Itoa(rowsThreads))
	if err != nil {
		return s, 0, err
	}
	query, err := strconv.ParseFloat(strings.TrimSpace(s.Stdout), 64)
	if err != nil {
		return s, 0, fmt.Errorf("duckdb.cjs printed %q instead of the query time in seconds", s.Stdout)
	}
	return s, query, nil
}

// runMiller runs the equivalent command in Miller, which preserves the original formatting of numbers.
func (r *rowsRun) runMiller(ctx context.Context, c rowsCase) (measure.RunStats, error) {
	var cols []string
	for col := range strings.SplitSeq(c.columns, ", ") {
		name, _, _ := strings.Cut(col, " ")
		cols = append(cols, name)
	}
	script := filepath.Join(r.b.Root, "tools", "bench", "peers", "miller.sh")
	return measure.RunCommand(ctx, r.dir, nil, "/bin/sh", script, c.shape.Format(), r.input(c.shape), r.output("miller", c.shape.Format()), strings.Join(append(cols, "weight"), ","))
}

// compare measures Runink and the peers on one shape with n rows.
func (r *rowsRun) compare(ctx context.Context, c rowsCase, n int) error {
	in := r.input(c.shape)
	badRows, err := flights.WriteRows(in, r.base, n, c.shape)
	if err != nil {
		return err
	}
	defer os.Remove(in) // the inputs add up to gigabytes; best effort, because the directory is removed later
	var ourWall, duckWall, query, mlr, ourCPU, duckCPU []float64
	millerRounds := 1 // Miller takes ten times as long
	for round := range r.b.NumRounds(7, 1) {
		if err := measure.SyncFS(r.dir); err != nil {
			return err
		}
		o, err := r.runRunink(ctx, c.scenario, c)
		if err != nil {
			return err
		}
		d, q, err := r.runDuckDB(ctx, c)
		if err != nil {
			return err
		}
		ourWall, duckWall, query = append(ourWall, o.Wall.Seconds()), append(duckWall, d.Wall.Seconds()), append(query, q)
		ourCPU, duckCPU = append(ourCPU, o.CPU.Seconds()), append(duckCPU, d.CPU.Seconds())
		r.b.Logf("   %s round %d: runink %.3f s (cpu %.3f), duckdb %.3f s (cpu %.3f; query alone %.3f)", c.shape, round+1, o.Wall.Seconds(), o.CPU.Seconds(), d.Wall.Seconds(), d.CPU.Seconds(), q)
		peers := []string{"duckdb"}
		if c.miller && round < millerRounds {
			m, err := r.runMiller(ctx, c)
			if err != nil {
				return err
			}
			mlr = append(mlr, m.Wall.Seconds())
			peers = append(peers, "miller")
		}
		if err := r.checkSameOutput(c.shape.Format(), peers...); err != nil {
			return err
		}
		if err := r.checkDeadLetters(badRows); err != nil {
			return err
		}
	}
	name := "rows/" + string(c.shape)
	note := fmt.Sprintf("%d rows, whole process, %d threads each; both outputs have the same hash", n, rowsThreads)
	if badRows > 0 {
		note += fmt.Sprintf("; Runink writes %d dead letters, while the peers drop bad rows", badRows)
	}
	ours := measure.Result{Name: name, Value: measure.Median(ourWall), Unit: "s", Note: note}
	r.b.Add(ours.WithPeer("duckdb", measure.Median(duckWall), measure.LowerIsBetter))
	ours.Name, ours.Note = name+"/query", "Runink's whole process compared with DuckDB's query alone, excluding Node.js startup"
	r.b.Add(ours.WithPeer("duckdb", measure.Median(query), measure.LowerIsBetter))
	cpu := measure.Result{Name: name + "/cpu", Value: measure.Median(ourCPU), Unit: "s", Note: "user and system time of the whole process, which is less sensitive to other load on the machine"}
	r.b.Add(cpu.WithPeer("duckdb", measure.Median(duckCPU), measure.LowerIsBetter))
	if len(mlr) > 0 {
		ours.Name, ours.Note = name, note
		r.b.Add(ours.WithPeer("miller", measure.Median(mlr), measure.LowerIsBetter))
	}
	return nil
}

// measureBuiltinEngine measures the built-in engine, which runs pipelines that have no Go steps.
func (r *rowsRun) measureBuiltinEngine(ctx context.Context, n int) error {
	c := rowsCases()[0]
	in := r.input(c.shape)
	if _, err := flights.WriteRows(in, r.base, n, c.shape); err != nil {
		return err
	}
	defer os.Remove(in)
	var ourWall, duckWall []float64
	for range r.b.NumRounds(3, 1) {
		o, err := r.runRunink(ctx, "Stock", c)
		if err != nil {
			return err
		}
		d, _, err := r.runDuckDB(ctx, c)
		if err != nil {
			return err
		}
		if err := r.checkSameOutput(c.shape.Format(), "duckdb"); err != nil {
			return err
		}
		ourWall, duckWall = append(ourWall, o.Wall.Seconds()), append(duckWall, d.Wall.Seconds())
	}
	res := measure.Result{Name: "rows/canonical/no-go", Value: measure.Median(ourWall), Unit: "s", Note: fmt.Sprintf("%d rows, a pipeline without Go steps on the built-in engine", n)}
	r.b.Add(res.WithPeer("duckdb", measure.Median(duckWall), measure.LowerIsBetter))
	return nil
}

// measureMemory measures the peak memory of the process for increasing input sizes.
func (r *rowsRun) measureMemory(ctx context.Context, sizes []int) error {
	c := rowsCases()[0]
	in := r.input(c.shape)
	p := measure.Plot{Title: "rows: peak memory by number of input rows", X: "rows", Y: "MB", LogX: true, LogY: true}
	var ourSeries, duckSeries measure.Series
	ourSeries.Name, duckSeries.Name = "Runink", "DuckDB"
	for _, n := range sizes {
		if _, err := flights.WriteRows(in, r.base, n, c.shape); err != nil {
			return err
		}
		o, err := r.runRunink(ctx, c.scenario, c) // one round is enough, because memory usage varies little
		if err != nil {
			return err
		}
		d, _, err := r.runDuckDB(ctx, c)
		if err != nil {
			return err
		}
		if err := r.checkSameOutput(c.shape.Format(), "duckdb"); err != nil {
			return err
		}
		ours, theirs := float64(o.PeakMemory)/1e6, float64(d.PeakMemory)/1e6
		res := measure.Result{Name: fmt.Sprintf("rows/memory/%d", n), Value: ours, Unit: "MB", Note: "peak resident memory of the whole process; DuckDB's includes Node.js"}
		r.b.Add(res.WithPeer("duckdb", theirs, measure.LowerIsBetter))
		ourSeries.Points = append(ourSeries.Points, measure.Point{X: float64(n), Y: ours})
		duckSeries.Points = append(duckSeries.Points, measure.Point{X: float64(n), Y: theirs})
	}
	p.Series = []measure.Series{ourSeries, duckSeries}
	return errors.Join(r.b.WritePlot("rows-memory", p), os.Remove(in))
}

// checkSameOutput returns an error unless every peer's output matches Runink's.
func (r *rowsRun) checkSameOutput(format string, peers ...string) error {
	ours, err := digest(r.output("runink", format))
	if err != nil {
		return err
	}
	for _, p := range peers {
		theirs, err := digest(r.output(p, format))
		if err != nil {
			return err
		}
		if ours != theirs {
			return fmt.Errorf("output of %s differs from Runink's, so no result is reported (use -keep to inspect both outputs)", p)
		}
	}
	return nil
}

// checkDeadLetters returns an error unless there are exactly want dead letters.
func (r *rowsRun) checkDeadLetters(want int) error {
	raw, err := os.ReadFile(filepath.Join(r.dir, "out", "rejected.jsonl"))
	if err != nil {
		return err
	}
	if got := strings.Count(string(raw), "\n"); got != want {
		return fmt.Errorf("got %d dead letters for %d bad rows", got, want)
	}
	return nil
}

// digest hashes a JSON lines file, ignoring the spaces that Miller writes between tokens. No value in the
// benchmark's data contains the sequences that are replaced.
func digest(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer f.Close()
	h := sha256.New()
	lines := bufio.NewReaderSize(f, 1<<20)
	for {
		line, err := lines.ReadBytes('\n')
		if bytes.Contains(line, []byte(`": `)) {
			line = bytes.ReplaceAll(bytes.ReplaceAll(line, []byte(`": `), []byte(`":`)), []byte(`, "`), []byte(`,"`))
		}
		h.Write(line)
		if errors.Is(err, io.EOF) {
			return hex.EncodeToString(h.Sum(nil)), nil
		}
		if err != nil {
			return "", err
		}
	}
}
