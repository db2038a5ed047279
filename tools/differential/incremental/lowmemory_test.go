package incremental

import (
	"context"
	"errors"
	"log"
	"os"
	"testing"

	"github.com/runink/runink/internal/plan"
	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
)

func TestMain(m *testing.M) {
	if os.Getenv(lowMemoryEnv) != "" {
		log.Fatal(runWithLowMemory(context.Background()))
	}
	m.Run()
}

// runWithLowMemory replaces `runink run --local`. That command takes its budget from GOMEMLIMIT, and would spend nearly
// all its time collecting garbage.
func runWithLowMemory(ctx context.Context) error {
	dir, dirErr := os.Getwd()
	text, err := os.ReadFile(pipelineFile)
	if err := errors.Join(dirErr, err); err != nil {
		return err
	}
	ctx = compile.WithInferredSources(ctx, func(string, string) (map[string]plan.InferredSource, error) {
		return local.ReadInferredSources(stateDir)
	})
	r, err := compile.Source(ctx, dir, pipelineFile, text)
	if err != nil {
		return err
	}
	if r.Diags.HasErrors() {
		return errors.New(r.Diags.Render())
	}
	connectors := &connect.Connectors{Plan: r.Plans[0], Log: os.Stderr}
	_, err = local.Run(ctx, r.Plans[0], dir, nil, stock.Program(), local.Options{
		Memory: 64 << 10, TempDir: dir, Connectors: connectors, Stream: local.StreamOptions{State: stateDir},
	})
	return errors.Join(err, connectors.Close())
}
