// Package devcluster starts a single-node cluster on this host for a benchmark, and provides clients for it.
package devcluster

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	v1 "github.com/runink/runink/api/runink/v1"
	"github.com/runink/runink/internal/apiclient"
	"github.com/runink/runink/internal/freeport"
	"github.com/runink/runink/internal/procmem"
	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/operator"
	"github.com/runink/runink/tools/testcluster/namespaces"
)

// Cluster is a single-node cluster together with clients for it.
type Cluster struct {
	Cmd     *exec.Cmd
	CLI     *operator.CLI
	API     *apiclient.Client
	Runs    v1.RunServiceClient
	Address string // API address

	// The remaining fields are set only by Start.
	Bundle      string               // path of the trivial pipeline's bundle
	Input       string               // path of the trivial pipeline's one-row input
	Trivial     *v1.SubmitRunRequest // submits a pipeline that filters one row
	Unplaceable *v1.SubmitRunRequest // like Trivial, but requires a label that no node has
	Queued      int                  // number of Unplaceable runs submitted so far
	Isolation   string               // how the cluster isolates slices, for Result.Isolation
}

// Start starts `runink dev` and submits each of the benchmark's two pipelines once.
func Start(ctx context.Context, b *measure.Bench) (*Cluster, error) {
	c, err := Open(ctx, b)
	if err != nil {
		return nil, err
	}
	if err := c.prepare(ctx, b); err != nil {
		return nil, errors.Join(err, c.Stop())
	}
	return c, nil
}

// Open starts `runink dev`, reusing the state of any earlier cluster in the same directory.
func Open(ctx context.Context, b *measure.Bench) (c *Cluster, err error) {
	dir := filepath.Join(b.Dir, "cluster")
	bin := filepath.Join(b.Root, "bin", "runink")
	c = &Cluster{CLI: &operator.CLI{Bin: bin, Config: filepath.Join(dir, "operator", "config.json")}}
	c.Cmd = exec.Command(bin, "dev", "--keep", dir)
	c.Cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // Ctrl-C must reach only this process, which then stops the cluster
	out, err := c.Cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	var output measure.OutputBuffer
	c.Cmd.Stderr = &output
	if err := c.Cmd.Start(); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("cluster: %w\n%s", err, output.String()), c.Stop())
			c = nil
		}
	}()
	up := make(chan bool, 1)
	go func() { // exits when the process does
		sc := bufio.NewScanner(out)
		for sc.Scan() {
			fmt.Fprintln(&output, sc.Text())
			if strings.HasPrefix(sc.Text(), "The cluster is up") {
				up <- true
			}
		}
		close(up)
	}()
	select {
	case ok := <-up:
		if !ok {
			return c, errors.New("exited during startup")
		}
	case <-ctx.Done():
		return c, ctx.Err()
	case <-time.After(2 * time.Minute):
		return c, errors.New("not ready after two minutes")
	}
	return c, c.Connect()
}

// StartServer bootstraps a cluster of one control node without an agent. Unlike the server that `runink dev` starts,
// this server can reach loopback addresses.
func StartServer(ctx context.Context, b *measure.Bench) (c *Cluster, err error) {
	dir, bin := filepath.Join(b.Dir, "server"), filepath.Join(b.Root, "bin", "runink")
	c = &Cluster{CLI: &operator.CLI{Bin: bin, Config: filepath.Join(dir, "operator", "config.json")}}
	address, err := freeport.Loopback()
	if err := errors.Join(err, os.MkdirAll(filepath.Join(dir, "status"), 0o700)); err != nil {
		return nil, err
	}
	var pins struct{ CA, Operator string }
	if err := c.CLI.JSON(ctx, &pins, "cluster", "init", "bench", "--reach", "n1="+address); err != nil {
		return nil, err
	}
	c.Cmd = exec.Command(bin, "server", "--cluster", "bench", "--node", "n1", "--role", "control", "--ca", pins.CA, "--operator", pins.Operator,
		"--state-dir", filepath.Join(dir, "state"), "--status-dir", filepath.Join(dir, "status"), "--net", filepath.Join(dir, "none"),
		"--advertise", "127.0.0.1", "--listen", address, "--raft-listen", "127.0.0.1:0")
	var output measure.OutputBuffer
	c.Cmd.Stderr = &output
	if err := c.Cmd.Start(); err != nil {
		return nil, err
	}
	err = c.bootstrap(ctx, filepath.Join(dir, "status"), address)
	if err == nil {
		err = c.Connect()
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("%w\n%s", err, output.String()), c.Stop())
	}
	return c, nil
}

// bootstrap waits until the server reports its fingerprint, and then bootstraps the cluster on it.
func (c *Cluster) bootstrap(ctx context.Context, statusDir, address string) error {
	waitCtx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	fingerprint, err := namespaces.AwaitFingerprint(waitCtx, statusDir)
	if err != nil {
		return err
	}
	_, err = c.CLI.Run(ctx, "cluster", "bootstrap", "--node", "n1", "--address", address, "--fingerprint", fingerprint)
	return err
}

// Connect creates an API client from the operator's configuration and credentials.
func (c *Cluster) Connect() error {
	cfg, err := c.CLI.APIConfig()
	if err != nil {
		return err
	}
	for _, a := range cfg.Nodes {
		c.Address = a
	}
	c.API, err = apiclient.New(cfg)
	if err != nil {
		return err
	}
	c.Runs = v1.NewRunServiceClient(c.API)
	return nil
}

// prepare uploads the two pipelines by submitting each once. The trivial pipeline runs to completion, and the
// unplaceable pipeline stays queued.
func (c *Cluster) prepare(ctx context.Context, b *measure.Bench) error {
	if _, err := c.CLI.Run(ctx, "herd", "put", measure.Herd); err != nil {
		return err
	}
	c.Input = filepath.Join(b.Dir, "one.jsonl")
	if err := os.WriteFile(c.Input, []byte(`{"time":0.5,"delay":66,"distance":1750,"origin":"DTW"}`+"\n"), 0o644); err != nil {
		return err
	}
	dsl := filepath.Join(b.Root, "tools", "bench", "rows", "rows.dsl")
	for _, p := range []struct {
		scenario string
		req      **v1.SubmitRunRequest
		wait     bool
	}{{"Stock", &c.Trivial, true}, {"Waiting", &c.Unplaceable, false}} {
		file := filepath.Join(b.Dir, p.scenario+".bundle")
		if _, err := c.CLI.Run(ctx, "build", dsl, "--scenario", p.scenario, "--out", file); err != nil {
			return err
		}
		id := filepath.Join(b.Dir, p.scenario+".id")
		args := []string{"run", file, "--herd", measure.Herd, "--input", "flights=" + c.Input, "--id-file", id}
		if p.wait {
			args, c.Bundle = append(args, "--wait"), file
		}
		if _, err := c.CLI.Run(ctx, args...); err != nil {
			return err
		}
		r, err := c.RunFromIDFile(ctx, id)
		if err != nil {
			return err
		}
		*p.req = ResubmitRequest(r)
		if p.wait {
			c.Isolation = measure.DescribeIsolation(r.NotEnforced)
		} else {
			c.Queued = 1
		}
	}
	return nil
}

// RunFromIDFile returns the run whose ID is stored in idFile.
func (c *Cluster) RunFromIDFile(ctx context.Context, idFile string) (*v1.Run, error) {
	raw, err := os.ReadFile(idFile)
	if err != nil {
		return nil, err
	}
	return c.Runs.Get(ctx, &v1.GetRunRequest{Id: strings.TrimSpace(string(raw))})
}

// ResubmitRequest returns a request that submits the bundle and inputs of r again.
func ResubmitRequest(r *v1.Run) *v1.SubmitRunRequest {
	return &v1.SubmitRunRequest{Herd: measure.Herd, BundleDigest: r.BundleDigest, Inputs: r.Inputs}
}

// MemoryOf returns the proportional set size, in bytes, of the cluster process with the given role.
func (c *Cluster) MemoryOf(role string) (int64, error) {
	pid, err := measure.FindByRole("/proc", c.Cmd.Process.Pid, role)
	if err != nil {
		return 0, err
	}
	if pid == 0 {
		return 0, fmt.Errorf("cluster has no %s process", role)
	}
	return procmem.Usage("/proc", pid)
}

// Stop stops the cluster. `runink dev` itself reports anything that it leaves behind.
func (c *Cluster) Stop() error {
	var closeErr error
	if c.API != nil {
		closeErr = c.API.Close()
	}
	if err := c.Cmd.Process.Signal(syscall.SIGINT); err != nil {
		return errors.Join(closeErr, err)
	}
	return errors.Join(closeErr, c.Cmd.Wait())
}
