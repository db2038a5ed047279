package connectortest

import (
	"bytes"
	"context"
	"errors"
	"log/slog"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/runink/runink/internal/checkpoint"
	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

// Running is a local run of a streaming pipeline.
type Running struct {
	t          *testing.T
	stop, done chan struct{}
	err        error

	mu        sync.Mutex
	log       bytes.Buffer
	rows      map[string]int64  // rows committed and published, by block
	snapshots map[string]string // by source
}

// Compile compiles a pipeline as a run with the given state directory would. state may be empty.
func Compile(t *testing.T, dir, dsl, state string) *compile.Result {
	t.Helper()
	ctx := t.Context()
	if state != "" {
		ctx = compile.WithInferredSources(ctx, func(string, string) (map[string]plan.InferredSource, error) { return local.ReadInferredSources(state) })
	}
	r, err := compile.Source(ctx, dir, "t.dsl", []byte(dsl))
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// Start starts a run, which is cancelled when the test ends. Timeouts for unavailable external systems are scaled to
// 1% of their usual length.
func Start(t *testing.T, dir, dsl string, o local.StreamOptions) *Running {
	t.Helper()
	compiled := adoptedPlan(t, dir)
	if compiled == nil {
		compiled = Compile(t, dir, dsl, o.State)
	}
	if compiled.Diags.HasErrors() {
		t.Fatal(compiled.Diags.Render())
	}
	r := &Running{t: t, stop: make(chan struct{}), done: make(chan struct{}), rows: map[string]int64{}, snapshots: map[string]string{}}
	r.log.WriteString(compiled.Diags.Render())
	o.Stop, o.TimeScale, o.Committed = r.stop, 0.01, r.committed
	connectors := &connect.Connectors{Plan: compiled.Plans[0], Log: r, Secrets: map[string]string{}}
	for _, b := range connectors.Plan.Blocks {
		if path := b.Auth(); path != "" {
			connectors.Secrets[path] = os.Getenv(plan.SecretVariable(path))
		}
	}
	options := local.Options{Connectors: connectors, TempDir: t.TempDir(), Log: slog.New(slog.NewTextHandler(r, nil)), Stream: o}
	ctx, cancel := context.WithTimeout(t.Context(), streamTimeout)
	go func() {
		defer close(r.done)
		defer cancel()
		_, err := local.Run(ctx, compiled.Plans[0], dir, nil, stock.Program(), options)
		r.err = errors.Join(err, connectors.Close())
	}()
	t.Cleanup(func() { <-r.done })
	return r
}

func (r *Running) committed(s *checkpoint.Stream) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for block, n := range s.Counts {
		r.snapshots[block] = n.Snapshot
		if !s.Unpublished() {
			r.rows[block] = n.Out
		}
	}
}

// Snapshot returns the table snapshot that the last checkpoint records for a source.
func (r *Running) Snapshot(block string) string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.snapshots[block]
}

// Write collects the log output of the run and its connectors.
func (r *Running) Write(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.Write(p)
}

// Log returns the compiler warnings and everything logged so far.
func (r *Running) Log() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.log.String()
}

// Until waits until cond returns true. It fails the test if the run ends first.
func (r *Running) Until(what string, cond func() bool) {
	r.t.Helper()
	for !cond() {
		select {
		case <-r.done:
			r.t.Fatalf("the run ended before %s: %v\n%s", what, r.err, r.Log())
		case <-time.After(10 * time.Millisecond):
		}
	}
}

// Await waits until block has emitted the given number of rows, summed over all runs, and the sinks have published
// them.
func (r *Running) Await(block string, rows int64) {
	r.t.Helper()
	r.Until("publishing the rows of "+block, func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		return r.rows[block] >= rows
	})
}

// AwaitLog waits until the log contains text.
func (r *Running) AwaitLog(text string) {
	r.t.Helper()
	r.Until("logging "+text, func() bool { return strings.Contains(r.Log(), text) })
}

// Stop stops the run at a checkpoint.
func (r *Running) Stop() {
	r.t.Helper()
	close(r.stop)
	if <-r.done; r.err != nil {
		r.t.Fatalf("%v\n%s", r.err, r.Log())
	}
}

// AwaitFailure waits for the run to end and returns its error, which must contain want.
func (r *Running) AwaitFailure(want string) error {
	r.t.Helper()
	if <-r.done; r.err == nil || !strings.Contains(r.err.Error(), want) {
		r.t.Fatalf("the run ended with %v, want %q\n%s", r.err, want, r.Log())
	}
	return r.err
}
