package streamsql

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/runink/runink/internal/migrate"
	"github.com/runink/runink/tools/e2e/processes"
	"github.com/runink/runink/tools/testenv"
)

// The last two releases that stored no plan with a checkpoint.
const (
	release04 = "7f52570b"
	release05 = "98e721e7"
)

const resumeCommand = "runink run --local --state " + stateDir + " --drain " + dslFile

// Each stream resumes at once, or after the commands that the error prints.
//
//test:covers cmd/runink/run_resume.go cmd/runink/run_checkpoints.go pipeline/compile/code.go pipeline/local internal/migrate
func TestReleasedStreamsResumeFromTheirSource(t *testing.T) {
	installPrograms(t)
	resume := func(w *workspace) {
		w.restoreCheckpoint()
		w.copyPipeline()
		w.addInput("2")
		w.resumeFromSource(2 * rowsPerFile)
	}
	forEachPipeline(t, []string{release04}, 1, resume)
	forEachPipeline(t, []string{release05}, 8, resume) // Its checkpoints take the same path.
}

// installPrograms puts this tree's runink and that of release 0.5 in PATH.
func installPrograms(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	testenv.Needs(t, "git")
	dir := t.TempDir()
	for name, commit := range map[string]string{"runink": "", migrate.OldProgram: release05} {
		program, err := processes.Build(t.Context(), commit, false)
		must(t, err)
		must(t, os.Symlink(string(program), filepath.Join(dir, name)))
	}
	t.Setenv("PATH", dir+string(filepath.ListSeparator)+os.Getenv("PATH"))
}

// resumeFromSource runs the pipeline as a user would after the upgrade, until it has read a number of rows in total. It
// reports whether the checkpoint had to adopt its plan.
func (w *workspace) resumeFromSource(rows int64) (adopted bool) {
	before := readFile(w.t, w.dir, stateDir, "checkpoint.json")
	refusal := w.stream(resumeCommand, rows)
	if refusal == nil {
		return false
	}
	if !bytes.Equal(before, readFile(w.t, w.dir, stateDir, "checkpoint.json")) {
		w.t.Fatalf("a run that failed has changed the checkpoint: %v", refusal)
	}
	var commands []string
	for line := range strings.Lines(refusal.Error()) {
		if strings.HasPrefix(line, "    runink") {
			commands = append(commands, strings.TrimSpace(line))
		}
	}
	if len(commands) != 2 {
		w.t.Fatalf("the error does not have two commands: %v", refusal)
	}
	w.t.Log("adopting the plan")
	w.output(commands[0])
	must(w.t, w.stream(commands[1], rows))
	return true
}

func (w *workspace) shell(ctx context.Context, command string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "sh", "-c", "exec "+command)
	cmd.Dir = w.dir
	return cmd
}

// output runs a command that must succeed.
func (w *workspace) output(command string) string {
	out, err := w.shell(w.t.Context(), command).CombinedOutput()
	if err != nil {
		w.t.Fatalf("%s: %v\n%s", command, err, out)
	}
	return string(out)
}

// stream runs a command until a checkpoint covers a number of rows. An error has the command's messages.
func (w *workspace) stream(command string, rows int64) error {
	ctx, cancel := context.WithTimeout(w.t.Context(), 15*time.Minute) // It may build the engine for a Go step.
	defer cancel()
	cmd := w.shell(ctx, command)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	if err := runUntilDone(cmd, job{dir: w.dir, rows: rows}); err != nil {
		return fmt.Errorf("%s: %w\n%s", command, err, &stderr)
	}
	return nil
}

const goStepPipeline = `@language("0.4")
@checkpoint(every=10ms)
Scenario: stored

@source("file://events/", follow=true) @contract("contracts.Event")

@step("Number", key=[shop], ttl=forever)

@step("sql", name=totals)
"""
SELECT shop, max(n) AS sales, sum(amount) AS total FROM Number GROUP BY shop
"""

@sink("file://out/totals.jsonl")

@dlq("file://out/rejected.jsonl")
`

const goStep = `package shop

import (
	"example.org/shop/contracts"
	"example.org/shop/prices"
)

type Seen struct{ N int64 }

type Sale struct {
	Shop      string
	N, Amount int64
}

func Number(s *Seen, e contracts.Event, emit func(Sale)) error {
	s.N++
	emit(Sale{e.Shop, s.N, e.Amount * prices.Factor})
	return nil
}
`

// The program of a Go step is generated from the stored plan, and built with the current engine and the current imports.
//
//test:covers cmd/runink/run_resume.go pipeline/compile/code.go pipeline/codegen pipeline/local internal/migrate
func TestReleasedStreamWithAGoStep(t *testing.T) {
	installPrograms(t)
	w := &workspace{t: t, dir: t.TempDir()}
	write := func(name, text string) {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(w.dir, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(w.dir, name), []byte(text), 0o600))
	}
	sell := func(file string) { write("events/"+file, `{"shop":"a","amount":5}`+"\n") }
	write("go.mod", "module example.org/shop\n\ngo 1.27\n")
	write("contracts/event.go", "package contracts\n\ntype Event struct {\n\tShop string\n\tAmount int64\n}\n")
	write("prices/prices.go", "package prices\n\nconst Factor = 1\n")
	write("steps.go", goStep)
	write(dslFile, goStepPipeline)
	must(t, os.Mkdir(filepath.Join(w.dir, outDir), 0o700))
	sell("1.jsonl")
	must(t, w.stream(strings.Replace(resumeCommand, "runink", migrate.OldProgram, 1), 1))

	sell("2.jsonl")
	if !w.resumeFromSource(2) {
		t.Error("the stream resumed without its plan, although its language no longer compiles")
	}

	write("prices/prices.go", "package prices\n\nconst Factor = 100\n")
	sell("3.jsonl")
	must(t, w.stream(resumeCommand, 3))
	const want = `totals.jsonl {"shop":"a","sales":3,"total":510,"op":"insert"} x1`
	if got := strings.Join(w.results(), "\n"); got != want {
		t.Errorf("got %s, want %s", got, want)
	}

	for _, command := range []string{resumeCommand + " --reread", resumeCommand + " --drop-state events"} {
		if err := w.stream(command, 4); err == nil || !strings.Contains(err.Error(), `@language("0.4")`) {
			t.Errorf("%s did not compile the pipeline: %v", command, err)
		}
	}
}
