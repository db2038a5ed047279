package multinode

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

	"github.com/runink/runink/tools/bench/measure"
	"github.com/runink/runink/tools/testcluster/namespaces"
	"github.com/runink/runink/tools/wait"
)

// GPUsCommand is the subcommand that runs the part of the gpus group that needs its own namespaces.
const GPUsCommand = "gpus-in-namespaces"

// gpusBench is passed to GPUsCommand as JSON, in its only argument.
type gpusBench struct {
	Dir, Root string
	Rows      int // each takes 100 ms

	c       *namespaces.Cluster
	devices string // the directory of the stand-in GPUs
}

// GPUs measures a sleeping step without @parallel on six stand-in GPUs, and on one.
func GPUs(ctx context.Context, b *measure.Bench) error {
	dir, err := os.MkdirTemp(b.Dir, "gpus")
	if err != nil {
		return err
	}
	err = b.RunInNamespaces(ctx, GPUsCommand, gpusBench{Dir: dir, Root: b.Root, Rows: measure.Pick(b, 6000, 20)})
	return errors.Join(err, os.RemoveAll(dir))
}

// GPUsInNamespaces implements GPUsCommand. It prints the result to out as JSON.
func GPUsInNamespaces(ctx context.Context, arg string, out io.Writer) (err error) {
	g := &gpusBench{}
	if err := errors.Join(json.Unmarshal([]byte(arg), g), namespaces.Enter()); err != nil {
		return err
	}
	if g.devices, err = os.MkdirTemp("/tmp", "runink-gpus-"); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(g.devices)) }()
	cfg := namespaces.Config{Dir: g.Dir, Program: namespaces.Program(filepath.Join(g.Root, "bin", "runink")), Nodes: 1, Workers: 2, Jobs: true}
	if g.c, err = namespaces.New(ctx, cfg); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, g.c.Close()) }()
	if err := g.prepare(ctx); err != nil {
		return err
	}
	six, err := g.run(ctx, "six")
	if err != nil {
		return err
	}
	one, err := g.run(ctx, "one")
	if err != nil {
		return err
	}
	note := fmt.Sprintf("%d rows that sleep for 100 ms each, on six stand-in GPUs in three nodes, from submission to commit", g.Rows)
	result := measure.Result{Name: "gpus/speedup", Value: six.Seconds(), Unit: "s", Note: note}
	return json.NewEncoder(out).Encode(result.WithPeer("one GPU", one.Seconds(), measure.LowerIsBetter))
}

// prepare writes the steps and their input. It adds six GPUs of the type six, and one of the type one.
func (g *gpusBench) prepare(ctx context.Context) error {
	rows := []byte("id\n")
	for i := range g.Rows {
		rows = fmt.Appendln(rows, i)
	}
	steps := os.DirFS(filepath.Join(g.Root, "tools", "e2e", "processes", "testdata", "sleeper"))
	err := errors.Join(os.Chmod(g.devices, 0o755), os.CopyFS(g.path(""), steps), os.WriteFile(g.path("rows.csv"), rows, 0o600))
	if err != nil {
		return err
	}
	for i, n := range g.c.Nodes {
		types := []string{"six", "six"}
		if i == 0 {
			types = append(types, "one")
		}
		if err := n.AddGPUs(g.devices, types...); err != nil {
			return err
		}
		if err := wait.Until(ctx, "the GPUs of "+n.Name, func() error { return g.checkGPUs(ctx, n.Name) }); err != nil {
			return err
		}
	}
	_, err = g.c.Run(ctx, "herd", "put", measure.Herd)
	return err
}

func (g *gpusBench) checkGPUs(ctx context.Context, node string) error {
	out, err := g.c.Run(ctx, "node", "get", node)
	if err == nil && !strings.Contains(out, "six") {
		return errors.New("the node has not reported them")
	}
	return err
}

func (g *gpusBench) path(name string) string { return filepath.Join(g.Dir, "pipeline", name) }

// run returns the duration of a run on the GPUs of one type.
func (g *gpusBench) run(ctx context.Context, gpuType string) (time.Duration, error) {
	dsl, bundle := g.path(gpuType+".dsl"), g.path(gpuType+".bundle")
	err := os.WriteFile(dsl, []byte(`@param("gpus", type=string)
Feature: Scores

  @source("file://rows.csv", on_error=fail) @contract("contracts.Row")

  @step("Score", on_error=fail) @requires(gpu="`+gpuType+`:1")

  @sink("file://scores.csv", on_error=fail)
`), 0o600)
	if err != nil {
		return 0, err
	}
	if _, err := g.c.Run(ctx, "build", dsl, "--out", bundle); err != nil {
		return 0, err
	}
	began := time.Now()
	_, err = g.c.Run(ctx, "run", bundle, "--herd", measure.Herd, "--input", "rows="+g.path("rows.csv"), "--param", "gpus="+g.devices, "--wait")
	return time.Since(began), err
}
