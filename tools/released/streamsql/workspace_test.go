package streamsql

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/tools/released"
)

// The files that an archive has for each pipeline.
const (
	dslFile       = "stored.dsl"
	planFile      = "plan.json"
	checkpointDir = "checkpoint"  // stateDir and outDir after the first input file
	resultsFile   = "results.txt" // after the second input file
)

// The files of a run.
const (
	stateDir     = "state"
	outDir       = "out"
	rejectedFile = "rejected.jsonl"
)

const rowsPerFile = 6

// workspace is a directory in which one stored pipeline runs.
type workspace struct {
	t      *testing.T
	dir    string
	stored string // the pipeline's directory in the archive
	inputs string
}

// newWorkspace returns a workspace that has the first input file.
func newWorkspace(t *testing.T, archive, name string) *workspace {
	w := &workspace{t: t, dir: t.TempDir(), stored: filepath.Join(archive, released.SQLPipelines, name), inputs: filepath.Join(archive, released.SQLInputs)}
	must(t, os.Mkdir(filepath.Join(w.dir, "events"), 0o700))
	must(t, os.Mkdir(filepath.Join(w.dir, outDir), 0o700))
	w.addInput("1")
	return w
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func readFile(t *testing.T, path ...string) []byte {
	t.Helper()
	data, err := os.ReadFile(filepath.Join(path...))
	must(t, err)
	return data
}

func (w *workspace) addInput(name string) {
	name += filepath.Ext(w.stored)
	must(w.t, os.WriteFile(filepath.Join(w.dir, "events", name), readFile(w.t, w.inputs, name), 0o600))
}

// copyPipeline returns the path of the copy.
func (w *workspace) copyPipeline() string {
	path := filepath.Join(w.dir, dslFile)
	must(w.t, os.WriteFile(path, readFile(w.t, w.stored, dslFile), 0o600))
	return path
}

func (w *workspace) restoreCheckpoint() {
	must(w.t, os.CopyFS(w.dir, os.DirFS(filepath.Join(w.stored, checkpointDir))))
}

func (w *workspace) runFirstHalf(run engine, plan []byte) {
	w.run(run, job{dir: w.dir, plan: plan, rows: rowsPerFile})
}

func (w *workspace) runSecondHalf(run engine, plan []byte) {
	w.addInput("2")
	w.run(run, job{dir: w.dir, plan: plan, rows: 2 * rowsPerFile, drain: true})
}

func (w *workspace) run(run engine, j job) {
	ctx, cancel := context.WithTimeout(w.t.Context(), 2*time.Minute)
	defer cancel()
	must(w.t, run(ctx, j))
}

// results returns a sorted line for each distinct row of each sink, with its count. Deletes cancel inserts, because
// intermediate results depend on the timing of checkpoints. Dead letters name generated steps, so they are only counted.
func (w *workspace) results() []string {
	files, err := filepath.Glob(filepath.Join(w.dir, outDir, "*.jsonl"))
	must(w.t, err)
	counts := map[string]int{}
	for _, file := range files {
		sink := filepath.Base(file)
		for line := range strings.Lines(string(readFile(w.t, file))) {
			row := sink + " " + strings.TrimSpace(line)
			switch {
			case sink == rejectedFile:
				counts[sink]++
			case strings.HasSuffix(row, `"op":"delete"}`):
				counts[strings.Replace(row, `"op":"delete"}`, `"op":"insert"}`, 1)]--
			default:
				counts[row]++
			}
		}
	}
	var lines []string
	for row, n := range counts {
		if n != 0 {
			lines = append(lines, fmt.Sprintf("%s x%d", row, n))
		}
	}
	slices.Sort(lines)
	return lines
}

func (w *workspace) checkResults() {
	got := w.results()
	want := strings.Split(string(readFile(w.t, w.stored, resultsFile)), "\n")
	if !slices.Equal(got, want) {
		w.t.Errorf("only this run has:\n%s\nonly the release has:\n%s", linesNotIn(got, want), linesNotIn(want, got))
	}
}

func linesNotIn(lines, others []string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(lines), func(line string) bool { return slices.Contains(others, line) }), "\n")
}
