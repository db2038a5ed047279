package streamsql

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

// job is a run that stops once a checkpoint covers a number of input rows, including those of earlier runs.
type job struct {
	dir   string
	plan  []byte
	rows  int64
	drain bool
}

func (j job) isDone(s *checkpoint.Stream) bool { return s != nil && s.Counts["events"].Out >= j.rows }

type engine func(context.Context, job) error

func currentEngine(ctx context.Context, j job) error {
	var p plan.Plan
	if err := json.Unmarshal(j.plan, &p); err != nil {
		return err
	}
	stopped := make(chan struct{})
	stop := sync.OnceFunc(func() { close(stopped) })
	stream := local.StreamOptions{State: filepath.Join(j.dir, stateDir), Stop: stopped, Drain: j.drain, TimeScale: 0.01}
	stream.Committed = func(s *checkpoint.Stream) {
		if j.isDone(s) {
			stop()
		}
	}
	_, err := local.Run(ctx, &p, j.dir, nil, stock.Program(), local.Options{Workers: 1, Log: slog.New(slog.DiscardHandler), Stream: stream})
	return err
}

// releasedEngine returns the engine with which the nodes of a release run a bundle's plan.
func releasedEngine(binDir string) engine {
	return func(ctx context.Context, j job) error {
		if err := os.WriteFile(filepath.Join(j.dir, planFile), j.plan, 0o600); err != nil {
			return err
		}
		cmd := exec.CommandContext(ctx, filepath.Join(binDir, "runink-engine-net"), "local", "-plan", planFile, "-state", stateDir, "-workers=1", fmt.Sprint("-drain=", j.drain))
		cmd.Dir = j.dir
		var stderr strings.Builder
		cmd.Stderr = &stderr
		if err := runUntilDone(cmd, j); err != nil {
			return fmt.Errorf("%w\n%s", err, &stderr)
		}
		return nil
	}
}

func runUntilDone(cmd *exec.Cmd, j job) error {
	if err := cmd.Start(); err != nil {
		return err
	}
	exited := make(chan error, 1)
	go func() { exited <- cmd.Wait() }()
	for {
		select {
		case err := <-exited:
			return errors.Join(errors.New("the process ended before it had read its input"), err)
		case <-time.After(20 * time.Millisecond):
		}
		last, err := local.ReadState(filepath.Join(j.dir, stateDir), "")
		if err != nil || j.isDone(last) {
			return errors.Join(err, cmd.Process.Signal(os.Interrupt), <-exited)
		}
	}
}
