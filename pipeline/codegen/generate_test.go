package codegen_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/codegen"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/testenv"
)

// build generates a plan's program, compiles it against the user's modules, and returns the path of the binary.
// userModules maps module paths to directories.
func build(t testing.TB, p *plan.Plan, userModules map[string]string) string {
	t.Helper()
	files, err := codegen.Generate(p)
	if err != nil {
		t.Fatal(err)
	}
	root, err := filepath.Abs("../..")
	if err != nil {
		t.Fatal(err)
	}
	dir := t.TempDir()
	mod, err := os.ReadFile(filepath.Join(root, "go.mod"))
	if err != nil {
		t.Fatal(err)
	}
	text := regexp.MustCompile(`(?m)^module .*$`).ReplaceAllString(string(mod), "module generated")
	text += "\nrequire github.com/runink/runink v0.0.0\nreplace github.com/runink/runink => " + root + "\n"
	for path, moduleDir := range userModules {
		text += "require " + path + " v0.0.0\nreplace " + path + " => " + moduleDir + "\n"
	}
	sum, err := os.ReadFile(filepath.Join(root, "go.sum"))
	if err != nil {
		t.Fatal(err)
	}
	files["go.mod"], files["go.sum"] = []byte(text), sum
	for name, b := range files {
		if err := os.WriteFile(filepath.Join(dir, name), b, 0o644); err != nil {
			t.Fatal(err)
		}
	}
	for _, args := range [][]string{{"vet", "."}, {"build", "-o", "bundle", "."}} {
		cmd := exec.Command("go", args...)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), "GOFLAGS=-mod=mod -trimpath -gcflags=all=-dwarf=false", "GOPROXY=off", "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %s: %v\n%s", args[0], err, out)
		}
	}
	return filepath.Join(dir, "bundle")
}

func writeFile(t testing.TB, dir, name, text string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(path, []byte(text), 0o644); err != nil {
		t.Fatal(err)
	}
}

func readOutputs(t testing.TB, dir string) map[string]string {
	t.Helper()
	out := map[string]string{}
	entries, err := os.ReadDir(filepath.Join(dir, "out"))
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		b, err := os.ReadFile(filepath.Join(dir, "out", e.Name()))
		if err != nil {
			t.Fatal(err)
		}
		out[e.Name()] = string(b)
	}
	return out
}

func flightsPlan(t testing.TB) *plan.Plan {
	t.Helper()
	b, err := os.ReadFile("../../examples/flights/testdata/plan.json")
	if err != nil {
		t.Fatal(err)
	}
	p := &plan.Plan{}
	if err := json.Unmarshal(b, p); err != nil {
		t.Fatal(err)
	}
	return p
}

// In the flights example, which has a Go step and a join, every flight is either counted in the result or rejected.
func TestFlights(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	root, err := filepath.Abs("../../examples/flights")
	if err != nil {
		t.Fatal(err)
	}
	p := flightsPlan(t)
	bin := build(t, p, map[string]string{"example.com/flights": root})
	dir := t.TempDir()
	if err := os.Symlink(filepath.Join(root, "data"), filepath.Join(dir, "data")); err != nil {
		t.Fatal(err)
	}
	raw, err := exec.Command(bin, "local", "-dir", dir).Output()
	if err != nil {
		t.Fatalf("%v\n%s", err, err.(*exec.ExitError).Stderr)
	}
	var res local.Result
	if err := json.Unmarshal(raw, &res); err != nil {
		t.Fatal(err)
	}
	out := readOutputs(t, dir)
	var flights, late, rest int64
	for name, n := range map[string]*int64{"late.jsonl": &late, "rest.jsonl": &rest} {
		for line := range strings.Lines(out[name]) {
			var r struct {
				Flights   int64
				MeanDelay float64 `json:"mean_delay"`
			}
			if err := json.Unmarshal([]byte(line), &r); err != nil {
				t.Fatal(err)
			}
			if (r.MeanDelay > 15) != (name == "late.jsonl") {
				t.Errorf("row %s does not belong in %s", line, name)
			}
			*n++
			flights += r.Flights
		}
	}
	kinds := map[string]int64{}
	for line := range strings.Lines(out["rejected.jsonl"]) {
		var r struct{ Kind, Rule, Source, Original string }
		if err := json.Unmarshal([]byte(line), &r); err != nil {
			t.Fatal(err)
		}
		if r.Original == "" {
			t.Fatalf("dead letter has no original record: %s", line)
		}
		kinds[r.Source+" "+r.Kind]++
	}
	if got := kinds["airports contract"]; got != 1336 {
		t.Errorf("airports rejected by the contract = %d, want 1336", got)
	}
	if got := flights + kinds["flights contract"] + kinds["flights decode"] + kinds["flights unmatched"] + kinds["flights step"]; got != res.Counts["flights"].In {
		t.Errorf("flights in the results or dead letters = %d, want %d; dead letters by kind: %v", got, res.Counts["flights"].In, kinds)
	}
	if late == 0 || rest == 0 {
		t.Errorf("got %d late and %d other airports, want some of each", late, rest)
	}
	t.Logf("late %d, rest %d, rejects %v", late, rest, kinds)

	checkInit(t, bin)

	cell := func(s string) *string { return &s }
	examples := []local.Example{
		{Block: "JoinAirport", Input: map[string]*string{"origin": cell("SLC"), "delay": cell("12")}, Right: map[string]*string{"iata": cell("SLC"), "city": cell("Salt Lake City")}, Want: map[string]*string{"origin": cell("SLC"), "city": cell("Salt Lake City"), "delay": cell("12")}},
		{Block: "JoinAirport", Input: map[string]*string{"origin": cell("XYZ")}, Right: map[string]*string{"iata": cell("SLC")}, Reject: "unmatched"},
		{Block: "JoinAirport", Input: map[string]*string{"origin": cell("HHH")}, Right: map[string]*string{"iata": cell("HHH"), "city": cell("NA")}, Reject: "step"},
		{Block: "JoinAirport", Input: map[string]*string{"origin": cell("SLC"), "delay": cell("12")}, Right: map[string]*string{"iata": cell("SLC")}, Want: map[string]*string{"delay": cell("13")}},
	}
	in, err := json.Marshal(examples)
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command(bin, "examples")
	cmd.Stdin = bytes.NewReader(in)
	raw, err = cmd.Output()
	if err != nil {
		t.Fatal(err)
	}
	var results []local.ExampleResult
	if err := json.Unmarshal(raw, &results); err != nil {
		t.Fatal(err)
	}
	for i, want := range []bool{true, true, true, false} {
		if results[i].OK != want {
			t.Errorf("example %d: OK = %t (%s), want %t", i, results[i].OK, results[i].Err, want)
		}
	}
	if !strings.Contains(results[3].Err, "delay is 12, expected 13") {
		t.Errorf("error of the failing example = %q, want it to report the wrong delay", results[3].Err)
	}
}

// checkInit limits the work that a bundle's program does before main. It measures allocations, because a time limit
// would depend on the machine. The largest allocation in Runink's own code is the frame checksum table.
func checkInit(t *testing.T, bin string) {
	t.Helper()
	cmd := exec.Command(bin, "plan")
	cmd.Env = append(os.Environ(), "GODEBUG=inittrace=1")
	var trace bytes.Buffer
	cmd.Stderr = &trace
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
	line := regexp.MustCompile(`(?m)^init (\S+) @\S+ ms, (\S+) ms clock, (\d+) bytes, (\d+) allocs$`)
	total, clock := 0, 0.0
	for _, m := range line.FindAllStringSubmatch(trace.String(), -1) {
		n, err := strconv.Atoi(m[3])
		if err != nil {
			t.Fatal(err)
		}
		ms, err := strconv.ParseFloat(m[2], 64)
		if err != nil {
			t.Fatal(err)
		}
		clock += ms
		total += n
		own := m[1] == "main" || strings.Contains(m[1], "runink/")
		if own && n > 12<<10 {
			t.Errorf("initialization of %s allocates %d bytes", m[1], n)
		}
	}
	if total == 0 || total > 1<<20 {
		t.Errorf("initialization allocates %d bytes, but the limit is 1 MiB:\n%s", total, trace.String())
	}
	t.Logf("initialization: %d bytes, %.2f ms", total, clock)
}

func TestGenerateIsDeterministic(t *testing.T) {
	p := flightsPlan(t)
	a, err := codegen.Generate(p)
	if err != nil {
		t.Fatal(err)
	}
	b, err := codegen.Generate(p)
	if err != nil {
		t.Fatal(err)
	}
	for name := range a {
		if !bytes.Equal(a[name], b[name]) {
			t.Errorf("%s differs between two generations", name)
		}
	}
	step := p.Blocks[slices.IndexFunc(p.Blocks, func(b plan.Block) bool { return b.Name == "JoinAirport" })].Pos
	if !bytes.Contains(a["main.go"], fmt.Appendf(nil, "\n//line flights.dsl:%d:%d\n", step.Line, step.Col)) {
		t.Error("the step's call has no line directive for its position in the .dsl file")
	}
}
