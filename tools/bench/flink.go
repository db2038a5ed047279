package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"

	"github.com/runink/runink/tools/bench/nexmark"
)

// flink is one Java machine that runs jobs one after another.
type flink struct {
	*process
	jobs    io.WriteCloser
	answers *bufio.Scanner
}

func startFlink(ctx context.Context, b *bench) (*flink, error) {
	bin := filepath.Join(b.root, "build", "bench", "flink", "bin")
	if _, err := os.Stat(bin); err != nil {
		return nil, fmt.Errorf("%w (make bench-flink installs Flink)", err)
	}
	if _, err := need("java"); err != nil {
		return nil, err
	}
	env := []string{
		"PATH=" + bin + ":" + os.Getenv("PATH"), "TMPDIR=" + b.dir, "FLINK_LOG_DIR=" + b.dir,
		// This collector takes the least processor time.
		"JAVA_TOOL_OPTIONS=-XX:+UseParallelGC -Xms3g -Xmx3g -Djava.io.tmpdir=" + b.dir,
	}
	script := filepath.Join(b.root, "tools", "bench", "peers", "flink_queries.py")
	f := &flink{process: newProcess(ctx, b.dir, env, filepath.Join(bin, "python"), script, filepath.Join(b.dir, "flink-state"))}
	f.cmd.Stdout = nil
	answers, err1 := f.cmd.StdoutPipe()
	jobs, err2 := f.cmd.StdinPipe()
	if err := errors.Join(err1, err2); err != nil {
		return nil, err
	}
	f.jobs, f.answers = jobs, bufio.NewScanner(answers)
	return f, f.cmd.Start()
}

// run returns the processor seconds of a query that reads the folder data.
func (f *flink) run(q nexmark.Query, data, out string) (float64, error) {
	before, err := cpuOf("/proc", f.cmd.Process.Pid)
	if err := errors.Join(err, os.RemoveAll(out)); err != nil {
		return 0, err
	}
	if err := json.NewEncoder(f.jobs).Encode(map[string]any{"sql": q.SQL, "sources": q.Sources, "data": data, "out": out}); err != nil {
		return 0, err
	}
	for f.answers.Scan() {
		if causes, failed := strings.CutPrefix(f.answers.Text(), "failed "); failed {
			return 0, fmt.Errorf("the job of Flink has failed: %s", causes)
		}
		if f.answers.Text() == "done" {
			after, err := cpuOf("/proc", f.cmd.Process.Pid)
			return after.minus(before).all, err
		}
	}
	return 0, errors.Join(errors.New("the process of Flink has ended"), f.answers.Err())
}

// close ends Flink, and returns what it has said if it has failed.
func (f *flink) close() error {
	closed := f.jobs.Close()
	_, err := f.spent(0, f.cmd.Wait())
	return errors.Join(closed, err)
}
