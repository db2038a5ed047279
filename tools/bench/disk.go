package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"iter"
	"math/bits"
	"os"
	"path/filepath"
	"strconv"
)

// diskMemory is what both programs are to stay within, in MiB. What they hold is measured.
const diskMemory = 256

// diskCase is a step whose state does not fit the memory.
type diskCase struct {
	name     string // the query of duckdb-disk.cjs
	scenario string // of rows.dsl
	rows     int
	people   int // of which each trip has one
	join     bool
	ordered  bool // the outputs have their rows in one order
}

func diskCases(b *bench) []diskCase {
	return []diskCase{
		{name: "sort", scenario: "Sorted", rows: pick(b, 20_000_000, 30_000), people: pick(b, 3_000_000, 10_000), ordered: true},
		{name: "groups", scenario: "Grouped", rows: pick(b, 10_000_000, 30_000), people: pick(b, 3_000_000, 10_000)},
		{name: "join", scenario: "Joined", rows: pick(b, 10_000_000, 30_000), people: pick(b, 10_000_000, 30_000), join: true},
	}
}

// disk measures whole processes that sort, group and join more rows than their memory holds.
func disk(ctx context.Context, b *bench) error {
	r := &rowsRun{b: b, dir: filepath.Join(b.dir, "disk"), programs: map[string][]string{}}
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
	for _, c := range diskCases(b) {
		if r.programs[c.scenario], err = r.build(ctx, c.scenario); err != nil {
			return err
		}
		if err := r.compareDisk(ctx, c); err != nil {
			return fmt.Errorf("%s: %w", c.name, err)
		}
	}
	return nil
}

func (r *rowsRun) compareDisk(ctx context.Context, c diskCase) error {
	trips, people := filepath.Join(r.dir, "trips.jsonl"), filepath.Join(r.dir, "people.jsonl")
	inputs := []string{trips}
	if err := writeShuffled(trips, c.rows, func(line []byte, i int) []byte { return appendTrip(line, r.base, i, c.people) }); err != nil {
		return err
	}
	if c.join {
		inputs = append(inputs, people)
		if err := writeShuffled(people, c.people, func(line []byte, i int) []byte { return appendPerson(line, r.base, i) }); err != nil {
			return err
		}
	}
	var us, duck, usCPU, duckCPU, usMemory, duckMemory []float64
	for round := range r.b.repeats(3, 1) {
		if err := settle(r.dir); err != nil {
			return err
		}
		o, err := r.localWithin(ctx, c.scenario, inputs)
		if err != nil {
			return err
		}
		d, err := r.duckdbWithin(ctx, c.name, inputs)
		if err != nil {
			return err
		}
		r.b.logf("   %s round %d: runink %.2f s (cpu %.2f, %d MB), duckdb %.2f s (cpu %.2f, %d MB)", c.name, round+1,
			o.wall.Seconds(), o.cpu.Seconds(), o.memory/1e6, d.wall.Seconds(), d.cpu.Seconds(), d.memory/1e6)
		us, duck = append(us, o.wall.Seconds()), append(duck, d.wall.Seconds())
		usCPU, duckCPU = append(usCPU, o.cpu.Seconds()), append(duckCPU, d.cpu.Seconds())
		usMemory, duckMemory = append(usMemory, float64(o.memory)/1e6), append(duckMemory, float64(d.memory)/1e6)
		if err := r.sameLines(c.ordered); err != nil {
			return err
		}
	}
	name := "disk/" + c.name
	note := fmt.Sprintf("%d rows, whole process, %d threads and a limit of %d MiB each; both outputs have the same rows", c.rows, rowsThreads, diskMemory)
	res := Result{Name: name, Value: median(us), Unit: "s", Note: note}
	r.b.add(res.against("duckdb", median(duck), lower))
	cpu := Result{Name: name + "/cpu", Value: median(usCPU), Unit: "s", Note: "user and system time of the whole process: other work on the machine changes it less"}
	r.b.add(cpu.against("duckdb", median(duckCPU), lower))
	memory := Result{Name: name + "/memory", Value: median(usMemory), Unit: "MB", Note: "resident at most, of the whole process; DuckDB's with node"}
	r.b.add(memory.against("duckdb", median(duckMemory), lower))
	return nil
}

// localWithin is ours, with the memory limit.
func (r *rowsRun) localWithin(ctx context.Context, scenario string, inputs []string) (spent, error) {
	args := []string{"-input", "trips=" + inputs[0]}
	if len(inputs) > 1 {
		args = append(args, "-input", "people="+inputs[1])
	}
	// The limit of Go does not count the pages of the program itself.
	return r.local(ctx, scenario, []string{"GOMEMLIMIT=" + strconv.Itoa(diskMemory*7/8) + "MiB", "TMPDIR=" + r.dir}, args...)
}

// duckdbWithin does the same.
func (r *rowsRun) duckdbWithin(ctx context.Context, query string, inputs []string) (spent, error) {
	env := []string{"NODE_PATH=" + r.b.modules}
	script := filepath.Join(r.b.root, "tools", "bench", "peers", "duckdb-disk.cjs")
	argv := []string{r.node, script, query, r.output("duckdb", "jsonl"), strconv.Itoa(rowsThreads), strconv.Itoa(diskMemory) + "MiB"}
	return spend(ctx, r.dir, env, append(argv, inputs...)...)
}

// sameLines fails unless both outputs have the same lines, in the same order if ordered.
func (r *rowsRun) sameLines(ordered bool) error {
	seed := maphash.MakeSeed()
	ours, err := sumLines(filepath.Join(r.dir, "out", "out.jsonl"), seed, ordered)
	if err != nil {
		return err
	}
	theirs, err := sumLines(r.output("duckdb", "jsonl"), seed, ordered)
	if err != nil {
		return err
	}
	if ours != theirs {
		return errors.New("DuckDB's output has other rows than ours: no figure (-keep leaves both)")
	}
	return nil
}

// lineSum is the number of a file's lines and a sum of their hashes.
type lineSum struct {
	lines int
	sum   uint64
}

// sumLines reads a file. Without ordered, its sum does not depend on the order of the lines.
func sumLines(path string, seed maphash.Seed, ordered bool) (lineSum, error) {
	var s lineSum
	f, err := os.Open(path)
	if err != nil {
		return s, err
	}
	defer f.Close()
	in := bufio.NewReaderSize(f, 1<<20)
	for {
		line, err := in.ReadSlice('\n')
		if errors.Is(err, io.EOF) && len(line) == 0 {
			return s, nil
		}
		if err != nil {
			return s, fmt.Errorf("%s: line %d: %w", path, s.lines+1, err)
		}
		if ordered {
			s.sum *= 31
		}
		s.lines++
		s.sum += maphash.Bytes(seed, line)
	}
}

// writeShuffled writes the lines 0 to n-1 in an order of no pattern, which is the same each time.
func writeShuffled(path string, n int, appendLine func(line []byte, i int) []byte) error {
	f, err := os.Create(path)
	if err != nil {
		return err
	}
	w := bufio.NewWriterSize(f, 1<<20)
	var line []byte
	for i := range shuffle(n) {
		line = appendLine(line[:0], i)
		if _, err := w.Write(line); err != nil {
			return errors.Join(err, f.Close())
		}
	}
	return errors.Join(w.Flush(), f.Close())
}

// shuffle gives each of the numbers below n once. It holds no list of them: the memory of this program
// counts as that of a process that it starts.
func shuffle(n int) iter.Seq[int] {
	half := (bits.Len(uint(n)) + 1) / 2
	mask := uint64(1)<<(2*half) - 1
	return func(yield func(int) bool) {
		for i := range mask + 1 {
			for range 3 { // each step can be undone, so no number comes twice
				i = i * 0x9e3779b97f4a7c15 & mask
				i ^= i >> half
			}
			if i < uint64(n) && !yield(int(i)) {
				return
			}
		}
	}
}

// appendTrip writes a flight that one of the people takes.
func appendTrip(b []byte, base []flight, i, people int) []byte {
	x := base[i%len(base)]
	return appendObject(b, [][2]string{
		{"id", strconv.Itoa(i)},
		{"person", strconv.Itoa(i % people)},
		{"delay", strconv.Itoa(x.Delay)},
		{"distance", strconv.Itoa(x.Distance)},
		{"origin", `"` + x.Origin + `"`},
	}, "")
}

func appendPerson(b []byte, base []flight, i int) []byte {
	x := base[i%len(base)]
	return appendObject(b, [][2]string{{"person", strconv.Itoa(i)}, {"home", `"` + x.Destination + `"`}, {"since", strconv.Itoa(1950 + i%70)}}, "")
}
