package streamtest

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/errs"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/tools/testenv"
)

// attemptsPerHour is the number of attempts to reach a system in one hour, with a backoff that grows to 30 seconds.
const attemptsPerHour = 128

func TestSourceOrSinkIsUnavailableForAnHour(t *testing.T) {
	testenv.Needs(t, testenv.Time)
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	o := b.options()
	o.Stream.TimeScale = 0.0001
	b.send("in/0", events("a", 0))
	r := s.start(b.plan(s, `@sink("file://table.jsonl")`, "in"), o)
	r.await("in", 1)

	b.do(func() { b.unavailable = true })
	b.awaitIncrease(&b.attempts, attemptsPerHour)
	b.do(func() { b.unavailable, b.silent["table"] = false, true })
	const rows = 200
	for i := 1; i < rows; i++ {
		b.send("in/0", events("a", float64(i)))
	}
	b.awaitIncrease(&b.attempts, attemptsPerHour)
	r.waitUntil("no more checkpoints are taken", func(c *checkpoint.Stream) bool { return c.N > checkpoint.MaxQueued })
	b.do(func() { clear(b.silent) })
	r.await("in", rows)
	r.end()
	for i := range max(rows, len(b.table)) {
		if i >= len(b.table) || b.table[i] != events("a", float64(i)) {
			t.Fatalf("the sink has %d rows, and row %d differs from the row that was sent", len(b.table), i)
		}
	}
}

// If a row fails the run, it also fails the next run, and no earlier row is lost. After the pipeline is changed to
// reject the row, the run continues.
func TestPoisonedRow(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	const steps = `@step("rename", n="key")

@step("cast", n=int64%s)

@step("select", fields=[n])

@sink("file://out.jsonl")`
	strict := b.plan(s, fmt.Sprintf(steps, ", on_error=fail"), "in")
	b.send("in/0", events("1", 1))
	r := s.start(strict, b.options())
	r.await("in", 1)
	b.send("in/0", events("two", 2), events("3", 3))
	r.wantFailure("0 behind 1")
	s.start(strict, b.options()).wantFailure("0 behind 1")
	r = s.start(b.plan(s, fmt.Sprintf(steps, ""), "in"), b.options())
	r.await("in", 3)
	r.end()
	s.wantLines("out.jsonl", `{"n":1}`, `{"n":3}`)
	s.wantRejected("step", 1)
}

// stoppedWithOpenWindow returns a pipeline that was stopped with one row in an open window.
func stoppedWithOpenWindow(t *testing.T) (pipelineDir, *broker) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	b.send("in/0", events("a", 1))
	r := s.start(b.plan(s, countingDSL(""), "in"), b.options())
	r.await("in", 1)
	r.end()
	b.send("in/0", events("a", 2, 30))
	return s, b
}

func TestNewStepAndColumnKeepState(t *testing.T) {
	s, b := stoppedWithOpenWindow(t)
	extendedDSL := `@step("distinct", key=[key, at], within=1h) @window(time=at)` + "\n\n" + strings.Replace(countingDSL(""), `n="count()"`, `n="count()", since="count()"`, 1)
	o := b.options()
	o.Stream.Dropped = []string{"counts.since"}
	r := s.start(b.plan(s, extendedDSL, "in"), o)
	r.await("counts", 1)
	r.end()
	s.wantLines("out.jsonl", strings.Replace(countRow("a", 0, 2), "}", `,"since":1}`, 1))
}

func TestAggregateColumnIsNotDroppedSilently(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	planWith := func(calls string) *plan.Plan {
		return b.plan(s, strings.Replace(countingDSL(""), `n="count()"`, calls, 1), "in")
	}
	log := make(logLines, 10)
	o := b.options()
	o.Log = slog.New(slog.NewTextHandler(log, nil))
	b.send("in/0", events("a", 1))
	r := s.start(planWith(`n="sum(len(key)+1)", k="count(key)", old="count()"`), o)
	r.await("in", 1)
	r.end()

	changed := planWith("n=\"sum( (len(`key`) + 1) )\", k=\"count(at)\", since=\"count()\"")
	r = s.start(changed, o)
	r.wantFailure("the state of counts.k would be lost")
	if hint := errs.HintOf(r.err); !strings.Contains(hint, "add --drop-state counts.k --drop-state counts.old;") {
		t.Errorf("unexpected hint %q", hint)
	}
	b.send("in/0", events("a", 2, 30))
	o.Stream.Dropped = []string{"counts.k", "counts.old"}
	r = s.start(changed, o)
	r.await("counts", 1)
	r.end()
	s.wantLines("out.jsonl", strings.Replace(countRow("a", 0, 4), "}", `,"k":1,"since":1}`, 1))
	wantWarnings := func(parts ...string) {
		t.Helper()
		if len(log) != len(parts) {
			t.Fatalf("got %d warnings, want %d", len(log), len(parts))
		}
		for _, part := range parts {
			if got := <-log; !strings.Contains(got, part) {
				t.Errorf("got the warning %q, want %q", got, part)
			}
		}
	}
	wantWarnings("saved with other steps")

	b.send("in/0", events("a", 60))
	o.Stream.Dropped = nil
	r = s.start(planWith(`n="sum(len(key)+1)", since="count()"`), o)
	r.await("in", 1)
	r.end()
	wantWarnings("saved with other steps", "column counts.k loses its state")
}

func TestSumKeepsItsStateWhenItsColumnCanBeNull(t *testing.T) {
	t.Parallel()
	s := newPipelineDir(t)
	for i, required := range []bool{true, false, true} {
		s.put("event.odcs.yaml", eventContract+fmt.Sprintf("      - {name: v, logicalType: integer, required: %t}\n", required))
		s.put(fmt.Sprintf("in/%d.jsonl", i), strings.Replace(events("a", 1), "}", `,"v":7}`, 1))
		o := local.Options{Stream: local.StreamOptions{Drain: i == 2}}
		r := s.start(s.plan(withFastCheckpoints(`@source("file://in/", follow=true) @contract("event.odcs.yaml")`+"\n\n"+
			strings.Replace(countingDSL(""), `n="count()"`, `n="sum(v)", most="max(v)"`, 1)+"\n\n"+`@dlq("file://rejected.jsonl")`)), o)
		r.await("in", i+1)
		r.end()
	}
	s.wantLines("out.jsonl", strings.Replace(countRow("a", 0, 21), "}", `,"most":7}`, 1))
}

func TestChangedWindowIsRejected(t *testing.T) {
	s, b := stoppedWithOpenWindow(t)
	longer, o := b.plan(s, strings.Replace(countingDSL(""), "10s", "20s", 1), "in"), b.options()
	s.start(longer, o).wantFailure("the state of counts would be lost")
	o.Stream.Dropped = []string{"counts"}
	r := s.start(longer, o)
	r.await("counts", 1)
	r.end()
	s.wantLines("out.jsonl", fmt.Sprintf(`{"key":"a","window_start":%q,"window_end":%q,"n":1}`, timestampAt(0), timestampAt(20)))
}

func TestCorruptStateIsRejected(t *testing.T) {
	s, b := stoppedWithOpenWindow(t)
	p := b.plan(s, countingDSL(""), "in")
	last, err := local.ReadState(filepath.Join(s.dir, "state"), p.Name)
	s.must(err)
	files, err := filepath.Glob(filepath.Join(s.dir, "state", "*", last.Slices[0].Segments[0].Digest))
	s.must(err)
	if len(files) != 1 {
		t.Fatalf("want one segment file, got %v", files)
	}
	original, err := os.ReadFile(files[0])
	s.must(err)
	s.must(os.WriteFile(files[0], bytes.Replace(original, []byte("counts"), []byte("mounts"), 1), 0o600))
	s.start(p, b.options()).wantFailure("is corrupt")
	s.must(os.WriteFile(files[0], original, 0o600))
	r := s.start(p, b.options())
	r.await("counts", 1)
	r.end()
	s.wantLines("out.jsonl", countRow("a", 0, 2))
}

func TestBrokenRuleStopsBeforeTheCommit(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	p := b.plan(s, `@step("select", fields=[key]) @quality("expression", holds="key != 'bad'", name="good", severity=block)

@sink("file://out.jsonl")`, "in")
	b.send("in/0", events("a", 1))
	r := s.start(p, b.options())
	r.await("in", 1)
	b.send("in/0", events("bad", 2))
	r.wantFailure("rule good")
	s.wantLines("out.jsonl", `{"key":"a"}`)
	o := b.options()
	o.Stream.Accept = true
	r = s.start(p, o)
	r.await("in", 2)
	r.end()
	s.wantLines("out.jsonl", `{"key":"a"}`, `{"key":"bad"}`)
}

// No output file stays open across a checkpoint, so a killed run leaves no partial file to continue.
func TestNumberedFilesSurviveKills(t *testing.T) {
	t.Parallel()
	s, b := newPipelineDir(t), newBroker()
	p := b.plan(s, `@sink("file://out/rows.jsonl", size=100)`, "in")
	var want []string
	for i := range 9 {
		r := s.start(p, b.options())
		b.send("in/0", events("a", float64(i)))
		want = append(want, strings.TrimSpace(events("a", float64(i))))
		r.waitUntil("the row", func(c *checkpoint.Stream) bool { return c.Counts["in"].Out > int64(i) })
		if i < 8 {
			r.crash()
		} else {
			r.end()
		}
	}
	s.wantLines("out/rows-*.jsonl", want...)
	if files, err := filepath.Glob(filepath.Join(s.dir, "out", "[^.]*")); len(files) != 3 {
		t.Errorf("want 3 files, got %v: %v", files, err)
	}
}

// Files are identified by name and version, so a new file is read even if its modification time is old.
func TestFileWithAnOldTime(t *testing.T) {
	t.Parallel()
	s := newPipelineDir(t)
	s.put("in/b.jsonl", events("a", 1))
	r := s.start(s.plan(withFastCheckpoints(`@source("file://in/", follow=true, on_error=fail)

@sink("file://out.jsonl", on_error=fail)`)), local.Options{})
	r.await("in", 1)
	s.put("old", events("a", 2))
	s.must(os.Chtimes(filepath.Join(s.dir, "old"), origin, origin))
	s.must(os.Rename(filepath.Join(s.dir, "old"), filepath.Join(s.dir, "in", "a.jsonl")))
	r.await("in", 2)
	r.end()
}

// Rows from a pipe are published before the pipe is closed, and closing it closes all windows.
func TestFollowAPipe(t *testing.T) {
	t.Parallel()
	s := newPipelineDir(t)
	s.put("event.odcs.yaml", eventContract)
	p := s.plan(withFastCheckpoints(`@source("-", format=jsonl, follow=true, name=in) @contract("event.odcs.yaml")

` + strings.Replace(countingDSL(""), `"file://out.jsonl"`, `"-", format=jsonl, name=out`, 1) + "\n\n" + `@dlq("file://rejected.jsonl")`))
	in, feed, inErr := os.Pipe()
	printed, out, outErr := os.Pipe()
	s.must(errors.Join(inErr, outErr))
	defer in.Close()
	defer printed.Close()
	ended := make(chan error, 1)
	go func() {
		_, err := local.Run(t.Context(), p, s.dir, nil, stock.Program(), local.Options{Inputs: map[string]string{"in": fmt.Sprint("/dev/fd/", in.Fd())}, Stdout: out})
		ended <- errors.Join(err, out.Close())
	}()
	_, err := feed.WriteString(events("a", 1, 2, 11))
	lines := bufio.NewReader(printed)
	first, readErr := lines.ReadString('\n')
	s.must(errors.Join(err, feed.Close(), <-ended, readErr))
	if rest, err := io.ReadAll(lines); err != nil || first+string(rest) != countRow("a", 0, 2)+"\n"+countRow("a", 10, 1)+"\n" {
		t.Errorf("output = %s%s, %v; want the counts of both windows", first, rest, err)
	}
}
