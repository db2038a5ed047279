package controlplane

import (
	"bufio"
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/runink/runink/tools/bench/devcluster"
	"github.com/runink/runink/tools/bench/gobench"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/wait"
)

// slowPipeline tests 2×10^10 pairs of rows, so it outlasts the measurement. Row counts grow only when a chunk of the
// source is done. The rows are therefore padded to fill many chunks, and the factors are few enough to stay in memory.
const slowPipeline = `@source("file://slow.csv", name="numbers", on_error=fail)

@source("file://factors.csv", name="factors", on_error=fail)

@step("sql", name="search", on_error=fail)
When all pairs are tested
  """
  SELECT max(a.n * b.n % 1000003) AS largest FROM numbers a, factors b
  """

@sink("file://found.csv", name="found", on_error=fail)
`

// BenchmarkPages measures the response time of a run's page, and the server's CPU usage for live updates of that page.
func BenchmarkPages(b *testing.B) {
	ctx, settings := gobench.Setup(b)
	c, err := devcluster.Start(ctx, settings)
	gobench.Must(b, err)
	b.Cleanup(func() { gobench.Must(b, c.Stop()) })
	page := "/ui/runs/" + startSlowRun(ctx, b, c, settings.Dir)
	browser := newWebClient(ctx, b, c, "viewer")
	gobench.Latency(b, "run", func(b *testing.B) { browser.get(ctx, b, page) })
	gobench.Report(b, "run/size", "kB", float64(len(browser.get(ctx, b, page)))/1e3)

	pages := measure.Pick(settings, 500, 20)
	updates := watchPages(ctx, b, browser, page, pages)
	serverCPU := func() float64 {
		usage, err := measure.TreeCPU("/proc", c.Cmd.Process.Pid)
		gobench.Must(b, err)
		return usage.ByRole["server"]
	}
	before := serverCPU()
	start := time.Now()
	updates.Store(0)
	time.Sleep(measure.Pick(settings, 20*time.Second, time.Second))
	limited, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	wait.For(limited, b, "an update of each page", func() error {
		if got := updates.Load(); got < int64(pages) {
			return fmt.Errorf("%d pages received only %d updates", pages, got)
		}
		return nil
	})
	gobench.Report(b, fmt.Sprint("live/", pages), "processors", (serverCPU()-before)/time.Since(start).Seconds())
}

// startSlowRun returns the ID of the run.
func startSlowRun(ctx context.Context, b *testing.B, c *devcluster.Cluster, dir string) string {
	for name, count := range map[string]int{"slow.csv": 1_000_000, "factors.csv": 20_000} {
		rows := []byte("n,padding\n")
		for i := range count {
			rows = fmt.Appendf(rows, "%d,%s\n", i, strings.Repeat("x", 50))
		}
		gobench.Must(b, os.WriteFile(filepath.Join(dir, name), rows, 0o644))
	}
	file := filepath.Join(dir, "slow.dsl")
	gobench.Must(b, os.WriteFile(file, []byte(slowPipeline), 0o644))
	_, err := c.CLI.Run(ctx, "run", file, "--herd", measure.Herd, "--id-file", file+".id")
	gobench.Must(b, err)
	id, err := os.ReadFile(file + ".id")
	gobench.Must(b, err)
	return strings.TrimSpace(string(id))
}

// watchPages opens a page on n connections, and counts their updates until ctx ends.
func watchPages(ctx context.Context, b *testing.B, browser *webClient, page string, n int) *atomic.Int64 {
	var readers sync.WaitGroup
	b.Cleanup(readers.Wait)
	var updates atomic.Int64
	for range n {
		body := browser.open(ctx, b, http.MethodGet, page+"/live", nil)
		readers.Go(func() {
			defer body.Close()
			in := bufio.NewScanner(body)
			in.Buffer(nil, 1<<20)
			for in.Scan() {
				if in.Text() == "event: part" {
					updates.Add(1)
				}
			}
		})
	}
	return &updates
}
