package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/runink/runink/tools/netcluster"
	"github.com/runink/runink/tools/servers"
)

// nodesCommand makes this program the half of nodes that runs in namespaces of its own.
const nodesCommand = "nodes-in-namespaces"

// perNode is what the object store gives each address, in bytes a second.
const perNode = 20e6

// nodesConfig is what that half is told, as its only argument.
type nodesConfig struct {
	Dir    string // has the rows
	Bin    string
	Rounds int
}

// nodes has a cluster read an object of a store that gives each node only so much.
func nodes(ctx context.Context, b *bench) error {
	dir := filepath.Join(b.dir, "nodes")
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	base, err := readFlights(filepath.Join(b.root, "examples", "flights", "data", "flights.jsonl"))
	if err != nil {
		return err
	}
	if _, err := writeRows(filepath.Join(dir, "flights.jsonl"), base, pick(b, 8_000_000, 400_000), canonical); err != nil {
		return err
	}
	return b.inNamespaces(ctx, nodesCommand, nodesConfig{Dir: dir, Bin: filepath.Join(b.root, "bin", "runink"), Rounds: b.repeats(3, 1)}, "TMPDIR="+dir)
}

// nodesInside prints the Result as JSON.
func nodesInside(ctx context.Context, arg string, out io.Writer) error {
	var cfg nodesConfig
	if err := json.Unmarshal([]byte(arg), &cfg); err != nil {
		return err
	}
	if err := netcluster.Enter(); err != nil {
		return err
	}
	return servers.Run(os.Stderr, func(o servers.Owner) (err error) {
		store := servers.StartS3(o)
		store.Bucket(o, "bench")
		address, stop, err := throttle(strings.TrimPrefix(store.Endpoint, "http://"), netcluster.Operator+":0", perNode)
		if err != nil {
			return err
		}
		o.Cleanup(stop)
		cluster, err := netcluster.New(ctx, netcluster.Config{Dir: o.TempDir(), Program: netcluster.Program(cfg.Bin), Nodes: 3})
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, cluster.Close()) }()
		cluster.CLI.Env = []string{
			"AWS_ACCESS_KEY_ID=" + store.Key, "AWS_SECRET_ACCESS_KEY=" + store.Secret, "AWS_REGION=us-east-1", "AWS_ENDPOINT_URL=" + store.Endpoint,
			"AWS_EC2_METADATA_DISABLED=true", "RUNINK_SECRET_STORE=" + store.Key + ":" + store.Secret,
		}
		n := &nodesBench{cfg: cfg, c: cluster, store: address}
		if err := n.prepare(ctx, store.Key+":"+store.Secret); err != nil {
			return err
		}
		r, err := n.measure(ctx)
		if err != nil {
			return err
		}
		return json.NewEncoder(out).Encode(r)
	})
}

type nodesBench struct {
	cfg   nodesConfig
	c     *netcluster.Cluster
	store string // where nodes find the object store
}

func (n *nodesBench) write(name, text string) (string, error) {
	path := filepath.Join(n.cfg.Dir, name)
	return path, os.WriteFile(path, []byte(text), 0o600)
}

// prepare puts the object into the store, and lets the herd read it.
func (n *nodesBench) prepare(ctx context.Context, secret string) error {
	load, err1 := n.write("load.dsl", "@source(\"file://flights.jsonl\", on_error=fail)\n\n@sink(\"s3://bench/flights.jsonl\", name=\"load\", on_error=fail)\n")
	key, err2 := n.write("key", secret)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}
	for _, args := range [][]string{
		{"run", "--local", load},
		{"herd", "put", systemHerd},
		{"herd", "egress", "allow", systemHerd, n.store},
		{"secret", "put", "--herd", systemHerd, "--file", key, "store"},
	} {
		if _, err := n.c.CLI.Run(ctx, args...); err != nil {
			return err
		}
	}
	return nil
}

// bundle builds the pipeline; split and placed say who reads its source.
func (n *nodesBench) bundle(ctx context.Context, name, split, placed string) (string, error) {
	dsl, err := n.write(name+".dsl", `@requires(cpu=0.5, memory="256Mi") `+placed+`
Feature: Late flights

  @source("s3://bench/flights.jsonl", endpoint="http://`+n.store+`", on_error=fail) @secret("store", as="auth") `+split+`

  @step("filter", where="delay > 200")

  @sink("file://late.jsonl", name="late", on_error=fail)
`)
	if err != nil {
		return "", err
	}
	bundle := filepath.Join(n.cfg.Dir, name+".bundle")
	_, err = n.c.CLI.Run(ctx, "build", dsl, "--out", bundle)
	return bundle, err
}

// run returns how long a run took as typed, and the rows that it wrote.
func (n *nodesBench) run(ctx context.Context, bundle string) (time.Duration, string, error) {
	id := bundle + ".id"
	begin := time.Now()
	if _, err := n.c.CLI.Run(ctx, "run", bundle, "--herd", systemHerd, "--wait", "--id-file", id); err != nil {
		return 0, "", err
	}
	took := time.Since(begin)
	raw, err := os.ReadFile(id)
	if err != nil {
		return 0, "", err
	}
	rows, err := n.c.CLI.Run(ctx, "artifact", "get", strings.TrimSpace(string(raw))+"/late")
	return took, rows, err
}

func (n *nodesBench) measure(ctx context.Context) (Result, error) {
	one, err1 := n.bundle(ctx, "one", "", "")
	three, err2 := n.bundle(ctx, "three", "@parallel(3)", `@affinity(spread="node")`)
	if err := errors.Join(err1, err2); err != nil {
		return Result{}, err
	}
	var by1, by3 []float64
	for round := range n.cfg.Rounds {
		t3, rows3, err := n.run(ctx, three)
		if err != nil {
			return Result{}, err
		}
		t1, rows1, err := n.run(ctx, one)
		if err != nil {
			return Result{}, err
		}
		if rows1 == "" || rows1 != rows3 {
			return Result{}, fmt.Errorf("one node has %d bytes of rows, three have others: %d bytes", len(rows1), len(rows3))
		}
		fmt.Fprintf(os.Stderr, "   round %d: three nodes %.2f s, one %.2f s\n", round+1, t3.Seconds(), t1.Seconds())
		by1, by3 = append(by1, t1.Seconds()), append(by3, t3.Seconds())
	}
	info, err := os.Stat(filepath.Join(n.cfg.Dir, "flights.jsonl"))
	if err != nil {
		return Result{}, err
	}
	r := Result{
		Name: "nodes/s3", Value: median(by3), Unit: "s",
		Note: fmt.Sprintf("`runink run FILE.bundle --wait` reads an object of %d MB by three nodes, against one; the server gives each address %d MB/s", info.Size()/1e6, int(perNode/1e6)),
	}
	return r.against("one node", median(by1), lower), nil
}
