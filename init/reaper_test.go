package pid1

import (
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/runink/runink/internal/node/nodecfg"
	"github.com/runink/runink/internal/retry"
)

// TestMain lets the test binary act as a child of PID 1, which is started as /proc/self/exe with a command.
func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == "child" {
		runChild(os.Args[2])
	}
	os.Exit(m.Run())
}

func runChild(mode string) {
	switch mode {
	case "exit7":
		os.Exit(7)
	case "print":
		os.Stdout.WriteString("out\n")
		os.Stderr.WriteString("err\x1b[2J\n" + strings.Repeat("x", 10_000) + "\nlast")
		os.Exit(0)
	case "hang":
		sleepForever()
	case "stubborn":
		ignoreTerm()
		os.Stdout.WriteString("ready\n")
		sleepForever()
	}
	os.Exit(99)
}

// sleepForever sleeps until the process is killed. An empty select would not work, because without cgo the Go
// runtime would detect a deadlock and exit.
func sleepForever() {
	for {
		time.Sleep(time.Hour)
	}
}

// lockedBuffer collects console output.
type lockedBuffer struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedBuffer) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lockedBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// testMachine returns a machine with a console and a reaper. The reaper stops when the test ends. It reaps every
// child of this process, so tests that use testMachine must not run in parallel.
func testMachine(t *testing.T) (*machine, *lockedBuffer) {
	t.Helper()
	out := &lockedBuffer{}
	m := &machine{shutdownRequests: make(chan shutdownRequest, 1), cfg: nodecfg.Config{TimeScale: 1}}
	m.con = newConsole(out)
	m.log = slog.New(consoleHandler{con: m.con})
	m.reaper = newReaper(m.log)
	m.spawn("reaper", m.reaper.run)
	t.Cleanup(func() {
		m.reaper.close()
		m.goroutines.Wait()
	})
	return m, out
}

func start(t *testing.T, m *machine, mode string, w *os.File) *child {
	t.Helper()
	c, err := m.reaper.start(processSpec{argv: []string{"runink", "child", mode}, env: childEnv(os.Environ()), output: w})
	check(t, err)
	return c
}

func await(t *testing.T, what string, ch <-chan struct{}) {
	t.Helper()
	select {
	case <-ch:
	case <-time.After(30 * time.Second):
		t.Fatalf("timed out waiting for %s", what)
	}
}

func TestReaper(t *testing.T) {
	m, _ := testMachine(t)
	null, err := os.OpenFile("/dev/null", os.O_RDWR, 0)
	check(t, err)
	defer null.Close()
	t.Run("exit code", func(t *testing.T) {
		c := start(t, m, "exit7", null)
		await(t, "the child's exit", c.done)
		if !c.status.Exited() || c.status.ExitStatus() != 7 {
			t.Errorf("exit status = %v, want exit code 7", describeExit(c.status))
		}
	})
	t.Run("many concurrently", func(t *testing.T) {
		var cs []*child
		for range 30 {
			cs = append(cs, start(t, m, "exit7", null))
		}
		for _, c := range cs {
			await(t, "the child's exit", c.done)
			if c.status.ExitStatus() != 7 {
				t.Errorf("exit status = %v, want exit code 7", describeExit(c.status))
			}
		}
	})
	t.Run("signal", func(t *testing.T) {
		c := start(t, m, "hang", null)
		m.reaper.signal(c, unix.SIGKILL)
		await(t, "the child's exit", c.done)
		if got := describeExit(c.status); got != "signal SIGKILL" {
			t.Errorf("exit status = %s, want signal SIGKILL", got)
		}
		m.reaper.signal(c, unix.SIGKILL) // already reaped, so no signal is sent
	})
	t.Run("missing cgroup", func(t *testing.T) {
		_, err := m.reaper.start(processSpec{argv: []string{"runink"}, cgroup: filepath.Join(t.TempDir(), "absent"), output: null})
		if !os.IsNotExist(err) {
			t.Errorf("start() = %v, want a not-exist error", err)
		}
	})
}

func TestOutput(t *testing.T) {
	m, out := testMachine(t)
	file := filepath.Join(t.TempDir(), "x.log")
	o, err := newOutput(m.con, "x", file)
	check(t, err)
	var wg sync.WaitGroup
	wg.Go(o.copy)
	c := start(t, m, "print", o.w)
	await(t, "the child's exit", c.done)
	o.close()
	wg.Wait()
	m.con.flush(time.Second)
	got := out.String()
	for _, want := range []string{"x: out\r\n", "x: err?[2J\r\n", "x: last\r\n"} {
		if !strings.Contains(got, want) {
			t.Errorf("console %q does not contain %q", got, want)
		}
	}
	log, err := os.ReadFile(file)
	check(t, err)
	if n := strings.Count(string(log), "x"); n != maxLogLine {
		t.Errorf("a 10000-byte line was truncated to %d bytes, want %d", n, maxLogLine)
	}
}

func TestOutputIsBounded(t *testing.T) {
	con := newConsole(io.Discard)
	file := filepath.Join(t.TempDir(), "x.log")
	o, err := newOutput(con, "x", file)
	check(t, err)
	line := strings.Repeat("y", 1000)
	for range 5000 {
		o.handleLine(line)
	}
	o.close()
	o.copy()
	var total int64
	for _, f := range []string{file, file + ".1"} {
		info, err := os.Stat(f)
		check(t, err)
		total += info.Size()
	}
	if total > 2*maxLogFile {
		t.Errorf("log size after 5 MB of output = %d bytes, want at most 2*maxLogFile", total)
	}
}

func TestLimiter(t *testing.T) {
	l := limiter{tokens: burstLines}
	now := time.Unix(1000, 0)
	shown := 0
	for range burstLines + 100 {
		if ok, _ := l.allow(now); ok {
			shown++
		}
	}
	if shown != burstLines {
		t.Errorf("%d lines of a burst were shown, want %d", shown, burstLines)
	}
	ok, dropped := l.allow(now.Add(time.Second))
	if !ok || dropped != 100 {
		t.Errorf("allow() a second later = %v, %d; want true, 100", ok, dropped)
	}
}

func TestBackoff(t *testing.T) {
	b := retry.Exponential(backoffFirst, backoffMax)
	var got []time.Duration
	for range 9 {
		got = append(got, restartDelay(&b, time.Second))
	}
	want := []time.Duration{250, 500, 1000, 2000, 4000, 8000, 16000, 30000, 30000}
	for i := range want {
		if got[i] != want[i]*time.Millisecond {
			t.Fatalf("delays = %v, want %v (in ms)", got, want)
		}
	}
	if d := restartDelay(&b, backoffReset); d != backoffFirst {
		t.Errorf("delay after a long run = %v, want backoffFirst", d)
	}
}
