package replay

import (
	"io"
	"os"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/pipeline/engine"
	"github.com/runink/runink/pipeline/engine/enginetest"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/parallel"
)

func task(steps ...parallel.Step) *parallel.Task { return &parallel.Task{Steps: steps} }

func work(n int64) parallel.Step { return parallel.Step{Op: parallel.Work, N: n} }

// all returns a task that starts the given tasks, and waits for them.
func all(tasks ...*parallel.Task) *parallel.Task {
	main := task()
	for _, op := range []parallel.Op{parallel.Start, parallel.Join} {
		for _, t := range tasks {
			main.Steps = append(main.Steps, parallel.Step{Op: op, Task: t})
		}
	}
	return main
}

func TestReplay(t *testing.T) {
	locked := func(holders int64) *parallel.Task {
		return task(parallel.Step{Op: parallel.Acquire, ID: 1, N: holders}, work(10), parallel.Step{Op: parallel.Release, ID: 1}, work(1))
	}
	inTurn := func(n int64) *parallel.Task {
		return task(work(5), parallel.Step{Op: parallel.Await, ID: 1, N: n}, work(2), parallel.Step{Op: parallel.Advance, ID: 1})
	}
	page := task(work(7))
	reader := func() *parallel.Task { return task(parallel.Step{Op: parallel.Join, Task: page}, work(3)) }
	for name, c := range map[string]struct {
		main  *parallel.Task
		cores int
		want  Result
	}{
		"enough cores":     {all(task(work(4)), task(work(9))), 2, Result{9, 13}},
		"too few cores":    {all(task(work(4)), task(work(4)), task(work(4))), 2, Result{8, 12}},
		"a mutex":          {all(locked(1), locked(1), locked(1)), 8, Result{31, 33}},
		"two workers":      {all(locked(2), locked(2), locked(2)), 8, Result{21, 33}},
		"commits in order": {all(inTurn(2), inTurn(1), inTurn(0)), 8, Result{11, 21}},
		"shared work":      {all(reader(), reader()), 8, Result{10, 13}},
	} {
		if got, err := Run(c.main, c.cores); err != nil || got != c.want {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, c.want)
		}
	}
	if _, err := Run(all(inTurn(1)), 8); err == nil {
		t.Error("a task that waits forever went unnoticed")
	}
}

// slowWriter uses CPU time in the commit of a stage, which is serial.
type slowWriter struct{ used time.Duration }

func (w *slowWriter) Write(p []byte) (int, error) {
	const delay = 20 * time.Millisecond
	for began := cpuTime(unix.CLOCK_THREAD_CPUTIME_ID); cpuTime(unix.CLOCK_THREAD_CPUTIME_ID)-began < delay; {
	}
	w.used += delay
	return len(p), nil
}

func TestSerialDelayAppearsInFull(t *testing.T) {
	input := filepath.Join(t.TempDir(), "trips.csv")
	if err := os.WriteFile(input, []byte(enginetest.Data("csv", 100_000, 1)), 0o644); err != nil {
		t.Fatal(err)
	}
	p, slow := enginetest.Pipeline(false, "csv"), &slowWriter{}
	job := engine.Job{Plan: p, Slice: p.Slices[0].Name, Inputs: map[string]files.Source{"trips": &files.FileSource{Path: input}}, Outputs: map[string]io.Writer{}}
	for _, b := range p.Blocks {
		if b.Kind.Output() {
			job.Outputs[b.Name] = slow
		}
	}
	var err error
	if job.Env, err = engine.NewEnv(p, map[string]string{"min": "15", "ext": "out"}, nil); err != nil {
		t.Fatal(err)
	}
	const cores = 16
	recorder := NewRecorder(cores)
	parallel.Trace(recorder)
	defer parallel.Trace(nil)
	run, err := engine.New(job)
	if err != nil {
		t.Fatal(err)
	}
	recorder.mainLeft, slow.used = processTime(), 0
	if _, err := run.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	got, err := Run(recorder.finish(), cores)
	if err != nil {
		t.Fatal(err)
	}
	if slow.used == 0 || got.Duration < slow.used*99/100 || got.Duration >= got.Work {
		t.Errorf("with a serial delay of %s, the replay takes %s for %s of work", slow.used, got.Duration, got.Work)
	}
}
