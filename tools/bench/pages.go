package main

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
)

// slowPipeline takes the engine minutes, in which its rows are seen to grow. The end of a line in its pattern keeps the
// engine from using its fast matcher.
const slowPipeline = `@source("file://slow.csv", name="rows", on_error=fail)

@step("filter", name="search", where="text + text + text matches '(a|b|ab)*(a|b|ba)*c(?m:$)' or n >= 0")

@sink("file://found.csv", name="found", on_error=fail)
`

// pages measures what live pages of one run cost a control node, and how long it takes for a page.
func pages(ctx context.Context, b *bench) (err error) {
	c, err := startCluster(ctx, b)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.stop()) }()
	id, err := c.slowRun(ctx, b)
	if err != nil {
		return err
	}
	var key struct{ Secret string }
	if err := c.cli.JSON(ctx, &key, "apikey", "create", "--herd", systemHerd, "--role", "viewer"); err != nil {
		return err
	}
	v := &viewer{base: "https://" + c.address, key: key.Secret, client: &http.Client{Transport: &http.Transport{
		TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, // it is this machine's own cluster, whose root no client of HTTP has
	}}}
	defer v.client.CloseIdleConnections()

	var took []float64
	size := int64(0)
	for range b.repeats(50, 3) {
		begin := time.Now()
		resp, err := v.get(ctx, "/ui/runs/"+id)
		if err != nil {
			return err
		}
		n, err := io.Copy(io.Discard, resp.Body)
		if err := errors.Join(err, resp.Body.Close()); err != nil {
			return err
		}
		took, size = append(took, time.Since(begin).Seconds()*1e3), n
	}
	b.add(Result{Name: "pages/run", Value: median(took), Unit: "ms", Note: "the page of a run that goes on, whole answer", Isolation: c.isolation})
	b.add(Result{Name: "pages/run/size", Value: float64(size) / 1e3, Unit: "kB", Note: "its HTML", Isolation: c.isolation})
	return v.watch(ctx, b, c, id)
}

// slowRun begins a run that goes on for as long as it is measured.
func (c *benchCluster) slowRun(ctx context.Context, b *bench) (string, error) {
	var rows strings.Builder
	rows.WriteString("n,text\n")
	for i := range pick(b, 1_000_000, 100_000) {
		fmt.Fprintf(&rows, "%d,%s\n", i, strings.Repeat("ab", 40))
	}
	file := filepath.Join(b.dir, "slow.dsl")
	if err := errors.Join(os.WriteFile(filepath.Join(b.dir, "slow.csv"), []byte(rows.String()), 0o644), os.WriteFile(file, []byte(slowPipeline), 0o644)); err != nil {
		return "", err
	}
	id := filepath.Join(b.dir, "slow.id")
	if _, err := c.cli.Run(ctx, "run", file, "--herd", systemHerd, "--id-file", id); err != nil {
		return "", err
	}
	text, err := os.ReadFile(id)
	return strings.TrimSpace(string(text)), err
}

// viewer is a browser that holds an API key.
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
		err = errors.Join(fmt.Errorf("%s answered %s", path, resp.Status), resp.Body.Close())
	}
	return resp, err
}

// watch has many pages follow a run, each over a connection of its own.
func (v *viewer) watch(ctx context.Context, b *bench, c *benchCluster, id string) error {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	n := pick(b, 500, 20)
	var parts atomic.Int64
	for range n {
		resp, err := v.get(ctx, "/ui/runs/"+id+"/live")
		if err != nil {
			return err
		}
		wg.Go(func() {
			defer resp.Body.Close()
			in := bufio.NewScanner(resp.Body) // which ends with ctx
			in.Buffer(nil, 1<<20)
			for in.Scan() {
				if in.Text() == "event: part" {
					parts.Add(1)
				}
			}
		})
	}
	span := pick(b, 20*time.Second, time.Second)
	before, err := cpuOf("/proc", c.cmd.Process.Pid)
	if err != nil {
		return err
	}
	sent, begin := parts.Load(), time.Now()
	select {
	case <-time.After(span):
	case <-ctx.Done():
		return ctx.Err()
	}
	after, err := cpuOf("/proc", c.cmd.Process.Pid)
	if err != nil {
		return err
	}
	spent := time.Since(begin).Seconds()
	if sent = parts.Load() - sent; sent < int64(n) {
		return fmt.Errorf("%d pages were sent %d changes in %.0f s: the run did not go on", n, sent, spent)
	}
	note := fmt.Sprintf("of the server, while %d pages watch a run that goes on; each shows %.1f changes a second", n, float64(sent)/float64(n)/spent)
	b.add(Result{Name: fmt.Sprintf("pages/live/%d", n), Value: (after.byRole["server"] - before.byRole["server"]) / spent, Unit: "processors", Note: note, Isolation: c.isolation})
	return nil
}
