package connectortest

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/runink/runink/pipeline/compile"
	"github.com/runink/runink/pipeline/connect"
	"github.com/runink/runink/pipeline/engine/files"
	"github.com/runink/runink/pipeline/engine/stock"
	"github.com/runink/runink/pipeline/local"
	"github.com/runink/runink/pipeline/tasks/taskstest"
)

// RunAsTasks is like Run, but divides the run into tasks. As in a cluster, each running task has a connector process
// of its own. wrap may replace the source that it reads through, and may be nil.
func RunAsTasks(t *testing.T, dir, dsl string, c *taskstest.Cluster, wrap func(files.Source) files.Source) (res *local.Result, err error) {
	t.Helper()
	r, err := compile.Source(t.Context(), dir, "t.dsl", []byte(dsl))
	if err != nil {
		t.Fatal(err)
	}
	if r.Diags.HasErrors() {
		return nil, errors.New(r.Diags.Render())
	}
	p := r.Plans[0]
	home, workers := &connect.Connectors{Plan: p, Log: os.Stderr}, &connect.Connectors{Plan: p, Log: os.Stderr}
	defer func() { err = errors.Join(err, home.Close(), workers.Close()) }()
	c.NewSource = func(block string) (files.Source, error) {
		source, err := workers.Source(p.Find(block), p.Find(block).URI)
		if err != nil || wrap == nil {
			return source, err
		}
		return wrap(source), nil
	}
	return local.Run(t.Context(), p, dir, nil, stock.Program(), local.Options{Connectors: home, TempDir: t.TempDir(), Workers: 2, RunSlice: c.RunSlice})
}

// TasksOf returns the number of tasks in the first stage whose name starts with prefix.
func TasksOf(c *taskstest.Cluster, prefix string) int {
	for _, s := range c.Report.Stages {
		if strings.HasPrefix(s.Name, prefix) {
			return int(s.Tasks)
		}
	}
	return 0
}
