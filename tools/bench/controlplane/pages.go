package controlplane

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/runink/runink/tools/bench/devcluster"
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

// Pages measures the response time of a run's page in the web UI, and the server's CPU usage for live updates of
// that page.
func Pages(ctx context.Context, b *measure.Bench) (err error) {
	c, err := devcluster.Start(ctx, b)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Stop()) }()
	id, err := startSlowRun(ctx, b, c)
	if err != nil {
		return err
	}
	var key struct{ Secret string }
	if err := c.CLI.JSON(ctx, &key, "apikey", "create", "--herd", measure.Herd, "--role", "viewer"); err != nil {
		return err
	}
	v := &viewer{base: "https://" + c.Address, key: key.Secret, client: &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // this is the benchmark's own cluster, and its root CA is not in the system trust store
	}}}
	defer v.client.CloseIdleConnections()

	var latencies []float64
	size := int64(0)
	for range b.NumRounds(50, 3) {
		begin := time.Now()
		resp, err := v.get(ctx, "/ui/runs/"+id)
		if err != nil {
			return err
		}
		n, err := io.Copy(io.Discard, resp.Body)
		if err := errors.Join(err, resp.Body.Close()); err != nil {
			return err
		}
		latencies, size = append(latencies, time.Since(begin).Seconds()*1e3), n
	}
	b.Add(measure.Result{Name: "pages/run", Value: measure.Median(latencies), Unit: "ms", Note: "complete response for the page of an active run", Isolation: c.Isolation})
	b.Add(measure.Result{Name: "pages/run/size", Value: float64(size) / 1e3, Unit: "kB", Note: "size of the page's HTML", Isolation: c.Isolation})
	return v.measureLivePages(ctx, b, c, id)
}

// startSlowRun starts a run that lasts longer than the measurement, and returns its ID.
func startSlowRun(ctx context.Context, b *measure.Bench, c *devcluster.Cluster) (string, error) {
	writeNumbers := func(name string, count int) error {
		rows := []byte("n,padding\n")
		for i := range count {
			rows = fmt.Appendf(rows, "%d,%s\n", i, strings.Repeat("x", 50))
		}
		return os.WriteFile(filepath.Join(b.Dir, name), rows, 0o644)
	}
	file := filepath.Join(b.Dir, "slow.dsl")
	if err := errors.Join(writeNumbers("slow.csv", 1_000_000), writeNumbers("factors.csv", 20_000), os.WriteFile(file, []byte(slowPipeline), 0o644)); err != nil {
		return "", err
	}
	id := filepath.Join(b.Dir, "slow.id")
	if _, err := c.CLI.Run(ctx, "run", file, "--herd", measure.Herd, "--id-file", id); err != nil {
		return "", err
	}
	text, err := os.ReadFile(id)
	return strings.TrimSpace(string(text)), err
}

// viewer simulates a browser that is logged in with an API key.
type viewer struct {
	base, key string
	client    *http.Client
}

func (v *viewer) get(ctx context.Context, path string) (*http.Response, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, v.base+path, nil)
	if err != nil {
		return nil, err
	}
	req.AddCookie(&http.Cookie{Name: "__Host-runink", Value: v.key})
	resp, err := v.client.Do(req)
	if err == nil && resp.StatusCode != http.StatusOK {
		err = errors.Join(fmt.Errorf("%s returned %s", path, resp.Status), resp.Body.Close())
	}
	return resp, err
}

// measureLivePages opens many live pages for one run, each on its own connection, and records the server's CPU
// usage.
func (v *viewer) measureLivePages(ctx context.Context, b *measure.Bench, c *devcluster.Cluster, id string) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	n := measure.Pick(b, 500, 20)
	var updates atomic.Int64
	for range n {
		resp, err := v.get(ctx, "/ui/runs/"+id+"/live")
		if err != nil {
			return err
		}
		wg.Go(func() {
			defer resp.Body.Close()
			in := bufio.NewScanner(resp.Body) // reading stops when ctx is cancelled
			in.Buffer(nil, 1<<20)
			for in.Scan() {
				if in.Text() == "event: part" {
					updates.Add(1)
				}
			}
		})
	}
	duration := measure.Pick(b, 20*time.Second, time.Second)
	before, err := measure.TreeCPU("/proc", c.Cmd.Process.Pid)
	if err != nil {
		return err
	}
	sent, begin := updates.Load(), time.Now()
	select {
	case <-time.After(duration):
	case <-ctx.Done():
		return ctx.Err()
	}
	limited, stop := context.WithTimeout(ctx, time.Minute)
	defer stop()
	if err := wait.Until(limited, "an update of each page", func() error {
		if got := updates.Load() - sent; got < int64(n) {
			return fmt.Errorf("%d pages received only %d updates", n, got)
		}
		return nil
	}); err != nil {
		return err
	}
	after, err := measure.TreeCPU("/proc", c.Cmd.Process.Pid)
	if err != nil {
		return err
	}
	elapsed := time.Since(begin).Seconds()
	sent = updates.Load() - sent
	note := fmt.Sprintf("CPU usage of the server while %d pages watch an active run; each receives %.1f updates per second", n, float64(sent)/float64(n)/elapsed)
	b.Add(measure.Result{Name: fmt.Sprintf("pages/live/%d", n), Value: (after.ByRole["server"] - before.ByRole["server"]) / elapsed, Unit: "processors", Note: note, Isolation: c.Isolation})
	return nil
}
